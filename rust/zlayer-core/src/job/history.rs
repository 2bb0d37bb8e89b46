//! Where the attempts of a run have failed and succeeded, and which nodes are to blame.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::index_set::IndexSet;
use super::outcome::{Output, TaskEnd, TaskOutcome, Usage};
use super::past_attempts::AttemptHistory;
use super::pending::Tasks;
use crate::level_range::FeatureLevel;
use crate::record::NodeId;
use crate::time::UnixMs;

/// Feature level from which runs have a history, and workers report every task that they stop as
/// interrupted.
pub const HISTORY_LEVEL: FeatureLevel = 5;

/// Number of distinct tasks that must fail on a node before the node is blamed.
const BLAMING_TASKS: usize = 3;

/// Maximum number of nodes that a run tries for a program that has not started anywhere. A
/// misspelt name must not be tried on the whole fleet.
const SEARCHED_NODES_MAX: usize = 20;

/// The record of a run's attempts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct History {
    /// Earlier attempts of the tasks that have not succeeded.
    pub pasts: AttemptHistory,
    /// Nodes on which a task has succeeded.
    pub succeeded_on: BTreeSet<NodeId>,
    /// Nodes on which tasks have failed and none has succeeded, or on which the latest task could
    /// not start.
    pub troubles: BTreeMap<NodeId, Trouble>,
    /// Resource usage of the attempts, as reported by their workers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usage: Option<Usage>,
    /// The outputs of each task's latest attempt that ran to completion.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub outputs: BTreeMap<u32, Arc<Output>>,
    /// The latest checkpoint of each task that has stored one and has not succeeded. This field
    /// needs [`super::RESUME_LEVEL`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub checkpoints: BTreeMap<u32, Arc<Output>>,
}

/// The failures of a run on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Trouble {
    /// The first distinct tasks that failed on the node, up to [`BLAMING_TASKS`].
    tasks: Vec<u32>,
    /// How the latest failed task ended.
    end: TaskEnd,
    /// Whether the run has been told to avoid the node since the last failure there. The failures
    /// on the node then use up none of the tasks' retries.
    pub is_excused: bool,
}

impl Trouble {
    /// Whether the latest task could not even start on the node.
    pub fn is_unstarted(&self) -> bool {
        matches!(self.end, TaskEnd::NotStarted(_))
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.end {
            TaskEnd::NotStarted(reason) => write!(f, "tasks could not start there: {reason}"),
            end => write!(
                f,
                "at least {BLAMING_TASKS} tasks failed there and none succeeded (last failure: {end})"
            ),
        }
    }
}

impl History {
    /// Return the archives that the servers store for the run: outputs and checkpoints.
    pub fn archives(&self) -> impl Iterator<Item = &Output> {
        self.outputs.values().chain(self.checkpoints.values()).map(AsRef::as_ref)
    }

    /// Record the resource usage and outputs of tasks. If part of `outcome` is already recorded,
    /// `tasks` is only the remaining part.
    pub fn add_results(&mut self, tasks: Tasks, outcome: &TaskOutcome) {
        if let Some(usage) = outcome.usage {
            let share = usage.cpu_ms.saturating_mul(tasks.count.into()) / u64::from(outcome.count);
            self.usage.get_or_insert_default().add(Usage { cpu_ms: share, ..usage });
        }
        if let Some(output) = &outcome.output {
            self.outputs.insert(tasks.first, Arc::new(output.clone()));
        } else if !self.outputs.is_empty() {
            let earlier: Vec<u32> = self
                .outputs
                .range(tasks.first..tasks.first + tasks.count)
                .map(|(task, _)| *task)
                .collect();
            for index in earlier {
                self.outputs.remove(&index);
            }
        }
    }

    pub(super) fn add_success(&mut self, tasks: Tasks, node: NodeId) {
        self.pasts.set(tasks, None);
        let saved: Vec<u32> = self
            .checkpoints
            .range(tasks.first..tasks.first + tasks.count)
            .map(|(task, _)| *task)
            .collect();
        for index in saved {
            self.checkpoints.remove(&index);
        }
        self.succeeded_on.insert(node);
        self.troubles.remove(&node);
    }

    /// Record that tasks have failed on a node. Returns whether the node may be to blame.
    pub(super) fn add_failure(&mut self, tasks: Tasks, node: NodeId, end: &TaskEnd) -> bool {
        let previous = self.troubles.remove(&node).map_or_default(|previous| previous.tasks);
        let mut trouble = Trouble { tasks: previous, end: end.clone(), is_excused: false };
        if self.succeeded_on.contains(&node) && !trouble.is_unstarted() {
            return false;
        }
        for task in (tasks.first..=tasks.last()).take(BLAMING_TASKS) {
            if trouble.tasks.len() < BLAMING_TASKS && !trouble.tasks.contains(&task) {
                trouble.tasks.push(task);
            }
        }
        self.troubles.insert(node, trouble);
        true
    }

    /// Record that tasks may have started in the replica with this fence, and ended without a
    /// result.
    pub(super) fn add_interruption(&mut self, tasks: Tasks, fence: u64) {
        for (part, mut past) in self.pasts.copies(tasks) {
            past.fence = fence;
            self.pasts.set(part, Some(past));
        }
    }

    /// Whether one of these tasks has failed on a node that may yet be blamed, which would give it
    /// another attempt.
    pub fn may_excuse(&self, tasks: &IndexSet) -> bool {
        let pasts = self.pasts.0.iter().filter(|(first, last, _)| tasks.overlaps(*first, *last));
        pasts
            .flat_map(|(_, _, past)| &past.failed_on)
            .any(|(node, count)| *count > 0 && self.troubles.contains_key(node))
    }

    /// Return the nodes that are to blame for their failures. `runs_elsewhere` says whether a node
    /// without failures is running tasks now.
    pub fn broken_nodes(&self, runs_elsewhere: bool) -> BTreeSet<NodeId> {
        let has_succeeded = !self.succeeded_on.is_empty();
        let unstarted = self.troubles.values().filter(|trouble| trouble.is_unstarted());
        let may_search = unstarted.count() <= SEARCHED_NODES_MAX;
        let is_broken = |trouble: &Trouble| match (trouble.is_unstarted(), trouble.tasks.len()) {
            (false, count) => count >= BLAMING_TASKS && has_succeeded,
            (true, BLAMING_TASKS..) => may_search || has_succeeded || runs_elsewhere,
            // The fault may have been transient, so the node gets another chance once these tasks
            // have succeeded.
            (true, _) => {
                may_search && trouble.tasks.iter().any(|task| self.pasts.get(*task).is_some())
            }
        };
        self.troubles
            .iter()
            .filter(|(_, trouble)| is_broken(trouble))
            .map(|(node, _)| *node)
            .collect()
    }

    /// Reset the failure counts for a retry of the run. Return the highest number of excused
    /// failures (those that used no retry) of any task. Failures to start are forgotten, because
    /// the program may have been installed since.
    pub(super) fn reopen(&mut self, at_ms: UnixMs) -> u32 {
        self.troubles.retain(|_, trouble| !trouble.is_unstarted());
        let excused = self.pasts.all().map(|past| past.excused).max().unwrap_or(0);
        for (_, _, past) in &mut self.pasts.0 {
            past.excused = 0;
            past.ready_ms = at_ms;
            past.failed_on.iter_mut().for_each(|(_, count)| *count = 0);
        }
        excused
    }
}
