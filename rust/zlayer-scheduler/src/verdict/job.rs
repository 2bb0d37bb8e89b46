//! The health of a job, and of its runs.

use zlayer_core::job::{JobRecord, RunRecord, RunState};
use zlayer_core::schedule::Overlap;
use zlayer_core::service::{Intent, ServiceRecord};
use zlayer_core::time::MonoMs;

use super::health::HealthState::{Degraded, Down, Failed, Stopped, Unknown};
use super::health::{HealthState, Verdict, counted};
use crate::scheduling::{Planner, ReplicaCause, ReplicaState};

/// Delay after which a scheduled run is overdue, in milliseconds. This is far longer than an
/// election.
const OVERDUE_MS: u64 = 60_000;

/// What blocks tasks that already have a node. Later variants are worse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HoldUp {
    /// A task waits because of a fault of its machine, such as a mount that hangs.
    NodeFault,
    /// A task has ended, and its outputs can't be stored.
    OutputsWait,
    /// No server has the checkpoint of a task.
    CheckpointGone,
    /// No server has the outputs that the tasks need.
    NeedsGone,
}

impl HoldUp {
    /// Return the worst problem that blocks a run's tasks, with the fence of an affected replica.
    pub fn worst(planner: &Planner, service: &ServiceRecord, run: u64) -> Option<(Self, u64)> {
        let lanes = service.lanes_of(run).filter(|(.., lane)| !lane.tasks.is_empty());
        let held = lanes.filter_map(|(_, replica, _)| {
            let status = planner.fleet().statuses.get(&replica.fence)?;
            let is_ending = matches!(status.state, ReplicaState::Stopping | ReplicaState::Ended);
            let hold_up = match status.cause? {
                ReplicaCause::Node | ReplicaCause::Network if !is_ending => Self::NodeFault,
                ReplicaCause::OutputsWait => Self::OutputsWait,
                ReplicaCause::NeedsGone => Self::NeedsGone,
                ReplicaCause::CheckpointGone => Self::CheckpointGone,
                _ => return None,
            };
            Some((hold_up, replica.fence))
        });
        held.max()
    }
}

/// The facts about a run that determine its health.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RunFacts {
    /// Number of the run.
    pub number: u64,
    /// State of the run.
    pub state: RunState,
    /// Number of its tasks.
    pub count: u32,
    /// Tasks that failed permanently.
    pub failed: u32,
    /// Tasks that run on workers which are out of contact.
    pub unsure: u32,
    /// The nodes would have no room for a task, or for the whole gang, even if they were empty.
    pub never_fits: bool,
    /// What blocks the run, according to its workers.
    pub hold_up: Option<HoldUp>,
}

impl RunFacts {
    /// Gather the facts of a run of a job.
    pub fn gather(
        planner: &Planner,
        service: &ServiceRecord,
        number: u64,
        run: &RunRecord,
    ) -> Self {
        let state = run.state();
        let count = run.count;
        let failed = run.failed();
        let mut facts =
            Self { number, state, count, failed, unsure: 0, never_fits: false, hold_up: None };
        if run.ended_ms.is_some() {
            return facts;
        }
        let hold_up =
            HoldUp::worst(planner, service, number).filter(|_| state == RunState::Running);
        facts.hold_up = hold_up.map(|(kind, _)| kind);
        let fleet = planner.fleet();
        let mut busy = 0;
        for (_, replica, _) in service.lanes_of(number).filter(|(.., lane)| !lane.tasks.is_empty())
        {
            let node = replica.grant.node;
            busy += 1;
            facts.unsure +=
                u32::from(fleet.is_in_doubt(node) || fleet.view.not_ready.contains(&node));
        }
        if let (0, Ok(spec)) = (busy, service.spec(run.version)) {
            let is_gang = spec.job.as_ref().is_some_and(|job| job.gang);
            let needed = if is_gang { count } else { 1 };
            let mut waiting =
                planner.memory(&service.name).into_iter().flat_map(|memory| &memory.runs);
            facts.never_fits = waiting
                .any(|(waiting_run, missing)| *waiting_run == number && *missing > 0)
                && !fleet.fleet.could_ever_hold(&fleet.view.demand(service, spec), needed);
        }
        facts
    }

    /// Judge the run. A run never raises an alarm itself, but its job may.
    pub fn verdict(&self) -> Verdict {
        let tasks = |count: u32| counted(count.into(), "task");
        let failures = || format!("{} of {} failed", self.failed, tasks(self.count));
        match self.state {
            RunState::Succeeded => Verdict::ok(),
            RunState::Cancelled | RunState::Cancelling => {
                Verdict::notice(Stopped, "it was cancelled")
            }
            RunState::Failed => Verdict::notice(Failed, failures()),
            _ if self.never_fits => Verdict::notice(Down, "it can never fit on the present nodes"),
            _ if self.hold_up == Some(HoldUp::NeedsGone) => {
                Verdict::notice(Degraded, "outputs that it needs are gone")
            }
            _ if self.hold_up == Some(HoldUp::CheckpointGone) => {
                Verdict::notice(Degraded, "a checkpoint is gone")
            }
            _ if self.hold_up == Some(HoldUp::NodeFault) => {
                Verdict::notice(Degraded, "a task is held up by a fault of its node")
            }
            _ if self.hold_up.is_some() => Verdict::notice(Degraded, "its outputs can't be stored"),
            _ if self.failed > 0 => Verdict::notice(Degraded, failures()),
            _ if self.unsure > 0 => {
                let lost = tasks(self.unsure);
                Verdict::notice(Unknown, format!("no contact with the worker of {lost}"))
            }
            RunState::Queued | RunState::Running => Verdict::ok(),
        }
    }
}

/// The facts about a job that determine its health.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct JobFacts {
    /// The job is being removed.
    pub is_removing: bool,
    /// The job is a one-off command, such as from `zlayerd run`.
    pub is_temporary: bool,
    /// The job has a schedule.
    pub is_scheduled: bool,
    /// Description of a problem with its schedule, if any.
    pub lapse: Option<&'static str>,
    /// The unfinished run with the worst health, or else the newest run.
    pub current: Option<RunFacts>,
    /// The newest run that has succeeded or failed.
    pub last: Option<RunFacts>,
}

impl JobFacts {
    /// Gather the facts of a job; `None` if the service is not a job.
    pub fn gather(planner: &Planner, service: &ServiceRecord, now: MonoMs) -> Option<Self> {
        let job = service.job.as_ref()?;
        let spec = service.job_spec()?;
        let facts =
            |(number, run): (u64, &RunRecord)| RunFacts::gather(planner, service, number, run);
        let newest_first = || job.runs.iter().rev().map(|(number, run)| (*number, run.as_ref()));
        let is_result = |(_, run): &(u64, &RunRecord)| {
            matches!(run.state(), RunState::Succeeded | RunState::Failed)
        };
        let worst = job
            .unfinished()
            .map(facts)
            .min_by_key(|run| (run.verdict().health, run.hold_up.is_none()));
        let last_ended = job.runs.values().rfind(|run| run.ended_ms.is_some());
        let lapse = spec.schedule.as_ref().and_then(|schedule| {
            let is_overdue = |due: u64| planner.time(now).0 > due.saturating_add(OVERDUE_MS);
            if planner.memory(&service.name).is_some_and(|memory| memory.is_suspended) {
                Some("its schedule starts no runs, because its project's settings have changed or its owner's token was revoked: apply its file again")
            } else if job.next_run_ms.is_some_and(|due| is_overdue(due.0)) {
                Some("a scheduled run is overdue")
            } else if job.last_missed_ms > job.last_success_ms {
                Some("a scheduled run was missed or skipped, and none has succeeded since")
            } else if last_ended.is_some_and(|run| run.failed_dependency().is_some()) {
                Some("its last run was cancelled, because a need had failed")
            } else {
                (schedule.overlap == Overlap::Replace && keeps_being_cancelled(job))
                    .then_some("its last runs were cancelled before they could finish")
            }
        });
        Some(Self {
            is_removing: service.intent == Intent::Remove,
            is_temporary: spec.temporary,
            is_scheduled: spec.schedule.is_some(),
            lapse,
            current: worst.or_else(|| newest_first().next().map(facts)),
            last: newest_first().find(is_result).map(facts),
        })
    }

    /// Judge the job; return also the number of the run that the reason is about.
    pub fn verdict(&self) -> (Verdict, Option<u64>) {
        let run_verdict = |run: RunFacts, alarm| {
            let Verdict { health, reason, advice, .. } = run.verdict();
            let number = run.number;
            let reason = if reason.is_empty() { reason } else { format!("run {number}: {reason}") };
            (Verdict { health, reason, alarm, advice }, Some(number))
        };
        let failed = self.last.filter(|run| self.is_scheduled && run.state == RunState::Failed);
        match (self.current, failed, self.lapse) {
            _ if self.is_removing => (Verdict::notice(Stopped, "it is being removed"), None),
            (Some(run), ..) if run.verdict().health == Down => run_verdict(run, !self.is_temporary),
            (Some(run), ..) if run.hold_up.is_some() => run_verdict(run, true),
            // Report the failure even while the next run is in progress; otherwise a job that is
            // always running would never show as failed.
            (_, Some(run), _) => run_verdict(run, true),
            (.., Some(lapse)) => (Verdict::alarm(Degraded, lapse), None),
            (Some(run), ..) if !self.is_scheduled || run.verdict().health != Stopped => {
                run_verdict(run, false)
            }
            _ => (Verdict::ok(), None),
        }
    }

    /// Return a short phrase that follows the job's name in an alarm.
    pub(super) fn headline(&self, health: HealthState) -> &'static str {
        let hold_up = self.current.and_then(|run| run.hold_up);
        match health {
            Down => "can never fit",
            _ if hold_up == Some(HoldUp::NeedsGone) => "needs outputs that are gone",
            _ if hold_up == Some(HoldUp::CheckpointGone) => "needs a checkpoint that is gone",
            _ if hold_up == Some(HoldUp::NodeFault) => "is held up by a fault of a node",
            _ if hold_up.is_some() => "can't store its outputs",
            Failed => "failed its last run",
            _ => "does not keep its schedule",
        }
    }
}

/// Whether the last two runs that have ended were cancelled.
fn keeps_being_cancelled(job: &JobRecord) -> bool {
    let ended = job.runs.values().rev().filter(|run| run.ended_ms.is_some());
    ended.take(2).filter(|run| run.state() == RunState::Cancelled).count() == 2
}
