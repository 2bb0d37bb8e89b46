//! The tasks of a run that may be handed out now, and which lanes (replicas that run tasks) each
//! task may go to.

use std::collections::{BTreeSet, VecDeque};

use zlayer_core::job::{AttemptHistory, Lane, Past, Pending, Tasks};
use zlayer_core::record::NodeId;
use zlayer_core::time::UnixMs;

/// How long a retry waits for a replica of its run on another node, in milliseconds. The wait
/// starts when the back-off ends. It is short because those replicas may be busy for hours.
const WAIT_FOR_OTHERS_MS: u64 = 15_000;

/// Tasks that were started before.
pub(super) struct Retry {
    pub(super) tasks: Tasks,
    /// Fence of the replica that last ran these tasks. The next attempt needs a higher one.
    fence: u64,
    pub(super) failed_on: Vec<NodeId>,
    /// The tasks are still within [`WAIT_FOR_OTHERS_MS`]. If the run gets a replica on a node
    /// outside `failed_on`, this turns on `waits_for_others`.
    pub(super) would_wait: bool,
    /// The run has a replica on another node, so the tasks do not go to the nodes in `failed_on`
    /// yet.
    pub(super) waits_for_others: bool,
}

impl Retry {
    pub(super) fn allows(&self, node: NodeId) -> bool {
        !self.waits_for_others || !self.failed_on.contains(&node)
    }

    /// Whether the tasks may go to the replica with this node and fence.
    pub(super) fn fits(&self, (node, fence): (NodeId, u64)) -> bool {
        fence > self.fence && self.allows(node)
    }
}

/// The inputs for deciding whether a failed task should wait for another node.
pub(super) struct Alternatives {
    pub(super) time: UnixMs,
    /// Usable nodes on which the run has replicas.
    pub(super) nodes: BTreeSet<NodeId>,
    /// Whether this decision forgets replicas of the job. Their capacity becomes free only in the
    /// next decision.
    pub(super) frees_room: bool,
}

impl Alternatives {
    fn should_wait(&self, past: &Past) -> bool {
        let is_untried = |node: &NodeId| past.nodes().all(|tried| tried != *node);
        self.time < wait_deadline(past) && (self.frees_room || self.nodes.iter().any(is_untried))
    }

    /// Return how many of the tasks that `lane` was given in advance could move to a new replica on
    /// any node.
    pub(super) fn movable(&self, lane: &Lane, pasts: &AttemptHistory) -> u32 {
        let running = lane.tasks.first().map(|range| range.first);
        let ranges = lane.tasks.iter().flat_map(|range| pasts.split(range.tasks()));
        let movable = ranges.filter(|(_, past)| !past.is_some_and(|past| self.should_wait(past)));
        movable.map(|(tasks, _)| tasks.count - u32::from(Some(tasks.first) == running)).sum()
    }
}

/// Return when a task stops waiting for other nodes.
pub(super) fn wait_deadline(past: &Past) -> UnixMs {
    UnixMs(past.ready_ms.0.saturating_add(WAIT_FOR_OTHERS_MS))
}

/// The tasks of a run that may be handed out now, each kind in order of indexes.
#[derive(Default)]
pub(super) struct Ready {
    pub(super) retries: VecDeque<Retry>,
    /// Tasks that are not retries, and so may go to any of the run's replicas.
    others: VecDeque<Tasks>,
}

impl Ready {
    pub(super) fn new(
        pending: &Pending,
        pasts: &AttemptHistory,
        alternatives: &Alternatives,
    ) -> Self {
        let mut ready = Self::default();
        let ranges = pending.ready_tasks(alternatives.time).flat_map(|tasks| pasts.split(tasks));
        for (tasks, past) in ranges {
            match past {
                Some(past) => ready.retries.push_back(Retry {
                    tasks,
                    fence: past.fence,
                    failed_on: past.nodes().collect(),
                    would_wait: alternatives.time < wait_deadline(past),
                    waits_for_others: alternatives.should_wait(past),
                }),
                None => ready.others.push_back(tasks),
            }
        }
        ready
    }

    /// Record that the run has a new replica on this node, which retries from other nodes can wait
    /// for.
    pub(super) fn record_new_lane(&mut self, node: NodeId) {
        for retry in self.retries.iter_mut().filter(|retry| !retry.waits_for_others) {
            retry.waits_for_others = retry.would_wait && !retry.failed_on.contains(&node);
        }
    }

    pub(super) fn retry_count(&self) -> u32 {
        self.retries.iter().map(|retry| retry.tasks.count).sum()
    }

    pub(super) fn other_count(&self) -> u32 {
        self.others.iter().map(|tasks| tasks.count).sum()
    }

    /// Take up to `max_count` consecutive retries for the replica with this node and fence.
    pub(super) fn take_retries(&mut self, lane: (NodeId, u64), max_count: u32) -> Option<Tasks> {
        let position = self.retries.iter().position(|retry| retry.fits(lane))?;
        let taken = self.retries[position].tasks.take(max_count);
        if self.retries[position].tasks.count == 0 {
            self.retries.remove(position);
        }
        Some(taken)
    }

    /// Take up to `max_count` consecutive tasks that are not retries.
    pub(super) fn take_others(&mut self, max_count: u32) -> Option<Tasks> {
        let taken = self.others.front_mut()?.take(max_count);
        if self.others[0].count == 0 {
            self.others.pop_front();
        }
        Some(taken)
    }
}
