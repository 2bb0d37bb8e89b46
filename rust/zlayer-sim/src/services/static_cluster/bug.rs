//! Bugs that can be planted in mode `static`, to show that the invariants detect them.

/// One deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StaticBug {
    /// A node keeps its leader while that leader is alive, even if a node with a lower id has
    /// returned.
    LeaderKept,
    /// A node adopts decisions from any node, not only from its leader.
    AnybodyObeyed,
    /// A returning node is not sent the changes that it missed.
    NothingRepaired,
    /// A leader replicates its own decisions, but not those that it adopted from others.
    OthersForgotten,
    /// A power cut loses the most recently acknowledged entries.
    NothingSynced,
    /// A node's local revisions are mistaken for the leader's.
    ForeignRevision,
}

impl StaticBug {
    /// Every bug.
    pub const ALL: [Self; 6] = [
        Self::LeaderKept,
        Self::AnybodyObeyed,
        Self::NothingRepaired,
        Self::OthersForgotten,
        Self::NothingSynced,
        Self::ForeignRevision,
    ];
}
