//! Bugs planted on purpose, to prove that the simulator detects them. Without the cargo feature
//! `planted-bugs` none is compiled in.

/// One deliberate bug in the decisions about a service or a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(
    not(feature = "planted-bugs"),
    expect(unreachable_pub, reason = "public only where the bugs can be planted")
)]
pub enum PlanBug {
    /// Outgoing replicas count towards the spread.
    OutgoingCounted,
    /// A predecessor is never stopped to make room for its successor.
    PredecessorKept,
    /// Predecessors are stopped first although there is room.
    PredecessorStoppedEarly,
    /// A replica that does not serve stays on a draining node until its successor is healthy.
    UnhealthyMoveAwaited,
    /// Every failed start is the version's fault.
    VersionBlamed,
    /// A replica that keeps exiting gets all of `update.healthy_within`.
    ExitsIgnored,
    /// The first exit of a replica counts as a crash loop.
    FirstExitCounted,
    /// A replica that fails never tries another node.
    NodeNeverBlamed,
    /// A successor takes any equally good node while its predecessor's room is being freed.
    HomeNotAwaited,
    /// The reason for a pending replica always names the node with the lowest id.
    FirstNodeNamed,
    /// The reason for a pending replica blames every workload on a node, not only those that hold
    /// the resource.
    BystandersNamed,
    /// A restored singleton starts without waiting for the nodes' reports.
    BackupTrusted,
    /// A slot makes a new volume although a worker has reported data of that name.
    FoundVolumeIgnored,
    /// The log never records that a volume was created.
    MadeVolumeForgotten,
    /// A job is not reconciled when a back-off ends.
    BackOffUnwatched,
    /// Runs and versions start without waiting for their needs.
    NeedsIgnored,
    /// A release has succeeded once its first service has rolled out.
    ReleaseEndsEarly,
    /// A service that fails does not fail its release.
    FailureOfReleaseIgnored,
    /// As many members of a gang start as fit.
    GangStartedInPart,
    /// A gang keeps running after it has lost a member.
    GangOutlivesMember,
    /// A job's replicas keep getting tasks although their capacity is reserved for other work.
    LanesNeverYield,
    /// A job's new replicas take capacity that is reserved for other work.
    ReservationsIgnored,
    /// Starts count against a quota only once they are committed.
    ProposalsNotCounted,
    /// A new leader starts work before it has counted the projects' existing usage.
    QuotasNotLoaded,
    /// All projects have the same weight.
    WeightsIgnored,
    /// Past usage does not count for the order.
    UsageForgotten,
    /// An owner is not charged when its large run does not fit, so its small runs take those turns.
    PassingOverIsFree,
    /// A job's replica gives up its capacity to a waiting run before it has started any task.
    UnusedLanesYield,
    /// A run preempts others of its own priority.
    EqualsPreempted,
    /// Tasks are preempted for a gang that does not fit even then.
    PreemptedInVain,
    /// Tasks are preempted as soon as they have started.
    PreemptedAtOnce,
    /// A task backfills if half of its time limit ends before the reserved run's expected start.
    BackfillOverruns,
    /// An array that backfills goes on with tasks that would end after the expected start.
    BackfillGoesOn,
    /// A preemptible task backfills although the reserved run may not preempt it.
    EqualsBackfill,
    /// A reservation does not move to nodes that are free sooner.
    ReservationStays,
    /// A run reserves nothing while it waits for earlier tasks that have no time limit.
    UnknownEndsNotBooked,
    /// A new leader starts tasks before it has computed the reservations.
    ReservationsNotAwaited,
    /// A task that starts again goes to any of the run's replicas, regardless of its earlier
    /// attempts.
    PastIgnored,
    /// A node on which a run only fails keeps getting its tasks.
    BrokenNodeUsed,
    /// Failures on a broken node use up the tasks' retries.
    FailuresNotExcused,
}

/// The planted bug, if any.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PlantedBug {
    #[cfg(feature = "planted-bugs")]
    pub(crate) bug: Option<PlanBug>,
}

impl PlantedBug {
    #[cfg(feature = "planted-bugs")]
    pub(crate) fn is(self, bug: PlanBug) -> bool {
        self.bug == Some(bug)
    }

    #[cfg(not(feature = "planted-bugs"))]
    #[expect(clippy::unused_self, reason = "same call as with the feature")]
    pub(crate) const fn is(self, _bug: PlanBug) -> bool {
        false
    }
}
