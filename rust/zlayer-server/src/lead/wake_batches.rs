//! Merges the wake-ups of workers while a large change of assignments goes through the log.
//!
//! Such a change takes many entries, and each gives a worker one replica or so. A message and a
//! report for each of them cost the server more than the placement does.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;
use zlayer_core::record::NodeId;

/// Number of nodes at which a change counts as large. Fewer are woken within a few tens of
/// milliseconds.
const LARGE_CHANGE_NODES: usize = 200;

/// Delay before the next large batch, per node of the previous batch: about twice the cost of that
/// node's message and report.
///
/// With a fixed interval, the messages take so much CPU time that too few entries arrive within it
/// to give any node two replicas.
const WAIT_PER_NODE: Duration = Duration::from_micros(250);

/// Longest time between two large batches.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// Nodes that have yet to be woken. Small changes and the first large change are never delayed.
#[derive(Debug, Default)]
pub(super) struct WakeBatches {
    held: BTreeSet<NodeId>,
    /// The earliest time for the next large batch.
    next: Option<Instant>,
}

impl WakeBatches {
    /// Add the nodes of a change; return the nodes to wake now.
    pub(super) fn take(&mut self, mut nodes: BTreeSet<NodeId>, now: Instant) -> BTreeSet<NodeId> {
        if nodes.len() >= LARGE_CHANGE_NODES {
            self.held.append(&mut nodes);
        }
        if !self.held.is_empty() && self.next.is_none_or(|next| next <= now) {
            self.next = Some(now + WAIT_MAX.min(WAIT_PER_NODE * self.held.len() as u32));
            nodes.append(&mut self.held);
        }
        nodes
    }

    /// When [`Self::take`] must be called to release the delayed nodes, if there are any.
    pub(super) fn due(&self) -> Option<Instant> {
        self.next.filter(|_| !self.held.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_changes_in_quick_succession_are_merged() {
        let mut batches = WakeBatches::default();
        let now = Instant::now();
        assert_eq!(batches.take((0..1_000).collect(), now).len(), 1_000);
        assert_eq!(batches.due(), None);
        assert!(batches.take((0..1_000).collect(), now).is_empty());
        assert!(batches.take((500..1_500).collect(), now).is_empty());
        assert_eq!(batches.take(BTreeSet::from([7]), now), BTreeSet::from([7]));
        let due = now + Duration::from_millis(250);
        assert_eq!(batches.due(), Some(due));
        assert_eq!(batches.take(BTreeSet::new(), due), (0..1_500).collect());
        assert_eq!(batches.due(), None);
    }

    #[test]
    fn a_larger_batch_is_followed_by_a_longer_wait_of_at_most_two_seconds() {
        for (nodes, wait_ms) in [(200, 50), (6_000, 1_500), (100_000, 2_000)] {
            let mut batches = WakeBatches::default();
            let now = Instant::now();
            batches.take((0..nodes).collect(), now);
            batches.take((0..200).collect(), now);
            assert_eq!(batches.due(), Some(now + Duration::from_millis(wait_ms)));
        }
    }
}
