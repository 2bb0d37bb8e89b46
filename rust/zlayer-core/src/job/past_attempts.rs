//! The earlier attempts of tasks that have not succeeded yet, kept as ranges.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::pending::Tasks;
use crate::record::NodeId;
use crate::time::UnixMs;

/// Maximum number of nodes recorded as places where a task failed. The oldest is dropped first.
const FAILED_ON_MAX: usize = 8;

/// The earlier attempts of a task.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Past {
    /// Fence (unique, rising number) of the replica that ran the last attempt; the next attempt
    /// must run in a replica with a higher fence. 0 once the task has failed permanently.
    pub fence: u64,
    /// When the back-off after the task's last failure ends.
    pub ready_ms: UnixMs,
    /// Nodes on which the task has failed, the latest last, each with a count of failures. If the
    /// node turns out to be at fault, the task gets that many retries back.
    pub(super) failed_on: Vec<(NodeId, u32)>,
    /// Failures that cost no retry.
    pub(super) excused: u32,
}

impl Past {
    /// Return the nodes on which the task has failed, the latest last.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.failed_on.iter().map(|(node, _)| *node)
    }

    pub(super) fn add_failure(&mut self, node: NodeId, is_excusable: bool) {
        let position = self.nodes().position(|other| other == node);
        let earlier = position.map_or(0, |index| self.failed_on.remove(index).1);
        self.failed_on.push((node, earlier + u32::from(is_excusable)));
        self.failed_on.drain(..self.failed_on.len().saturating_sub(FAILED_ON_MAX));
    }
}

/// Attempt histories by range of tasks, in order: first index, last index, and the history that
/// they share.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct AttemptHistory(pub(super) Vec<(u32, u32, Past)>);

impl AttemptHistory {
    /// Return the attempt history of each range.
    pub fn all(&self) -> impl Iterator<Item = &Past> {
        self.0.iter().map(|(_, _, past)| past)
    }

    /// Return the attempt history of a task, if it has one.
    pub fn get(&self, index: u32) -> Option<&Past> {
        self.0[self.overlap(index, index)].first().map(|(_, _, past)| past)
    }

    /// Split `tasks` into ranges that share an attempt history, or have none.
    pub fn split(&self, tasks: Tasks) -> Vec<(Tasks, Option<&Past>)> {
        let mut parts = Vec::new();
        let mut next = tasks.first;
        let mut push_until = |end: u32, past| {
            if next < end {
                parts.push((Tasks { first: next, count: end - next, ..tasks }, past));
                next = end;
            }
        };
        for (first, last, past) in &self.0[self.overlap(tasks.first, tasks.last())] {
            push_until(*first, None);
            push_until(tasks.last().min(*last) + 1, Some(past));
        }
        push_until(tasks.last() + 1, None);
        parts
    }

    /// Split `tasks` into ranges with the same history, each with a copy of that history or an
    /// empty one.
    pub(super) fn copies(&self, tasks: Tasks) -> Vec<(Tasks, Past)> {
        let parts = self.split(tasks).into_iter();
        parts.map(|(part, past)| (part, past.cloned().unwrap_or_default())).collect()
    }

    /// Replace the attempt history of `tasks`; `None` removes it.
    pub(super) fn set(&mut self, tasks: Tasks, past: Option<Past>) {
        let first = tasks.first;
        let last = tasks.last();
        let span = self.overlap(first, last);
        let old = &self.0[span.clone()];
        let before = old.first().filter(|(start, _, _)| *start < first);
        let before = before.map(|(start, _, past)| (*start, first - 1, past.clone()));
        let after = old.last().filter(|(_, end, _)| *end > last);
        let after = after.map(|(_, end, past)| (last + 1, *end, past.clone()));
        let new = past.map(|past| (first, last, past));
        self.0.splice(span.clone(), [before, new, after].into_iter().flatten());
        for index in (span.start.saturating_sub(1)..span.start + 2).rev() {
            if let Some([range, next, ..]) = self.0.get_mut(index..)
                && (range.1 + 1, &range.2) == (next.0, &next.2)
            {
                range.1 = next.1;
                self.0.remove(index + 1);
            }
        }
    }

    fn overlap(&self, first: u32, last: u32) -> Range<usize> {
        self.0.partition_point(|(_, end, _)| *end < first)
            ..self.0.partition_point(|(start, _, _)| *start <= last)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{AttemptHistory, Past, Tasks};

    proptest! {
        #[test]
        fn matches_a_model_list_and_uses_the_fewest_ranges(
            changes in prop::collection::vec((0..30u32, 1..9u32, prop::option::of(0..3u64)), 0..30),
        ) {
            let mut pasts = AttemptHistory::default();
            let mut model = vec![None; 40];
            for (first, count, fence) in changes {
                let past = fence.map(|fence| Past { fence, ..Past::default() });
                pasts.set(Tasks { first, count, attempt: 1 }, past);
                model[first as usize..][..count as usize].fill(fence);
            }
            let parts = pasts.split(Tasks { first: 3, count: 30, attempt: 1 });
            let fences = parts.iter().flat_map(|(part, past)| {
                (0..part.count).map(move |_| past.map(|past| past.fence))
            });
            prop_assert_eq!(fences.collect::<Vec<_>>(), &model[3..33]);
            let ranges = model.chunk_by(PartialEq::eq).filter(|same| same[0].is_some());
            prop_assert_eq!(pasts.all().count(), ranges.count());
        }
    }
}
