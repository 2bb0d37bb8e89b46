//! The tasks of a lane: those that wait, the one that runs, and the outcomes that the cluster has
//! not recorded yet.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::task::{Outcome, Task, TaskEnd, TaskRange, Usage};

/// Maximum number of tasks assigned to a lane at a time.
const TASKS_MAX: u64 = 1_024;

/// Highest index of a task: the largest that fits into the header of a log record.
const INDEX_MAX: u64 = 0xff_fffe;

/// The tasks that the cluster has assigned to a lane, and has recorded no outcome for yet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Handed {
    pub(crate) ranges: Vec<TaskRange>,
    /// The cluster has recorded the outcome of every unlisted task below this position.
    pub(crate) next_seq: u64,
    /// Tasks below this position that have not started are to be returned.
    #[serde(default)]
    pub(crate) recall_below: u64,
}

impl Handed {
    /// Validate the limits, and return the first error.
    pub(crate) fn check(&self) -> Result<(), String> {
        let count: u64 = self.ranges.iter().map(|range| u64::from(range.count)).sum();
        if count > TASKS_MAX {
            return Err(format!(
                "tasks: at most {TASKS_MAX} can be assigned at a time, got {count}"
            ));
        }
        let end = |range: &TaskRange| u64::from(range.first) + u64::from(range.count);
        if self.ranges.iter().any(|range| end(range) > INDEX_MAX + 1) {
            return Err(format!("tasks: a task index must be at most {INDEX_MAX}"));
        }
        Ok(())
    }
}

/// The state of the folder in which a lane's tasks start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub(crate) enum Folder {
    /// No finished task has changed the folder.
    Clean,
    /// The task `index`, at the position `seq`, may have changed these subfolders, or any if they
    /// are null. No task starts until the daemon has cleaned the folder.
    Changed { seq: u64, index: u32, subfolders: Option<Vec<String>> },
}

/// A lane's task queue. Runs each position at most once, in order.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Lane {
    waiting: VecDeque<Task>,
    running: Option<Task>,
    /// No task below this position is started.
    cursor: u64,
    /// One outcome per task, by position.
    outcomes: BTreeMap<u64, Outcome>,
    /// Set once the daemon has asked the guard to watch the folder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) folder: Option<Folder>,
    /// The outcome that the journal does not have yet.
    #[serde(skip)]
    unsaved: Option<Outcome>,
    /// What the running task has used, once its main process has ended.
    #[serde(skip)]
    pub(crate) usage: Option<Usage>,
}

impl Lane {
    /// Restore the outcomes from an earlier guard's journal, oldest first.
    pub(crate) fn recover(&mut self, outcomes: Vec<Outcome>) {
        for outcome in outcomes {
            self.cursor = self.cursor.max(outcome.seq.saturating_add(1));
            self.outcomes.insert(outcome.seq, outcome);
        }
    }

    /// Apply the current assignment. A stale list, as from a lagging server, restarts no task and
    /// loses no outcome.
    pub(crate) fn assign(&mut self, handed: &Handed) {
        let tasks = handed.ranges.iter().flat_map(|range| range.tasks());
        let listed: BTreeMap<u64, Task> = tasks.map(|task| (task.seq, task)).collect();
        self.outcomes.retain(|seq, outcome| match listed.get(seq) {
            Some(task) => task.index == outcome.first,
            None => *seq >= handed.next_seq,
        });
        if let Some((recalled, _)) = listed.range(..handed.recall_below).next_back() {
            self.cursor = self.cursor.max(recalled + 1);
        }
        self.waiting.clear();
        for task in listed.into_values() {
            if task.seq >= self.cursor {
                self.waiting.push_back(task);
            } else if self.running.is_none_or(|running| running.seq != task.seq) {
                let returned = || Outcome::single(task, TaskEnd::Returned, 0);
                self.outcomes.entry(task.seq).or_insert_with(returned);
            }
        }
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether a task waits, and the folder is ready for it.
    pub(crate) fn can_begin(&self) -> bool {
        self.has_waiting() && !matches!(self.folder, Some(Folder::Changed { .. }))
    }

    /// The task that runs, or whose start is tried again.
    pub(crate) const fn running(&self) -> Option<Task> {
        self.running
    }

    /// Make the next task the running one; return whether there is one.
    pub(crate) fn begin(&mut self) -> bool {
        self.running = if self.can_begin() { self.waiting.pop_front() } else { None };
        if let Some(task) = self.running {
            self.cursor = task.seq.saturating_add(1);
        }
        self.running.is_some()
    }

    /// Give back all tasks that have not started.
    pub(crate) fn return_waiting(&mut self) {
        for task in self.waiting.drain(..) {
            self.cursor = task.seq.saturating_add(1);
            self.outcomes.insert(task.seq, Outcome::single(task, TaskEnd::Returned, 0));
        }
    }

    /// Record the end of the running task.
    pub(crate) fn finish(&mut self, end: TaskEnd, busy_ms: u64) {
        if let Some(task) = self.running.take() {
            let with_slowest =
                |used| Usage { slowest_ms: busy_ms, slowest_task: task.index, ..used };
            let usage = self.usage.take().map(with_slowest);
            let outcome = Outcome { usage, ..Outcome::single(task, end, busy_ms) };
            self.unsaved = Some(outcome.clone());
            self.outcomes.insert(task.seq, outcome);
        }
    }

    /// Record which subfolders the task that has just ended may have changed; `None` means any.
    pub(crate) fn note_changes(&mut self, subfolders: Option<Vec<String>>) {
        if let Some(Outcome { seq, first, .. }) = self.unsaved
            && subfolders.as_ref().is_none_or(|names| !names.is_empty())
        {
            self.folder = Some(Folder::Changed { seq, index: first, subfolders });
        }
    }

    /// Take the outcome of the task that has just ended.
    pub(crate) fn take_unsaved(&mut self) -> Option<Outcome> {
        self.unsaved.take()
    }

    /// Return the outcome of each task that is not recorded.
    pub(crate) fn unrecorded(&self) -> impl Iterator<Item = &Outcome> {
        self.outcomes.values()
    }

    /// Return the unrecorded outcomes, with consecutive equal ones merged.
    pub(crate) fn outcomes(&self) -> Vec<Outcome> {
        let mut joined: Vec<Outcome> = Vec::new();
        for outcome in self.unrecorded() {
            if !joined.last_mut().is_some_and(|last| last.join(outcome)) {
                joined.push(outcome.clone());
            }
        }
        joined
    }
}
