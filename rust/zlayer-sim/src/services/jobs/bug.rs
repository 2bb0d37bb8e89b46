//! Bugs that can be planted in the handling of jobs, to show that the invariants detect them.

#[cfg(feature = "planted-bugs")]
use zlayer_scheduler::reconcile::PlanBug;

/// One deliberate bug. Those of the leader's decisions need the feature `planted-bugs`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobBug {
    /// A lane goes on starting tasks after the cluster has given it up.
    LostLaneGoesOn,
    /// The log takes a task that was given back for one that has succeeded.
    ReturnTakenForSuccess,
    /// A lane drops the tasks that are recalled, and does not say so.
    RecallUnanswered,
    /// The leader does not look at a job when a back-off ends.
    BackOffUnwatched,
    /// The leader starts as many members of a gang as fit.
    GangStartedInPart,
    /// The leader does not stop a gang that has lost a member.
    GangOutlivesMember,
    /// A new guard starts a member of a gang again, without the others.
    MemberRestarted,
    /// Lanes keep getting tasks although their room is reserved.
    LanesNeverYield,
    /// New lanes take room that is reserved.
    ReservationsIgnored,
    /// The log keeps an instant of a schedule due after its run, one time out of ten.
    InstantRepeated,
    /// The log moves a schedule on without the run, one time out of ten.
    InstantDropped,
    /// A guard takes a task that exits with 0 on its stop signal for one that has succeeded.
    StopTakenForSuccess,
    /// A new guard starts the task of an array again, under the same fence.
    TaskRestarted,
    /// The leader gives a task that starts again to any lane.
    PastIgnored,
    /// The leader keeps giving tasks to a node on which they only fail.
    BrokenNodeUsed,
    /// The leader lets the failures on such a node cost retries.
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

    /// Return the bug as the core knows it, if it is one of the leader's decisions.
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
