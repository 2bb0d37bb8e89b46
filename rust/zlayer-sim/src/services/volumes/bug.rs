//! Bugs that can be planted in the simulation of volumes, to show that the invariants detect them.

/// A planted bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VolumeBug {
    /// The leader lets a slot create a new volume although a worker has reported data of that name.
    FoundIgnored,
    /// The leader never records that a volume was created.
    MadeForgotten,
    /// A worker recreates a missing volume directory.
    MissingMade,
    /// A move does not mark its source as superseded.
    SourceUnmarked,
    /// A move deletes its source although the log has refused the switch.
    RefusalIgnored,
    /// A move whose hold has expired takes a new hold, and switches to its outdated copy.
    HoldTakenAgain,
    /// Pruning removes nodes by force.
    PruneForced,
}
