//! Model of a lane, which runs a job's tasks one after another. The guard's real rules
//! ([`shipped`]) decide which task starts and what its exit means; only the processes are
//! simulated.

use zlayer_core::assignment::Assignment;
use zlayer_core::job::{self, TaskEnd, TaskOutcome};
use zlayer_core::record::NodeId;
use zlayer_core::resources::ServiceId;
use zlayer_core::service::Spec;

use super::bug::JobBug;
use super::program::Program;
use super::shipped::{self, exit::Exit, exit::Reason, lane::Handed, task::TaskRange};
use crate::Ms;

/// A task of a run of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::services) struct TaskId {
    pub(in crate::services) job: ServiceId,
    pub(in crate::services) run: u64,
    pub(in crate::services) index: u32,
}

/// An event of a task on its machine, for the invariants.
#[derive(Debug, Clone, Copy)]
pub(in crate::services) enum TaskFact {
    /// The task was started in the lane with this fence.
    Started { task: TaskId, fence: u64, is_member: bool },
    /// The task ran to completion and exited with 0.
    Succeeded(TaskId),
}

/// The process of the task that a lane runs.
#[derive(Debug)]
struct Running {
    index: u32,
    since: Ms,
    /// Time at which the process exits for `reason`, unless it gets a signal.
    ends_at: Ms,
    reason: Reason,
}

/// The tasks of a lane. Its outcomes are on disk, and outlive the guard.
#[derive(Debug)]
pub(in crate::services) struct Lane {
    fence: u64,
    node: NodeId,
    job: ServiceId,
    run: u64,
    is_member: bool,
    program: Program,
    timeout_ms: Ms,
    /// Delay, counted from the expiry of the worker's lease, after which the cluster may have given
    /// this replica's tasks to another node; `None` if the cluster waits for the worker.
    given_up_after: Option<Ms>,
    bug: Option<JobBug>,
    tasks: shipped::lane::Lane,
    running: Option<Running>,
}

impl Lane {
    /// Create the lane for an assignment; `None` for a replica of a service.
    pub(in crate::services) fn from_assignment(
        assignment: &Assignment,
        spec: &Spec,
        bug: Option<JobBug>,
    ) -> Option<Self> {
        let lane = assignment.lane.as_ref()?;
        Some(Self {
            fence: assignment.fence,
            node: assignment.grant.node,
            job: assignment.service,
            run: lane.run,
            is_member: lane.gang.is_some(),
            program: Program::from_spec(spec),
            timeout_ms: spec.job.as_ref()?.timeout_ms.unwrap_or(Ms::MAX),
            given_up_after: spec.given_up_after_ms(),
            bug,
            tasks: shipped::lane::Lane::default(),
            running: None,
        })
    }

    pub(in crate::services) fn is_busy(&self) -> bool {
        self.running.is_some()
    }

    /// Return when the running task will exit.
    pub(in crate::services) fn ends_at(&self) -> Option<Ms> {
        Some(self.running.as_ref()?.ends_at)
    }

    /// Return when the running task reaches its time limit; `Ms::MAX` if it has none.
    pub(in crate::services) fn limit_at(&self) -> Option<Ms> {
        Some(self.running.as_ref()?.since.saturating_add(self.timeout_ms))
    }

    /// Accept the currently assigned tasks. This acknowledges the outcomes of the tasks that are no
    /// longer listed.
    pub(in crate::services) fn assign(&mut self, lane: &job::Lane) {
        let range = |&job::TaskRange { seq, first, count, attempt, restarts }| TaskRange {
            seq,
            first,
            count,
            attempt,
            restarts: restarts.unwrap_or(0),
        };
        let ranges = lane.tasks.iter().map(range).collect();
        self.tasks.assign(&Handed {
            ranges,
            next_seq: lane.next_seq,
            recall_below: lane.recall_below,
        });
    }

    /// Advance a lane that has no stop signal. `may_start` says whether the lane has been prepared.
    pub(in crate::services) fn step(
        &mut self,
        (now, lease_until): (Ms, Ms),
        may_start: bool,
        facts: &mut Vec<TaskFact>,
    ) {
        let is_lost = self.given_up_after.is_some_and(|after| now >= lease_until + after);
        if is_lost && self.bug != Some(JobBug::LostLaneGoesOn) {
            self.tasks.return_waiting();
        }
        // Several short tasks fit into one step.
        let mut free_at = now;
        loop {
            if let Some(done) = self.running.take_if(|running| running.ends_at <= now) {
                if done.reason == (Reason::Code { code: 0 }) {
                    facts.push(TaskFact::Succeeded(self.id(done.index)));
                }
                self.finish(done.reason, done.ends_at - done.since);
                free_at = done.ends_at;
            }
            if self.is_busy() || !may_start || !self.tasks.begin() {
                return;
            }
            let Some(task) = self.tasks.running() else { return };
            let fence = self.fence;
            let is_member = self.is_member;
            facts.push(TaskFact::Started { task: self.id(task.index), fence, is_member });
            let (ms, reason) = self.program.run(self.node, fence, task.seq);
            let after_ms = self.timeout_ms;
            let reason = if ms > after_ms { Reason::Timeout { after_ms } } else { reason };
            let ends_at = free_at + ms.min(after_ms);
            self.running = Some(Running { index: task.index, since: free_at, ends_at, reason });
        }
    }

    /// End the running task, which got its stop signal before its work was done.
    pub(in crate::services) fn stop(&mut self) {
        if self.running.take().is_some() {
            let counts_as_success = self.bug == Some(JobBug::StopTakenForSuccess);
            let stopped = Reason::Stopped { killed: false };
            self.finish(if counts_as_success { Reason::Code { code: 0 } } else { stopped }, 0);
        }
    }

    /// Pass a process's exit to the guard's rules. Every program exits with 0 on its stop signal,
    /// as it would after a checkpoint.
    fn finish(&mut self, reason: Reason, ran_ms: Ms) {
        let code = match reason {
            Reason::Code { code } => Some(code),
            Reason::Spawn { .. } => None,
            _ => Some(0),
        };
        let exit = Exit { reason, code, signal: None, at_unix_ms: 0, ran_ms };
        if let Some(end) = shipped::task::TaskEnd::from_exit(&exit) {
            self.tasks.finish(end, ran_ms);
        }
    }

    /// Handle the death of the guard, whose journal records the running task as interrupted.
    pub(in crate::services) fn lose_guard(&mut self) {
        self.running = None;
        let bug = if self.is_member { JobBug::MemberRestarted } else { JobBug::TaskRestarted };
        if self.bug == Some(bug) {
            let journal = self.tasks.unrecorded().cloned().collect();
            self.tasks = shipped::lane::Lane::default();
            self.tasks.recover(journal);
        } else {
            self.tasks.finish(shipped::task::TaskEnd::Interrupted, 0);
        }
    }

    /// Return the outcomes for a report.
    pub(in crate::services) fn outcomes(&self) -> Vec<TaskOutcome> {
        let reported = self.tasks.outcomes().into_iter().map(|outcome| {
            let shipped::task::Outcome { seq, first, count, end, busy_ms, usage: _ } = outcome;
            TaskOutcome {
                busy_ms,
                ..TaskOutcome::new(self.fence, seq, first, count, as_reported(end))
            }
        });
        let is_silent = self.bug == Some(JobBug::RecallUnanswered);
        reported.filter(|outcome| !is_silent || outcome.end != TaskEnd::Returned).collect()
    }

    fn id(&self, index: u32) -> TaskId {
        TaskId { job: self.job, run: self.run, index }
    }
}

fn as_reported(end: shipped::task::TaskEnd) -> TaskEnd {
    use shipped::task::TaskEnd as GuardEnd;
    match end {
        GuardEnd::Succeeded => TaskEnd::Succeeded,
        GuardEnd::Exit(code) => TaskEnd::Exit(code),
        GuardEnd::Signal(signal) => TaskEnd::Signal(signal as u8),
        GuardEnd::TimedOut => TaskEnd::TimedOut,
        GuardEnd::OutOfMemory => TaskEnd::OutOfMemory,
        GuardEnd::NotStarted(reason) => TaskEnd::NotStarted(reason),
        GuardEnd::Interrupted => TaskEnd::Interrupted,
        GuardEnd::Returned => TaskEnd::Returned,
    }
}
