//! Bugs that tests plant on purpose, to prove that the crash matrix finds them.
//!
//! The affected code checks [`PlantedWalBug::has`]. Outside this crate's tests, that is always false, so the branch is
//! compiled away.

/// A bug of the log that a test can plant.
#[allow(dead_code, reason = "only tests plant them")]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WalBug {
    /// Acknowledges a batch that was written and not synced.
    AckBeforeSync,
    /// Does not sync the directory after a segment was created.
    SegmentNameNotSynced,
    /// Purges the log up to the newest snapshot, without syncing the directory after it was saved.
    PurgeToUnsynced,
    /// Retries a failed sync, and trusts the second result.
    SyncTriedAgain,
    /// Serves the records of a killed process without syncing them first.
    RecoveredNotSynced,
    /// Leaves a torn tail in place, and appends after it.
    TailNotCut,
    /// Mistakes damage for a torn tail.
    DamageCut,
    /// Accepts every valid batch without checking its link to the previous one.
    ChainNotChecked,
}

/// The planted bug, if there is one.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PlantedWalBug {
    #[cfg(test)]
    pub(crate) bug: Option<WalBug>,
}

impl PlantedWalBug {
    /// Returns whether `bug` is planted.
    #[cfg(test)]
    pub(crate) fn has(self, bug: WalBug) -> bool {
        self.bug == Some(bug)
    }

    #[cfg(not(test))]
    #[expect(clippy::unused_self, reason = "tests look at it")]
    pub(crate) const fn has(self, _: WalBug) -> bool {
        false
    }
}
