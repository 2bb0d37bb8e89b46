//! Tasks that failed for good, grouped by cause.

use serde::{Deserialize, Serialize};

use super::index_set::IndexSet;
use super::outcome::TaskEnd;
use super::past::Pasts;
use super::pending::Tasks;
use crate::record::NodeId;

/// Most groups of a run; further causes are counted with the last. Chosen: more than anybody reads.
const GROUPS_MAX: usize = 100;

/// One attempt that failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FailedAttempt {
    /// How it ended.
    pub end: TaskEnd,
    /// Index of the task.
    pub task: u32,
    /// Number of the attempt.
    pub attempt: u32,
    /// Node that it ran on.
    pub node: NodeId,
}

/// Tasks whose last attempts ended in the same way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FailureGroup {
    /// The first of these attempts.
    pub first: FailedAttempt,
    /// Indexes of the tasks.
    pub tasks: IndexSet,
}

/// Add tasks to the group of their cause.
pub(super) fn add(groups: &mut Vec<FailureGroup>, tasks: Tasks, failure: &FailedAttempt) {
    let known = groups.iter().position(|group| group.first.end == failure.end);
    let at = known.unwrap_or(groups.len().min(GROUPS_MAX - 1));
    if at == groups.len() {
        groups.push(FailureGroup { first: failure.clone(), tasks: IndexSet::default() });
    }
    groups[at].tasks.insert(tasks.first, tasks.last());
}

/// Drop the groups that have lost all their tasks, and give those that have lost their first attempt another.
pub(super) fn tidy(groups: &mut Vec<FailureGroup>, pasts: &Pasts) {
    groups.retain_mut(|FailureGroup { first, tasks }| {
        let Some(&(lowest, _)) = tasks.ranges().first() else { return false };
        if !tasks.contains(first.task) {
            first.task = lowest;
            first.node =
                pasts.get(lowest).and_then(|past| past.nodes().last()).unwrap_or(first.node);
        }
        true
    });
}
