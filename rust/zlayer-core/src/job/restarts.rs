//! Tasks that restart without using a retry, because they were interrupted or requested a requeue.

use super::outcome::{TaskEnd, TaskOutcome};
use super::pending::Tasks;
use super::retry::RetryPolicy;
use super::run::{LanePlace, RunRecord};
use super::timeline::TIMED_TASKS_MAX;
use crate::record::NodeId;
use crate::time::UnixMs;

/// Number of restarts after which an exit code in `requeue_on` counts as an ordinary failure. It
/// equals the maximum number of retries.
pub const REQUEUES_MAX: u32 = 1_000;

impl RunRecord {
    /// Return how often a task was restarted.
    pub fn restarts_of(&self, index: u32) -> u32 {
        self.timeline.as_ref().map_or(0, |timeline| timeline.restarts_of(index))
    }

    /// Record the times of tasks that have ended, and count a restart for each requeued task.
    pub(crate) fn record_end_times(
        &mut self,
        tasks: Tasks,
        outcome: &TaskOutcome,
        node: NodeId,
        policy: &RetryPolicy,
        at_ms: UnixMs,
    ) {
        if outcome.end == TaskEnd::Succeeded && !self.keeps_finished_times() {
            return;
        }
        let busy_ms = outcome.busy_ms / u64::from(outcome.count);
        for index in tasks.first..=tasks.last() {
            let Some(timeline) = &mut self.timeline else { return };
            // When a replica is stopped, the next task in its queue is reported as interrupted too.
            // That task has no run time, and must not count as started.
            if outcome.end.has_run() || busy_ms > 0 {
                timeline.begin(index, node, at_ms);
            }
            if timeline.end(index, Some(at_ms), busy_ms)
                && outcome.end == TaskEnd::Interrupted
                && policy.requeues
            {
                self.count_restart(index);
            }
        }
    }

    /// Record that the replica that had these tasks was lost. Only the task that was running counts
    /// as restarted.
    pub(super) fn record_loss(&mut self, tasks: Tasks, policy: &RetryPolicy) {
        if self.timeline.as_mut().is_some_and(|timeline| timeline.end(tasks.first, None, 0)) {
            if policy.requeues {
                self.count_restart(tasks.first);
            }
            self.trim_timeline(tasks, &TaskEnd::Interrupted);
        }
    }

    /// Drop the times of tasks that ended with `end`, unless the run retains them.
    pub(crate) fn trim_timeline(&mut self, tasks: Tasks, end: &TaskEnd) {
        let is_kept =
            self.gang.is_some() || self.keeps_finished_times() && *end != TaskEnd::Returned;
        if let Some(timeline) = self.timeline.as_mut().filter(|_| !is_kept) {
            timeline.forget(tasks, *end == TaskEnd::Succeeded);
        }
    }

    /// Requeue tasks whose exit code requests it. They get a back-off, so that a program that
    /// always exits with that code does not flood the log.
    pub(crate) fn requeue(
        &mut self,
        tasks: Tasks,
        end: &TaskEnd,
        place: LanePlace,
        policy: &RetryPolicy,
        at_ms: UnixMs,
    ) {
        // A gang that has run out of memory would only do so again.
        let failure = self.gang.as_ref().and_then(|gang| gang.failure.as_ref());
        if failure.is_some_and(|failure| failure.end == TaskEnd::OutOfMemory) {
            return;
        }
        let requeues = RetryPolicy { retries: REQUEUES_MAX, ..*policy };
        for index in tasks.first..=tasks.last() {
            let task = Tasks { first: index, count: 1, ..tasks };
            let is_counted =
                self.timeline.as_ref().is_none_or(|timeline| timeline.can_count(index));
            let delay_ms = requeues.delay_after(self.restarts_of(index).saturating_add(1));
            let Some(delay_ms) = delay_ms.filter(|_| is_counted) else {
                self.record(task, end, place, policy, at_ms);
                continue;
            };
            let ready_ms = UnixMs(at_ms.0.saturating_add(delay_ms));
            if let Some(gang) = &mut self.gang {
                gang.is_lost = true;
                gang.ready_ms = Some(ready_ms);
                continue;
            }
            self.pending.put_back(task, ready_ms);
            self.count_restart(index);
            if let Some(history) = &mut self.history {
                history.add_interruption(task, place.fence);
            }
        }
    }

    fn keeps_finished_times(&self) -> bool {
        self.count <= TIMED_TASKS_MAX || self.gang.is_some()
    }

    /// Count a restart of a task that will run again. Members of a gang are skipped here: the
    /// gang's restart is counted once all its members have ended.
    fn count_restart(&mut self, index: u32) {
        let is_restarted =
            self.gang.is_none() && self.halt.is_none() && !self.cancelled.contains(index);
        if let Some(timeline) = self.timeline.as_mut().filter(|_| is_restarted) {
            timeline.count_restart(index);
        }
    }
}
