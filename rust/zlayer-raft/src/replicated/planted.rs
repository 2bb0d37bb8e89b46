//! Bugs that tests plant on purpose, to prove that the tests of the log find them.
//!
//! Bugs of the log itself are injected by `BuggyLogStore`, which wraps the log store in tests. The others are branches
//! that ask [`PlantedRaftBug::has`]; outside of tests the answer is a constant, so that the branch is compiled away.

/// A bug that a test can plant.
#[allow(dead_code, reason = "only tests plant them")]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RaftBug {
    /// Reports entries as durable before they are written.
    AckBeforeDurable,
    /// Reports entries as durable in another order than they were appended.
    AckOutOfOrder,
    /// Does not report entries that could not be written.
    AckLost,
    /// Returns from saving a vote before it is durable.
    VoteNotAwaited,
    /// Writes a vote behind the entries that were appended after it.
    VoteBehindEntries,
    /// Does not write truncations.
    TruncateNotWritten,
    /// Returns from truncating before that is durable.
    TruncateNotAwaited,
    /// Purges records whose vote is written nowhere else.
    HeaderWithoutVote,
    /// Purges records without writing what was purged.
    PurgeNotWritten,
    /// Purges records before the header that replaces them is durable.
    PurgeBeforeHeader,
    /// Purges entries that only the newest snapshot covers.
    PurgeToNewest,
    /// Reports a snapshot that is not saved.
    SnapshotNotSaved,
    /// Leaves the membership out of a snapshot.
    SnapshotWithoutMembers,
    /// Reads nothing if the first entry is longer than a message.
    LongEntryNotRead,
    /// Trusts a committed position beyond the last stored entry.
    CommittedBelieved,
}

/// The planted bug, if there is one.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PlantedRaftBug {
    #[cfg(test)]
    pub(crate) bug: Option<RaftBug>,
}

impl PlantedRaftBug {
    #[cfg(test)]
    pub(crate) fn has(self, bug: RaftBug) -> bool {
        self.bug == Some(bug)
    }

    #[cfg(not(test))]
    #[expect(clippy::unused_self, reason = "tests look at it")]
    pub(crate) const fn has(self, _: RaftBug) -> bool {
        false
    }
}
