//! Where and when the tasks of a run last ran, and how often they were restarted.

use serde::{Deserialize, Serialize};

use super::pending::Tasks;
use crate::record::NodeId;
use crate::time::UnixMs;

/// The times of finished tasks are kept only in runs with at most this many tasks. This is Slurm's
/// default maximum array size.
pub(super) const TIMED_TASKS_MAX: u32 = 1_001;

/// Limit on the timeline's entries, which bounds the size of the record. At the limit, restarts of
/// further tasks are not counted.
const ENTRIES_MAX: usize = 10_000;

/// The latest start of one task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TaskTimes {
    /// Index of the task.
    pub index: u32,
    /// Node that the task ran on.
    pub node: NodeId,
    /// Start time. Until the task ends, this is the time at which it reached the front of its
    /// replica's queue.
    pub started_ms: UnixMs,
    /// When the task's end was recorded; none while it runs.
    pub ended_ms: Option<UnixMs>,
    /// Number of times that the task was requeued without using a retry.
    pub restarts: u32,
}

/// The times of a run's running and restarted tasks. A small run keeps the times of all tasks that
/// have started.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Timeline {
    /// Sorted by index.
    pub(super) tasks: Vec<TaskTimes>,
    /// Sum of the restarts of all tasks. A restart of a gang counts once.
    pub restarts: u64,
}

impl Timeline {
    /// Return the entries of the tasks `first..=last`.
    pub fn within(&self, first: u32, last: u32) -> &[TaskTimes] {
        let from = self.tasks.partition_point(|task| task.index < first);
        let to = self.tasks.partition_point(|task| task.index <= last);
        &self.tasks[from..to]
    }

    /// Return how often a task was restarted.
    pub fn restarts_of(&self, index: u32) -> u32 {
        self.within(index, index).first().map_or(0, |task| task.restarts)
    }

    /// Record that a task has started, unless it is already recorded as running.
    pub(crate) fn begin(&mut self, index: u32, node: NodeId, at_ms: UnixMs) {
        let restarts = self.restarts_of(index);
        let new = TaskTimes { index, node, started_ms: at_ms, ended_ms: None, restarts };
        match self.position(index) {
            Ok(position) if self.tasks[position].ended_ms.is_none() => {}
            Ok(position) => self.tasks[position] = new,
            Err(position) => self.tasks.insert(position, new),
        }
    }

    /// Record the end of a task, and return whether it was running. `at_ms` is none if the task was
    /// lost, and `busy_ms` is 0 if unknown.
    pub(super) fn end(&mut self, index: u32, at_ms: Option<UnixMs>, busy_ms: u64) -> bool {
        let Ok(position) = self.position(index) else { return false };
        let task = &mut self.tasks[position];
        if task.ended_ms.is_some() {
            return false;
        }
        let ended_ms = at_ms.unwrap_or(task.started_ms);
        if busy_ms > 0 {
            task.started_ms = UnixMs(ended_ms.0.saturating_sub(busy_ms));
        }
        task.ended_ms = Some(ended_ms);
        true
    }

    /// Whether a restart of this task can be counted within [`ENTRIES_MAX`].
    pub(super) fn can_count(&self, index: u32) -> bool {
        self.tasks.len() < ENTRIES_MAX || self.restarts_of(index) > 0
    }

    /// Count a restart of a task that has just ended.
    pub(super) fn count_restart(&mut self, index: u32) {
        self.restarts += 1;
        if let Ok(position) = self.position(index)
            && self.can_count(index)
        {
            self.tasks[position].restarts = self.tasks[position].restarts.saturating_add(1);
        }
    }

    /// Count a restart of a whole gang.
    pub(super) fn count_gang_restart(&mut self) {
        self.restarts += 1;
        for task in &mut self.tasks {
            task.restarts = task.restarts.saturating_add(1);
        }
    }

    /// Reset all restart counts to 0.
    pub(super) fn reset_restarts(&mut self) {
        self.restarts = 0;
        for task in &mut self.tasks {
            task.restarts = 0;
        }
    }

    /// Drop the entries of these tasks. Entries with restarts are kept unless the tasks have
    /// succeeded.
    pub(super) fn forget(&mut self, tasks: Tasks, have_succeeded: bool) {
        let from = self.tasks.partition_point(|task| task.index < tasks.first);
        let count = self.within(tasks.first, tasks.last()).len();
        let is_dropped = |task: &mut TaskTimes| have_succeeded || task.restarts == 0;
        self.tasks.extract_if(from..from + count, is_dropped).for_each(drop);
    }

    fn position(&self, index: u32) -> Result<usize, usize> {
        self.tasks.binary_search_by_key(&index, |task| task.index)
    }
}
