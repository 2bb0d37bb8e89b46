//! Bugs that the world of volumes has to detect.

/// A planted bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VolumeBug {
    /// The leader lets a slot make a new volume although a worker has reported data of that name.
    FoundIgnored,
    /// The leader never records that a volume was made.
    MadeForgotten,
    /// A worker makes a missing folder again.
    MissingMade,
    /// A move does not mark its source as superseded.
    SourceUnmarked,
    /// A move deletes its source although the log has refused the switch.
    RefusalIgnored,
    /// A move whose hold has ended takes another, and switches to the copy that it has.
    HoldTakenAgain,
    /// Pruning removes nodes by force.
    PruneForced,
}
