//! A run of a job, with the state of each of its tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::failures::{self, FailedAttempt, FailureGroup};
use super::history::History;
use super::index_set::IndexSet;
use super::outcome::{Output, TaskEnd};
use super::pending::{Pending, Tasks};
use super::results::Results;
use super::retry::RetryPolicy;
use super::timeline::Timeline;
use crate::record::NodeId;
use crate::resources::Amounts;
use crate::time::UnixMs;
use crate::workload::needs::{Needs, NeedsState};
use crate::workload::stop_cause::StopCause;

/// Number of consecutive start failures after which a run gives up. A million tasks with a
/// misspelt program fail quickly, while a few failures on one bad node do not end the run.
const UNSTARTED_MAX: u32 = 20;

/// Separate ranges of failed tasks at which a run gives up. This bounds the size of the record.
const FAILED_RANGES_MAX: usize = 10_000;

/// Maximum number of replicas that a run remembers in `traces`, so that their output can be found.
const TRACES_MAX: usize = 1_000;

/// Limits on the number of task ranges in a run's attempt history. Beyond a limit, permanently
/// failed tasks are no longer recorded there. The first limit applies to tasks whose node may still
/// be blamed for the failure, and the second to all other tasks.
const PASTS_MAX: (usize, usize) = (5_000, 100);

/// One run of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RunRecord {
    /// Version of the job that the run executes.
    pub version: u64,
    /// Number of tasks in the run.
    pub count: u32,
    /// Name of the user who requested the run; empty for a scheduled run.
    pub by: String,
    /// The time for which the run was scheduled.
    pub scheduled_ms: Option<UnixMs>,
    /// When the run was created or reopened. This determines its age in the queue.
    pub created_ms: UnixMs,
    /// When the first task was assigned to a replica.
    pub started_ms: Option<UnixMs>,
    /// When the run ended.
    pub ended_ms: Option<UnixMs>,
    /// Why no further task is assigned.
    pub halt: Option<Halt>,
    /// Tasks that wait to be assigned to a replica.
    pub pending: Pending,
    /// Number of tasks that succeeded. Their indexes are not stored: they are the tasks that are
    /// not pending, assigned to a replica or failed.
    pub succeeded: u32,
    /// Tasks that failed permanently.
    pub failures: Vec<FailureGroup>,
    /// Number of failed attempts that were followed by another.
    pub retried: u64,
    /// Attempts that each task had before the run was last reopened.
    pub earlier_attempts: u32,
    /// Number of attempts that ran to their end, and the sum of their run times in milliseconds.
    pub measured: (u64, u64),
    /// Current number of consecutive attempts that could not start.
    pub unstarted: u32,
    /// The gang's current attempt.
    pub gang: Option<GangAttempt>,
    /// The latest replicas that had tasks of the run, sorted by fence, and so oldest first.
    pub traces: Vec<LaneTrace>,
    /// Where the run's attempts have failed and succeeded; none below [`super::HISTORY_LEVEL`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<History>,
    /// State of the run's dependencies; none if its version declares none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub needs: Option<Box<Needs>>,
    /// The outputs of this run's successful dependencies, by job and task. They are kept while this
    /// run's tasks may still read them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub needed_outputs: BTreeMap<String, Arc<BTreeMap<u32, Arc<Output>>>>,
    /// The files that tasks left on their nodes, and whether the outputs were fetched; none if
    /// nothing is known, or below [`super::RESULTS_LEVEL`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub results: Option<Box<Results>>,
    /// Whether the run was retried. If so, the dependants that its failure cancelled are reopened
    /// (revived) too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub revives: bool,
    /// Whether the run was reopened because a run that it depends on was retried, and has not been
    /// retried itself since. Such a run also has `revives` set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_revived: bool,
    /// The times and restarts of the tasks. This field and the next two need
    /// [`super::TASKS_LEVEL`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeline: Option<Timeline>,
    /// Tasks that are never assigned again, and are stopped if they are running.
    #[serde(default, skip_serializing_if = "IndexSet::is_empty")]
    pub cancelled: IndexSet,
    /// Fences (unique numbers) of the replicas that are being stopped because a user has requeued
    /// their tasks.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub requeued: BTreeSet<u64>,
    /// The resources of the run's newest replica, if they depend on its node. This field needs
    /// [`super::QUEUE_RULES_LEVEL`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub granted: Option<Box<Amounts>>,
    /// The times from before the run was last reopened; none if it never was. This field needs
    /// [`super::REOPENED_LEVEL`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before_retry: Option<BeforeRetry>,
}

/// The times of a run that reopening it would otherwise overwrite.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BeforeRetry {
    /// When the run was created.
    pub created_ms: UnixMs,
    /// Sum of the times from each start of the run to its end, in milliseconds.
    pub ran_ms: u64,
}

/// The lane that an outcome comes from. A lane is a replica of a job, which runs tasks one after
/// another.
#[derive(Debug, Clone, Copy)]
pub struct LanePlace {
    /// Id of the node that the replica runs on.
    pub node: NodeId,
    /// Fence (unique number) of the replica.
    pub fence: u64,
    /// Whether the replica was told to stop.
    pub is_stopping: bool,
}

/// Why a run assigns no further task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Halt {
    /// The run was cancelled.
    Cancelled,
    /// Too many consecutive attempts could not start. The text is the reason for the last failure.
    CannotStart(String),
    /// Too many tasks have failed to keep track of.
    TooManyFailures,
}

/// State of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum RunState {
    /// No task has been assigned yet.
    Queued,
    /// The run has started.
    Running,
    /// The run was cancelled, and tasks are being stopped.
    Cancelling,
    /// All tasks succeeded.
    Succeeded,
    /// The run ended with failed tasks.
    Failed,
    /// The run was cancelled before it finished.
    Cancelled,
}

/// One attempt of a gang. Its members get their outcome together, once none of them is running.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GangAttempt {
    /// Number of the attempt.
    pub attempt: u32,
    /// Members that have ended with exit code 0.
    pub finished: u32,
    /// The first member that failed.
    pub failure: Option<FailedAttempt>,
    /// A member was lost with its node. Other members usually fail before that is known, but the
    /// attempt still costs no retry.
    pub is_lost: bool,
    /// Earliest start of the next attempt, if a member has requested a requeue. This attempt then
    /// counts as lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_ms: Option<UnixMs>,
}

/// A run's record of one lane: a replica of the job that has or had tasks of the run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LaneTrace {
    /// Fence (unique number) of the replica.
    pub fence: u64,
    /// The replica's slot: its numbered position in the job.
    pub slot: u32,
    /// Id of the node that the replica ran on.
    pub node: NodeId,
    /// The lowest and the highest task index that the replica was assigned.
    pub span: (u32, u32),
    /// Why the replica was stopped or abandoned; none if it ran out of tasks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_cause: Option<StopCause>,
}

impl fmt::Display for Halt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cancelled => f.write_str("cancelled"),
            Self::CannotStart(reason) => {
                write!(
                    f,
                    "gave up after {UNSTARTED_MAX} attempts in a row could not start: {reason}"
                )
            }
            Self::TooManyFailures => {
                write!(f, "gave up after {FAILED_RANGES_MAX} separate ranges of tasks had failed")
            }
        }
    }
}

impl RunRecord {
    /// Whether removing this run would lose something: it is unfinished and not halted, or has
    /// outputs, checkpoints or files on nodes.
    pub fn is_wanted(&self) -> bool {
        let has_archives = self.history.iter().flat_map(History::archives).next().is_some();
        has_archives || self.has_left_files() || self.ended_ms.is_none() && self.halt.is_none()
    }

    /// Create a run that has not started.
    pub fn new(version: u64, count: u32, at_ms: UnixMs, by: &str) -> Self {
        Self {
            version,
            count,
            by: by.to_owned(),
            scheduled_ms: None,
            created_ms: at_ms,
            started_ms: None,
            ended_ms: None,
            halt: None,
            pending: Pending::new(count),
            succeeded: 0,
            failures: Vec::new(),
            retried: 0,
            earlier_attempts: 0,
            measured: (0, 0),
            unstarted: 0,
            gang: None,
            traces: Vec::new(),
            history: None,
            needs: None,
            needed_outputs: BTreeMap::new(),
            results: None,
            revives: false,
            is_revived: false,
            timeline: None,
            cancelled: IndexSet::default(),
            requeued: BTreeSet::new(),
            granted: None,
            before_retry: None,
        }
    }

    /// Return the run's state.
    pub fn state(&self) -> RunState {
        let is_cancelled = self.halt == Some(Halt::Cancelled);
        match (self.started_ms, self.ended_ms) {
            // A run without a history ended under the rules of feature level 4, and the job's
            // totals counted it by those rules: if all its tasks succeeded, it counts as succeeded
            // even if it was cancelled.
            (_, Some(_)) if is_cancelled && self.history.is_some() => RunState::Cancelled,
            (_, Some(_)) if self.succeeded == self.count => RunState::Succeeded,
            (_, Some(_)) if is_cancelled => RunState::Cancelled,
            (_, Some(_)) => RunState::Failed,
            (_, None) if is_cancelled => RunState::Cancelling,
            (Some(_), None) => RunState::Running,
            (None, None) => RunState::Queued,
        }
    }

    /// Whether the run is waiting for its dependencies.
    pub fn waits_for_needs(&self) -> bool {
        self.halt.is_none()
            && self.needs.as_ref().is_some_and(|needs| needs.state != NeedsState::Met)
    }

    /// Describe the failed dependency, if the run was cancelled because of one.
    pub fn failed_dependency(&self) -> Option<&str> {
        self.needs.as_ref()?.failure()
    }

    /// Record the state of the run's dependencies. A failed dependency cancels the run.
    pub fn set_needs(&mut self, needs: Needs) {
        if needs.failure().is_some() {
            self.halt = Some(Halt::Cancelled);
        }
        self.needs = Some(Box::new(needs));
    }

    /// Return the number of tasks that failed permanently.
    pub fn failed(&self) -> u32 {
        self.failures.iter().map(|group| group.tasks.count()).sum()
    }

    /// Return the mean run time of an attempt, microseconds; none before the first has ended.
    pub fn mean_micros(&self) -> Option<u64> {
        self.measured.1.saturating_mul(1_000).checked_div(self.measured.0)
    }

    /// Record how tasks ended in one replica, and queue those that get another attempt.
    pub fn record(
        &mut self,
        tasks: Tasks,
        end: &TaskEnd,
        LanePlace { node, fence, is_stopping }: LanePlace,
        policy: &RetryPolicy,
        at_ms: UnixMs,
    ) {
        let failure = end.is_failure().then(|| FailedAttempt {
            end: end.clone(),
            task: tasks.first,
            attempt: tasks.attempt,
            node,
        });
        match (&mut self.gang, failure) {
            (Some(gang), None) if *end == TaskEnd::Succeeded => gang.finished += tasks.count,
            // This member ran out of memory, and the member that requested a requeue was only
            // reacting to that. So the attempt fails instead of being requeued.
            (Some(gang), Some(failure))
                if gang.ready_ms.is_some() && *end == TaskEnd::OutOfMemory =>
            {
                gang.is_lost = false;
                gang.ready_ms = None;
                gang.failure = None;
                self.fail_member(tasks, failure);
            }
            // A member that is being stopped fails because the others are gone.
            (Some(_), _) if is_stopping => {}
            (Some(_), Some(failure)) => self.fail_member(tasks, failure),
            (None, Some(failure)) => self.fail_tasks(tasks, &failure, fence, policy, at_ms),
            (None, None) if *end == TaskEnd::Succeeded => {
                self.succeeded += tasks.count;
                self.unstarted = 0;
                self.history.iter_mut().for_each(|history| history.add_success(tasks, node));
            }
            (None, None) if *end == TaskEnd::Returned => self.pending.put_back(tasks, UnixMs(0)),
            (_, None) => self.lose(tasks, node, fence, policy),
        }
    }

    /// Take back tasks that will get no outcome. They may have started in the replica that `fence`
    /// identifies. This uses a retry only if the policy forbids requeues.
    pub fn lose(&mut self, tasks: Tasks, node: NodeId, fence: u64, policy: &RetryPolicy) {
        if let Some(gang) = &mut self.gang {
            gang.is_lost = true;
            return;
        }
        if self.survives_interruption(tasks, policy) {
            self.pending.put_back(tasks, UnixMs(0));
        } else if !self.fail_interrupted(tasks, node, policy) {
            self.history.iter_mut().for_each(|history| history.pasts.set(tasks, None));
            return;
        }
        self.history.iter_mut().for_each(|history| history.add_interruption(tasks, fence));
    }

    /// Whether interrupted tasks become pending again. Cancelled tasks always do, so that they end
    /// as cancelled and not as failed.
    fn survives_interruption(&self, tasks: Tasks, policy: &RetryPolicy) -> bool {
        policy.requeues
            || self.halt == Some(Halt::Cancelled)
            || self.cancelled.contains(tasks.first)
    }

    /// Count an interruption as a failed attempt, and return whether a retry follows. The node is
    /// not blamed, and there is no back-off.
    fn fail_interrupted(&mut self, tasks: Tasks, node: NodeId, policy: &RetryPolicy) -> bool {
        let Tasks { first: task, attempt, .. } = tasks;
        let failure = FailedAttempt { end: TaskEnd::Interrupted, task, attempt, node };
        let past = self.history.as_ref().and_then(|history| history.pasts.get(task));
        let excused = past.map_or(0, |past| past.excused);
        let at_once = RetryPolicy { delay_ms: 0, ..*policy };
        self.fail(tasks, excused, &failure, &at_once, UnixMs(0)).is_some()
    }

    /// Record the failure of a gang's member. Later failures usually result from the first, unless
    /// the member could not start.
    fn fail_member(&mut self, member: Tasks, failure: FailedAttempt) {
        let Some(gang) = &mut self.gang else { return };
        let is_root_cause = gang.failure.is_none() || !failure.end.has_run();
        if let Some(history) = self.history.as_mut().filter(|_| is_root_cause) {
            history.add_failure(member, failure.node, &failure.end);
            let mut past = history.pasts.get(0).cloned().unwrap_or_default();
            past.add_failure(failure.node, false);
            history.pasts.set(Tasks { first: 0, count: self.count, ..member }, Some(past));
        }
        gang.failure.get_or_insert(failure);
    }

    fn fail_tasks(
        &mut self,
        tasks: Tasks,
        failure: &FailedAttempt,
        fence: u64,
        policy: &RetryPolicy,
        at_ms: UnixMs,
    ) {
        let Some(mut history) = self.history.take() else {
            self.fail(tasks, 0, failure, policy, at_ms);
            return;
        };
        let has_run = failure.end.has_run();
        // With no retries, a task that has run must never run again.
        let is_excusable = history.add_failure(tasks, failure.node, &failure.end)
            && (policy.retries > 0 || !has_run);
        let ranges_max = if is_excusable { PASTS_MAX.0 } else { PASTS_MAX.1 };
        for (part, mut past) in history.pasts.copies(tasks) {
            let failure = FailedAttempt { task: part.first, ..failure.clone() };
            let next = self.fail(part, past.excused, &failure, policy, at_ms);
            past.add_failure(failure.node, is_excusable);
            (past.fence, past.ready_ms) = next.map_or((0, UnixMs(0)), |ready| (fence, ready));
            let is_kept = next.is_some() || history.pasts.0.len() < ranges_max;
            history.pasts.set(part, is_kept.then_some(past));
        }
        self.history = Some(history);
    }

    /// Refund the retries used by failures on a node, including those of permanently failed tasks.
    pub fn excuse(&mut self, node: NodeId, retries: u32, at_ms: UnixMs) {
        let Some(History { pasts, troubles, .. }) = &mut self.history else { return };
        let Some(trouble) = troubles.get_mut(&node) else { return };
        trouble.is_excused = true;
        if trouble.is_unstarted() {
            self.unstarted = 0;
            self.halt.take_if(|halt| matches!(halt, Halt::CannotStart(_)));
        }
        if let Some(gang) = &mut self.gang {
            gang.is_lost |= gang.failure.as_ref().is_some_and(|failure| failure.node == node);
        }
        for (first, last, past) in &mut pasts.0 {
            let on_node = past.failed_on.iter_mut().find(|(other, _)| *other == node);
            let count = on_node.map_or(0, |(_, count)| std::mem::take(count));
            if count > 0 && past.fence == 0 {
                let attempt = self.earlier_attempts.saturating_add(past.excused + retries + 2);
                let tasks = Tasks { first: *first, count: *last - *first + 1, attempt };
                self.failures.iter_mut().for_each(|group| group.tasks.remove(*first, *last));
                self.pending.put_back(tasks, UnixMs(0));
                self.retried += u64::from(tasks.count);
                past.fence = self.traces.last().map_or(1, |newest| newest.fence);
                past.ready_ms = at_ms;
            }
            past.excused += count;
        }
        failures::tidy(&mut self.failures, pasts);
    }

    /// Count a failure of these tasks. `excused` is the number of their earlier failures that cost
    /// no retry. Returns when the tasks may start again; `None` if they have failed permanently.
    fn fail(
        &mut self,
        tasks: Tasks,
        excused: u32,
        failure: &FailedAttempt,
        policy: &RetryPolicy,
        at_ms: UnixMs,
    ) -> Option<UnixMs> {
        let is_gang = self.gang.is_some();
        let attempts = if is_gang { 1 } else { tasks.count };
        let counted = tasks.attempt.saturating_sub(self.earlier_attempts).saturating_sub(excused);
        let next = policy.delay_after(counted).map(|ms| UnixMs(at_ms.0.saturating_add(ms)));
        if let Some(next) = next {
            self.retried += u64::from(attempts);
            let retry = Tasks { attempt: tasks.attempt.saturating_add(1), ..tasks };
            self.pending.put_back(retry, next);
        } else {
            failures::add(&mut self.failures, tasks, failure);
            let ranges = self.failures.iter().map(|group| group.tasks.ranges().len());
            if ranges.sum::<usize>() >= FAILED_RANGES_MAX {
                self.halt.get_or_insert(Halt::TooManyFailures);
            }
        }
        let TaskEnd::NotStarted(reason) = &failure.end else {
            self.unstarted = 0;
            return next;
        };
        self.unstarted = self.unstarted.saturating_add(attempts);
        if self.unstarted >= UNSTARTED_MAX {
            self.halt.get_or_insert_with(|| Halt::CannotStart(reason.clone()));
        }
        next
    }

    /// End the current attempt of a gang, and end the run itself if nothing is left to do. Call
    /// this once no replica has tasks of the run.
    pub fn conclude(&mut self, policy: &RetryPolicy, at_ms: UnixMs) {
        if let Some(GangAttempt { attempt, finished, failure, is_lost, ready_ms }) =
            self.gang.clone()
        {
            let all_tasks = Tasks { first: 0, count: self.count, attempt };
            let is_requeued = self.survives_interruption(all_tasks, policy);
            match failure.filter(|_| !is_lost || !is_requeued) {
                _ if finished == self.count => self.succeeded = self.count,
                Some(failure) => _ = self.fail(all_tasks, 0, &failure, policy, at_ms),
                None if !is_requeued => {
                    let first_member = self.traces.iter().rfind(|trace| trace.span.0 == 0);
                    let node = first_member.map_or(0, |trace| trace.node);
                    self.fail_interrupted(all_tasks, node, policy);
                }
                None => {
                    self.pending.put_back(all_tasks, ready_ms.unwrap_or_default());
                    if let (Some(timeline), None) = (&mut self.timeline, &self.halt) {
                        timeline.count_gang_restart();
                    }
                }
            }
            self.gang = None;
        }
        if self.is_over() {
            self.ended_ms = Some(at_ms);
            if matches!(&self.failures[..], [only] if only.first.end == TaskEnd::Cancelled)
                && !self.cancelled.is_empty()
            {
                self.halt.get_or_insert(Halt::Cancelled);
            }
            if let Some(timeline) = &mut self.timeline {
                timeline.tasks.shrink_to_fit(); // Finished jobs are kept by the thousand.
            }
            // Keep the dependencies' outputs only if the run partly succeeded, so that a retry
            // reads the same inputs as the earlier attempts. If no task succeeded, a retry starts
            // from the newest runs of the dependencies.
            if self.succeeded == 0 || self.succeeded == self.count {
                self.needed_outputs.clear();
            }
        }
        if let Some(history) = self.history.as_mut().filter(|_| self.succeeded == self.count) {
            history.succeeded_on.clear();
            history.checkpoints.clear(); // Those of a gang, which succeeds as a whole.
        }
    }

    /// Whether no task is left to assign, now or later.
    pub fn is_over(&self) -> bool {
        self.halt.is_some() || self.pending.all().next().is_none()
    }

    /// Reopen a run that has ended, for the tasks that did not succeed. Each gets all its retries
    /// again.
    pub fn reopen(&mut self, retries: u32, at_ms: UnixMs) {
        let excused = self.history.as_mut().map_or(0, |history| history.reopen(at_ms));
        if !self.failures.is_empty() || self.retried > 0 {
            self.earlier_attempts = self.earlier_attempts.saturating_add(retries + 1 + excused);
        }
        let attempt = self.earlier_attempts.saturating_add(1);
        self.pending.renew(attempt);
        for group in std::mem::take(&mut self.failures) {
            for &(first, last) in group.tasks.ranges() {
                self.pending.put_back(Tasks { first, count: last - first + 1, attempt }, UnixMs(0));
            }
        }
        let before =
            self.before_retry.get_or_insert(BeforeRetry { created_ms: self.created_ms, ran_ms: 0 });
        if let (Some(started), Some(ended)) = (self.started_ms, self.ended_ms) {
            before.ran_ms += ended.0.saturating_sub(started.0);
        }
        self.created_ms = at_ms;
        self.started_ms = None;
        self.ended_ms = None;
        self.halt = None;
        self.unstarted = 0;
        self.is_revived = false;
        self.cancelled = IndexSet::default();
        self.requeued = BTreeSet::new();
        self.timeline.iter_mut().for_each(Timeline::reset_restarts);
        self.results.iter_mut().for_each(|results| results.fetched_ms = None);
        if let Some(needs) = &mut self.needs {
            needs.bound.retain(|name, _| self.needed_outputs.contains_key(name));
            needs.state = NeedsState::New;
        }
    }

    /// Record in `traces` that a replica was assigned tasks of the run.
    pub fn trace(&mut self, new: LaneTrace) {
        match self.traces.binary_search_by_key(&new.fence, |trace| trace.fence) {
            Ok(index) => {
                let span = &mut self.traces[index].span;
                *span = (span.0.min(new.span.0), span.1.max(new.span.1));
            }
            Err(index) => self.traces.insert(index, new),
        }
        let surplus = self.traces.len().saturating_sub(TRACES_MAX);
        self.traces.drain(..surplus);
    }

    /// Whether the replica with this fence had tasks of the run, or is old enough to have been
    /// dropped from `traces`.
    pub fn may_have_lane(&self, fence: u64) -> bool {
        match self.traces.binary_search_by_key(&fence, |trace| trace.fence) {
            Ok(_) => true,
            Err(index) => index == 0 && self.traces.len() == TRACES_MAX,
        }
    }

    /// Check that each task is in exactly one state. `assigned` are the tasks that replicas have.
    ///
    /// # Errors
    /// A description of the violated invariant.
    pub fn check_invariants(&self, assigned: impl Iterator<Item = Tasks>) -> Result<(), String> {
        let gang_range = self.gang.as_ref().map(|_| (0, u64::from(self.count)));
        let unfinished = self.pending.all().chain(assigned.filter(|_| gang_range.is_none()));
        let unfinished = unfinished.map(|tasks| (tasks.first.into(), u64::from(tasks.count)));
        let failed = self.failures.iter().flat_map(|group| group.tasks.ranges());
        let failed = failed.map(|&(first, last)| {
            (first.into(), (u64::from(last) + 1).saturating_sub(first.into()))
        });
        let mut ranges: Vec<(u64, u64)> = unfinished.chain(failed).chain(gang_range).collect();
        ranges.sort_unstable();
        let counted = ranges.iter().map(|(_, count)| count).sum::<u64>();
        let is_within =
            |(first, count): &(u64, u64)| *count > 0 && first + count <= self.count.into();
        if ranges.iter().all(is_within)
            && ranges.is_sorted_by(|range, next| range.0 + range.1 <= next.0)
            && counted + u64::from(self.succeeded) == u64::from(self.count)
        {
            return Ok(());
        }
        Err(format!(
            "inconsistent job record: the task counts of a run do not add up to {}",
            self.count
        ))
    }
}
