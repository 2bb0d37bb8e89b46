//! Bugs that can be planted in a world, to show that the invariants detect them.
//!
//! Some are in the core ([`zlayer_core::liveness::LivenessBug`], compiled in with the feature
//! `planted-bugs`), some in the core's limits, some in the models of the server and the worker.

#[cfg(feature = "planted-bugs")]
use zlayer_core::liveness::LivenessBug;
use zlayer_core::liveness::LivenessLimits;

/// One deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlantedBug {
    /// A bug in the core.
    #[cfg(feature = "planted-bugs")]
    Core(LivenessBug),
    /// A due lease expires at the first check instead of the second.
    NoSecondLook,
    /// The engine never treats a gap between ticks as a sleep of the server.
    SleepUnnoticed,
    /// The hold on mass expiry never engages.
    NoExpiryHold,
    /// The expiry hold lasts for an hour.
    StuckExpiryHold,
    /// After a failover, a node becomes Suspect unless it reconnects immediately.
    NoReconnectWindow,
    /// Workers that lost their connection all dial at once.
    NoReconnectSpread,
    /// The changes of a flapping node are not damped.
    NoDamping,
    /// The server ticks so rarely that the engine treats every gap as a sleep.
    SlowTicks,
    /// The server does not report the end of a connection to the engine, one time out of five.
    CloseNotReported,
    /// The server drops a proposal of the engine, one time out of twenty.
    ProposalForgotten,
    /// A worker waits for an ack without a timeout.
    AnswerAwaited,
    /// A worker counts the time to its next heartbeat from the arrival of the ack, however late
    /// that is.
    LateAnswerTrusted,
    /// A worker treats a refusal as final although its own abandoned hello caused it.
    RefusalBelieved,
    /// An acknowledged entry is not on disk, one time out of fifty.
    CommitLost,
}

/// All bugs outside the core.
const OUTSIDE_CORE: [PlantedBug; 14] = [
    PlantedBug::NoSecondLook,
    PlantedBug::SleepUnnoticed,
    PlantedBug::NoExpiryHold,
    PlantedBug::StuckExpiryHold,
    PlantedBug::NoReconnectWindow,
    PlantedBug::NoReconnectSpread,
    PlantedBug::NoDamping,
    PlantedBug::SlowTicks,
    PlantedBug::CloseNotReported,
    PlantedBug::ProposalForgotten,
    PlantedBug::AnswerAwaited,
    PlantedBug::LateAnswerTrusted,
    PlantedBug::RefusalBelieved,
    PlantedBug::CommitLost,
];

/// All bugs in the core.
#[cfg(feature = "planted-bugs")]
const IN_CORE: [LivenessBug; 8] = [
    LivenessBug::NoGrace,
    LivenessBug::NoShift,
    LivenessBug::NoDrainHold,
    LivenessBug::OldDisconnectHonoured,
    LivenessBug::PacerOff,
    LivenessBug::PlainFailoverWindow,
    LivenessBug::OldSessionRenews,
    LivenessBug::RefusalTakenForCommit,
];

impl PlantedBug {
    /// Return every bug that this build can plant.
    pub fn all() -> Vec<Self> {
        #[cfg(feature = "planted-bugs")]
        let in_core = IN_CORE.map(Self::Core);
        #[cfg(not(feature = "planted-bugs"))]
        let in_core = [];
        in_core.into_iter().chain(OUTSIDE_CORE).collect()
    }

    /// Return the name that the command line takes.
    pub fn name(self) -> String {
        match self {
            #[cfg(feature = "planted-bugs")]
            Self::Core(bug) => format!("{bug:?}"),
            other => format!("{other:?}"),
        }
    }

    /// Find a bug by its [`Self::name`].
    pub fn named(name: &str) -> Option<Self> {
        Self::all().into_iter().find(|bug| bug.name() == name)
    }

    /// Return the core's bug, or `None` for a bug outside the core.
    #[cfg(feature = "planted-bugs")]
    pub(crate) fn in_core(self) -> Option<LivenessBug> {
        match self {
            Self::Core(bug) => Some(bug),
            _ => None,
        }
    }

    /// Change the engine's limits, if this bug consists of a wrong limit.
    pub(crate) fn apply_to(self, limits: &mut LivenessLimits) {
        match self {
            Self::NoSecondLook => limits.confirm_ms = 0,
            Self::SleepUnnoticed => limits.late_tick_ms = u64::MAX,
            Self::NoExpiryHold => limits.expiry_hold.leases_min = u64::MAX,
            Self::StuckExpiryHold => limits.expiry_hold.hold_ms = 3_600_000,
            Self::NoReconnectWindow => limits.reconnect_window_ms = 0,
            Self::NoReconnectSpread => limits.reconnects_per_second = u32::MAX,
            Self::NoDamping => limits.change_interval_ms = 0,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bug_names_round_trip() {
        for bug in PlantedBug::all() {
            assert_eq!(PlantedBug::named(&bug.name()), Some(bug));
        }
        assert_eq!(PlantedBug::named("Core"), None);
    }
}
