//! A slot's replicas, grouped by their role in its replacement.

use std::cmp::Reverse;

use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Order, Reach, Stage, Standing};
use zlayer_core::service::ReplacementStep;
use zlayer_core::time::MonoMs;

use super::slot::{ReplicaView, SlotView};
use super::stops::Stops;

/// A slot's replicas, grouped by their role in its replacement.
pub(super) struct Roles<'a> {
    pub(super) slot: u32,
    pub(super) step: ReplacementStep,
    /// A pause or a hold keeps the slot from getting the target version.
    pub(super) keeps_version: bool,
    /// The replica that is to keep the slot.
    pub(super) successor: Option<&'a ReplicaView>,
    /// The other replicas that are not stopping.
    pub(super) old: Vec<&'a ReplicaView>,
    pub(super) stopping: Vec<&'a ReplicaView>,
}

impl<'a> Roles<'a> {
    /// Group a slot's replicas. The successor is the newest replica of the `target` version that
    /// is not outgoing. If the slot keeps its version, any other version will do too.
    pub(super) fn new(view: &'a SlotView, target: u64, keeps_version: bool, stops: &Stops) -> Self {
        let (stopping, mut old): (Vec<_>, Vec<_>) = view.replicas.iter().partition(|replica| {
            replica.stopping_since().is_some() || stops.granted().contains_key(&replica.fence)
        });
        let successor = (old.iter().copied())
            .filter(|replica| {
                !replica.is_outgoing() && (keeps_version || replica.version == target)
            })
            .max_by_key(|replica| (replica.version == target, replica.fence));
        old.retain(|replica| successor.is_none_or(|successor| successor.fence != replica.fence));
        Self { slot: view.slot, step: view.step, keeps_version, successor, old, stopping }
    }

    /// Return the best standing among the old replicas.
    pub(super) fn old_standing(&self) -> Standing {
        self.old.iter().map(|replica| replica.standing).max().unwrap_or(Standing::Down)
    }

    /// Return the best standing among all replicas that are not stopping.
    pub(super) fn standing(&self) -> Standing {
        self.old_standing().max(self.successor.map_or(Standing::Down, |replica| replica.standing))
    }

    /// Whether the slot may serve with an old replica that has this property.
    pub(super) fn relies_on(&self, property: fn(&ReplicaView) -> bool) -> bool {
        self.old.iter().any(|old| property(old) && old.node_ready && old.standing != Standing::Down)
    }

    /// Whether the slot can only wait for nodes that are not ready.
    pub(super) fn is_away(&self, order: Order) -> bool {
        match self.successor {
            Some(successor) => !successor.node_ready,
            None if !self.old.is_empty() => self.old.iter().all(|old| !old.node_ready),
            None => order == Order::StopFirst && self.stopping.iter().any(|old| !old.node_ready),
        }
    }

    /// If the slot may serve with two old replicas and neither is proven, return since when and
    /// where the steadier one has been healthy. That replica may be about to exit, so the slot
    /// keeps both until one is proven or fails.
    pub(super) fn undecided_trial(&self) -> Option<(MonoMs, NodeId)> {
        let trial = |replica: &&ReplicaView| match (replica.standing, replica.stage) {
            (Standing::Trial, Stage::Healthy { since }) => Some((since, replica.node)),
            _ => None,
        };
        let is_undecided =
            |old: &&ReplicaView| matches!(old.standing, Standing::Trial | Standing::Unknown);
        let is_contested = self.old.len() == 2 && self.old.iter().all(is_undecided);
        self.old.iter().filter_map(trial).min().filter(|_| is_contested)
    }

    /// Return the old replica that is best kept until the slot has a successor. `former` is the
    /// version before the rollout.
    pub(super) fn best_old(
        &self,
        order: Order,
        former: Option<u64>,
        reach: &Reach,
    ) -> Option<&'a ReplicaView> {
        let is_unreached = |new: &ReplicaView| {
            let mut earlier = self.old.iter().filter(|old| old.fence < new.fence);
            let new = new.member(self.slot);
            earlier.any(|old| reach.successor_barrier(old.member(self.slot), new).is_some())
        };
        self.old.iter().copied().max_by_key(|old| {
            (
                old.standing.min(Standing::Trial),
                !is_unreached(old),
                !old.is_shutting_down(),
                old.standing,
                // If the successor can't run beside the old replica, keep the one that has to leave
                // its node: stopping it later frees that node.
                old.leaves == (order == Order::StopFirst),
                matches!(old.stage, Stage::Healthy { .. }) && old.exits.is_none(),
                Some(old.version) == former,
                Reverse(old.fence),
            )
        })
    }
}
