//! Bugs that can be planted in the fleet, to show that the invariants detect them.

/// One deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServiceBug {
    /// The guard does not kill replicas that must not outlive the worker's lease.
    LeaseIgnored,
    /// A worker overestimates the length of its lease.
    LeaseOverstated,
    /// A worker reports a replica as ended as soon as it has asked the replica to stop.
    EndForetold,
    /// A restarted daemon does not adopt the replicas that the guard runs.
    NothingAdopted,
    /// A restarted daemon stops the running replicas before it has received its assignments.
    StoppedOnAGuess,
    /// A worker whose guard has died keeps reporting that guard's replicas as running.
    GuardDeathUnseen,
    /// Reports are not sent again to a new leader.
    ReportsOfOldLeader,
    /// The planner is not notified that a decision was refused.
    RefusalUnheard,
    /// A decision with an unknown outcome is treated as refused.
    UnknownTakenForRefused,
    /// One log entry in ten loses its stops.
    StopsForgotten,
    /// The log stops one more replica than was decided, one time out of ten.
    StopsOneMore,
    /// All replicas on a node get the same port.
    PortGrantedTwice,
    /// A worker drops an update of its assignments and continues with the next.
    UpdateSkipped,
    /// A node counts as lost as soon as contact ends, before its lease has expired.
    LossForetold,
    /// A restored singleton starts without waiting for the nodes' reports.
    BackupTrusted,
    /// A worker starts a slot's next replica while an unassigned predecessor still runs.
    PredecessorIgnored,
}

impl ServiceBug {
    /// Every bug.
    pub const ALL: [Self; 16] = [
        Self::LeaseIgnored,
        Self::LeaseOverstated,
        Self::EndForetold,
        Self::NothingAdopted,
        Self::StoppedOnAGuess,
        Self::GuardDeathUnseen,
        Self::ReportsOfOldLeader,
        Self::RefusalUnheard,
        Self::UnknownTakenForRefused,
        Self::StopsForgotten,
        Self::StopsOneMore,
        Self::PortGrantedTwice,
        Self::UpdateSkipped,
        Self::LossForetold,
        Self::BackupTrusted,
        Self::PredecessorIgnored,
    ];
}
