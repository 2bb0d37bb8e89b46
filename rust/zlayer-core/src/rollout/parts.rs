//! A slot's replicas, grouped by their role in a rollout.

use zlayer_collections::SortedSet;

use super::policy::Order;
use super::serving::Serving;
use super::slot::{ReplicaView, SlotView};

/// A slot's replicas, grouped by their role in a rollout.
pub(super) struct Parts<'a> {
    pub(super) slot: u32,
    pub(super) target: Option<&'a ReplicaView>,
    /// Live replicas other than `target`: those of other versions, older replicas of the target
    /// version, and replicas that have to leave their nodes.
    pub(super) others: Vec<&'a ReplicaView>,
    pub(super) ending: Vec<&'a ReplicaView>,
}

impl<'a> Parts<'a> {
    pub(super) fn new(view: &'a SlotView, version: u64, failed: &SortedSet<u64>) -> Self {
        let (ending, live): (Vec<_>, Vec<_>) = view.replicas.iter().partition(|replica| {
            replica.stopping_since().is_some() || failed.contains(&replica.fence)
        });
        let target =
            live.iter().copied().filter(|replica| replica.version == version && !replica.leaves);
        let target = target.max_by_key(|replica| replica.fence);
        let others = live
            .into_iter()
            .filter(|replica| Some(replica.fence) != target.map(|target| target.fence));
        Self { slot: view.slot, target, others: others.collect(), ending }
    }

    pub(super) fn serving(&self) -> Serving {
        let live = self.target.iter().chain(&self.others);
        live.map(|replica| replica.serving()).max().unwrap_or(Serving::No)
    }

    /// Return the healthy replica that has to leave its node, if there is one.
    pub(super) fn leaver(&self) -> Option<&'a ReplicaView> {
        self.others.iter().copied().find(|other| other.leaves && other.is_healthy())
    }

    /// Whether all of the slot's replicas are on nodes that are not ready. The slot is skipped
    /// until they are.
    pub(super) fn is_away(&self, order: Order) -> bool {
        match self.target {
            Some(target) => !target.node_ready,
            None if !self.others.is_empty() => self.others.iter().all(|other| !other.node_ready),
            None => {
                order == Order::StopFirst && self.ending.iter().any(|replica| !replica.node_ready)
            }
        }
    }
}
