//! Tasks that failed permanently, grouped by cause.

use serde::{Deserialize, Serialize};

use super::index_set::IndexSet;
use super::outcome::TaskEnd;
use super::past_attempts::AttemptHistory;
use super::pending::Tasks;
use crate::record::NodeId;

/// Maximum number of failure groups per run, more than anybody reads. Further causes are added to
/// the last group.
const GROUPS_MAX: usize = 100;

/// One attempt that failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FailedAttempt {
    /// How the attempt ended.
    pub end: TaskEnd,
    /// Index of the task.
    pub task: u32,
    /// Number of the attempt.
    pub attempt: u32,
    /// Node that the attempt ran on.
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
    let existing = groups.iter().position(|group| group.first.end == failure.end);
    let index = existing.unwrap_or(groups.len().min(GROUPS_MAX - 1));
    if index == groups.len() {
        groups.push(FailureGroup { first: failure.clone(), tasks: IndexSet::default() });
    }
    groups[index].tasks.insert(tasks.first, tasks.last());
}

/// Drop empty groups. Where a group no longer contains its example attempt's task, pick a new
/// example.
pub(super) fn tidy(groups: &mut Vec<FailureGroup>, pasts: &AttemptHistory) {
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
