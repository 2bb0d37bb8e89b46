//! Bugs that can be planted in the handling of jobs, to show that the invariants detect them.

#[cfg(feature = "planted-bugs")]
use zlayer_scheduler::reconcile::PlanBug;

/// A deliberate bug. Bugs in the leader's decisions need the feature `planted-bugs`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobBug {
    /// A lane keeps starting tasks after the cluster has given it up.
    LostLaneGoesOn,
    /// The log records a returned task as succeeded.
    ReturnTakenForSuccess,
    /// A lane drops recalled tasks without reporting that.
    RecallUnanswered,
    /// The leader does not reconcile a job when a backoff ends.
    BackOffUnwatched,
    /// The leader starts as many members of a gang as fit.
    GangStartedInPart,
    /// The leader does not stop a gang that has lost a member.
    GangOutlivesMember,
    /// A new guard starts a member of a gang again, without the others.
    MemberRestarted,
    /// Lanes keep getting tasks although their capacity is reserved for another run.
    LanesNeverYield,
    /// New lanes use capacity that is reserved for another run.
    ReservationsIgnored,
    /// One time in ten, the log does not advance a schedule after starting its run.
    InstantRepeated,
    /// One time in ten, the log advances a schedule without starting its run.
    InstantDropped,
    /// A guard counts a task as succeeded if it exits with 0 on its stop signal.
    StopTakenForSuccess,
    /// A new guard starts the task of an array again, under the same fence.
    TaskRestarted,
    /// The leader assigns a restarted task to any lane, ignoring its earlier attempts.
    PastIgnored,
    /// The leader keeps giving tasks to a node on which they only fail.
    BrokenNodeUsed,
    /// The leader charges the failures on a broken node against the tasks' retries.
    FailuresNotExcused,
}

impl JobBug {
    /// Every bug.
    pub const ALL: [Self; 16] = [
        Self::LostLaneGoesOn,
        Self::ReturnTakenForSuccess,
        Self::RecallUnanswered,
        Self::BackOffUnwatched,
        Self::GangStartedInPart,
        Self::GangOutlivesMember,
        Self::MemberRestarted,
        Self::LanesNeverYield,
        Self::ReservationsIgnored,
        Self::InstantRepeated,
        Self::InstantDropped,
        Self::StopTakenForSuccess,
        Self::TaskRestarted,
        Self::PastIgnored,
        Self::BrokenNodeUsed,
        Self::FailuresNotExcused,
    ];

    /// Return the corresponding bug of the planner, if this is a bug in the leader's decisions.
    #[cfg(feature = "planted-bugs")]
    pub(in crate::services) fn plan_bug(self) -> Option<PlanBug> {
        match self {
            Self::BackOffUnwatched => Some(PlanBug::BackOffUnwatched),
            Self::GangStartedInPart => Some(PlanBug::GangStartedInPart),
            Self::GangOutlivesMember => Some(PlanBug::GangOutlivesMember),
            Self::LanesNeverYield => Some(PlanBug::LanesNeverYield),
            Self::ReservationsIgnored => Some(PlanBug::ReservationsIgnored),
            Self::PastIgnored => Some(PlanBug::PastIgnored),
            Self::BrokenNodeUsed => Some(PlanBug::BrokenNodeUsed),
            Self::FailuresNotExcused => Some(PlanBug::FailuresNotExcused),
            _ => None,
        }
    }
}
