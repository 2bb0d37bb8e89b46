//! Bugs planted on purpose, to prove that the simulator detects them. Without the cargo feature
//! `planted-bugs` none is compiled in: [`ActiveBug`] is then empty, and [`ActiveBug::is`] is always
//! false.

/// One deliberate bug of the liveness engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(
    not(feature = "planted-bugs"),
    expect(unreachable_pub, reason = "public only where the bugs can be planted")
)]
pub enum LivenessBug {
    /// A renewed lease ends after the TTL, without the grace.
    NoGrace,
    /// A late tick moves no deadline.
    NoShift,
    /// Leases expire at the first check, also right after a pause, before the sockets are drained.
    NoDrainHold,
    /// `Disconnected` takes effect whatever session it names.
    OldDisconnectHonoured,
    /// Every worker is told to beat after exactly the TTL.
    PacerOff,
    /// Loaded nodes get the TTL for the current number of workers, as if they had just sent a
    /// heartbeat.
    PlainFailoverWindow,
    /// A replaced session keeps the node's lease, so that it can still renew it.
    OldSessionRenews,
    /// A failed condition is treated as a commit.
    RefusalTakenForCommit,
}

/// The planted bug, if any.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ActiveBug {
    #[cfg(feature = "planted-bugs")]
    bug: Option<LivenessBug>,
}

impl ActiveBug {
    /// Plant a bug.
    #[cfg(feature = "planted-bugs")]
    pub(super) fn new(bug: Option<LivenessBug>) -> Self {
        Self { bug }
    }

    #[cfg(feature = "planted-bugs")]
    pub(super) fn is(self, bug: LivenessBug) -> bool {
        self.bug == Some(bug)
    }

    #[cfg(not(feature = "planted-bugs"))]
    #[expect(clippy::unused_self, reason = "same call as with the feature")]
    pub(super) const fn is(self, _bug: LivenessBug) -> bool {
        false
    }
}
