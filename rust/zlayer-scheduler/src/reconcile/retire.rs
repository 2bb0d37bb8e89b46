//! Requests the stops that are not part of a rollout: those ordered by a user, of surplus slots,
//! and on nodes that no longer match.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Order, Phase, Stage, Standing};
use zlayer_core::service::{Intent, Kind, Spec};

use crate::placement::Fleet;
use crate::rollout::{Eviction, ReplicaView, SlotView, StopPolicy, StopReason, Stops};

use super::places::bound_node;
use super::planted_bug::PlanBug;
use super::slots::Plan;

impl Plan<'_> {
    /// Whether a slot must never run two replicas, not even on two nodes.
    pub(super) fn forbids_two_replicas(&self) -> bool {
        let Plan { service, spec, view, .. } = *self;
        let has_singleton = service.versions.values().any(|version| version.spec.singleton);
        let versions: BTreeSet<u64> =
            service.replicas().map(|(_, replica)| replica.version).collect();
        let mut specs = versions.into_iter().filter_map(|version| self.both_specs(version));
        let is_exclusive = |[own, next]: [&Spec; 2]| {
            next.update.order == Order::StopFirst
                || next.has_named_volumes()
                || has_singleton && next.order().0 == Order::StopFirst
                // The new user gets the volume, which the old replica could then not write to.
                || own.user != next.user && next.shared_volumes().any(|name| own.shares(name))
        };
        is_exclusive([spec, spec])
            || specs.any(is_exclusive)
            || view.planted.is(PlanBug::PredecessorStoppedEarly)
    }

    /// Return the stop policy for a service that should have this many replicas.
    pub(super) fn stop_policy(&self, replicas: u32) -> StopPolicy {
        let Plan { service, spec, view, .. } = *self;
        let parallel = spec.update.parallel.max(1);
        // A release lowers the replica count in a separate entry, and a `per_node` service has no
        // count, so infer the former count from the slots.
        let mut live = service
            .slots
            .iter()
            .filter(|(_, slot)| slot.replicas.iter().any(|replica| !replica.stopping));
        let has_more_slots = match spec.kind {
            Kind::PerNode => live.nth(parallel as usize).is_some(),
            Kind::Service | Kind::Job => {
                live.next_back().is_some_and(|(slot, _)| *slot >= parallel)
            }
        };
        let had_more = service.rollout.forbids_gap
            || view.replicas_before > parallel
            || has_more_slots && !service.rollout.goes_back;
        // Once no other version runs, the remaining stops are moves.
        let has_outdated = || {
            let target = service.rollout.target();
            service.replicas().any(|(_, replica)| !replica.stopping && replica.version != target)
        };
        let forbids_gap = !spec.singleton
            && (replicas > parallel || had_more && self.changes_version() && has_outdated());
        StopPolicy { replicas, forbids_gap, parallel, is_exclusive: self.is_exclusive }
    }

    /// Whether an update or a rollback is in progress, paused or held.
    pub(super) fn changes_version(&self) -> bool {
        let rollout = &self.service.rollout;
        !matches!(rollout.phase, Phase::Done | Phase::RolledBack) && self.service.newest() > 1
    }

    /// Whether a slot is beyond the number of replicas.
    pub(super) fn is_surplus(&self, slot: u32) -> bool {
        self.service.intent != Intent::Run
            || self.spec.kind == Kind::Service && slot >= self.service.wanted
    }

    /// Whether the service is a singleton, and a replica of its target version has been placed.
    /// From then on, no surplus replica may keep serving in place of that replica.
    fn has_singleton(&self) -> bool {
        let target = self.service.rollout.target();
        self.spec.singleton && self.service.replicas().any(|(_, replica)| replica.version == target)
    }

    /// Whether a replica has to stop because one of its volumes is being copied, or is on another
    /// node.
    pub(super) fn loses_volume(&self, slot: u32, version: u64, node: NodeId) -> bool {
        self.view.held.contains(&slot) || self.view.evicts(self.service, version, node)
    }

    /// Return why a replica should stop without waiting for a successor, if it should.
    pub(super) fn reason_to_retire(&self, slot: u32, replica: &ReplicaView) -> Option<StopReason> {
        let Plan { service, spec, view, .. } = *self;
        let is_last = view.with_other_work.contains(&replica.node);
        let is_ordered = self.is_surplus(0)
            || self.is_surplus(slot) && self.has_singleton()
            || spec.kind == Kind::PerNode && view.draining.contains(&replica.node) && !is_last
            || view.forced.contains(&replica.node)
            || self.loses_volume(slot, replica.version, replica.node);
        if is_ordered {
            return Some(StopReason::Ordered);
        }
        if !replica.leaves {
            return is_last.then_some(StopReason::AfterOtherWork);
        }
        if self
            .both_specs(replica.version)
            .is_some_and(|specs| specs.into_iter().all(Spec::is_pinned))
        {
            // If the drain can wait, the rollout chooses between two replicas of a slot: the newer
            // one may be untried.
            let has_two = service.slots.get(&slot).is_some_and(|record| {
                record.replicas.iter().filter(|other| !other.stopping).count() > 1
            });
            let can_wait = has_two && replica.serves() && replica.eviction == Eviction::Waits;
            return (!can_wait).then_some(StopReason::Pinned);
        }
        let is_useless =
            replica.standing == Standing::Down && !view.planted.is(PlanBug::UnhealthyMoveAwaited);
        is_useless.then_some(StopReason::Superseded)
    }

    /// Request a stop for each replica for which `reason` returns one, and mark the replicas whose
    /// stop is granted.
    pub(super) fn retire(
        &self,
        slots: &mut [SlotView],
        stops: &mut Stops,
        reason: impl Fn(u32, &ReplicaView) -> Option<StopReason>,
    ) {
        for SlotView { slot, replicas, .. } in slots {
            for replica in replicas {
                if let Some(reason) = reason(*slot, replica)
                    && stops.request(*slot, replica, reason)
                    && !matches!(replica.stage, Stage::Stopping { .. })
                {
                    replica.stage = Stage::Stopping { since: self.now };
                    replica.standing = Standing::Down;
                }
            }
        }
    }

    /// Whether the `remaining` slots keep the service available without the surplus ones. They do
    /// if a serving replica need not stop before its successor starts, or if more slots serve than
    /// may stop together. A replica that has a new version or has just restarted counts only after
    /// `update.healthy_for`. A singleton has a gap in any case.
    pub(super) fn remaining_slots_stay_up(&self, remaining: &[SlotView], order: Order) -> bool {
        let target = self.service.rollout.target();
        let is_reliable = |replica: &&ReplicaView| {
            replica.serves() && !replica.is_shutting_down() && !self.is_untried(replica)
        };
        let stops_first = |replica: &ReplicaView| {
            order == Order::StopFirst
                && !self.spec.singleton
                && (replica.version != target || replica.is_outgoing())
        };
        let reliable = remaining.iter().filter_map(|slot| slot.replicas.iter().find(is_reliable));
        let parallel = self.spec.update.parallel.max(1);
        (1..).zip(reliable).any(|(count, replica)| count > parallel || !stops_first(replica))
    }

    /// Whether a successor could start beside the replicas of the `remaining` slots once the surplus
    /// ones are gone. Returns true if no update is in progress, because no successor is needed then.
    ///
    /// Quotas are ignored: a successor that exceeds the quota beside a remaining replica would also
    /// exceed it beside a surplus replica, so keeping that replica gains nothing.
    pub(super) fn has_room_without_surplus(
        &self,
        remaining: &[SlotView],
        fleet: &mut Fleet,
    ) -> bool {
        let Plan { service, spec, view, .. } = *self;
        if !service.rollout.is_updating() || service.rollout.from.is_none() {
            return true;
        }
        let leaving: Vec<_> = (service.replicas())
            .filter(|(slot, replica)| self.is_surplus(*slot) || replica.stopping)
            .collect();
        let demand = view.demand(service, spec);
        let bound_nodes: BTreeSet<NodeId> = (remaining.iter())
            .filter_map(|slot| bound_node(service, slot.slot, spec, fleet, view))
            .collect();
        let avoid = &BTreeMap::new();
        fleet.without(service.id, &self.holdings(&leaving), |fleet| {
            fleet.room_after(service.id, &demand, 1, avoid, &[]) > 0
                && (bound_nodes.iter())
                    .all(|node| fleet.fits_after(service.id, &demand, *node, avoid, &[]))
        })
    }

    /// Whether a scale-down can't rely on a serving replica yet: the replica is on trial during a
    /// change of version, or after an exit.
    fn is_untried(&self, replica: &ReplicaView) -> bool {
        replica.standing == Standing::Trial && (self.changes_version() || replica.exits.is_some())
    }

    /// Stop the replicas of the `surplus` slots, unless they have to serve in place of the remaining
    /// slots. An untried replica may be about to exit, so it is the first of its slot to go, and a
    /// slot that serves only with such a replica counts as down.
    pub(super) fn retire_surplus(&self, surplus: &mut [SlotView], stops: &mut Stops) {
        for slot in surplus.iter_mut() {
            slot.replicas.sort_by_key(|replica| !self.is_untried(replica));
        }
        self.retire(surplus, stops, |_, _| Some(StopReason::Surplus));
        let only_seems_to_serve = |slot: &&SlotView| {
            let mut serving = slot.replicas.iter().filter(|replica| replica.serves()).peekable();
            serving.peek().is_some() && serving.all(|replica| self.is_untried(replica))
        };
        stops.slots_down += surplus.iter().filter(only_seems_to_serve).count() as u32;
    }

    /// Stop a `per_node` service on the nodes that no longer match it, once its version runs on the
    /// others.
    pub(super) fn stop_on_unsuited_nodes(&self, unsuited: &mut [SlotView], stops: &mut Stops) {
        if !matches!(self.service.rollout.phase, Phase::Done | Phase::RolledBack) {
            return;
        }
        let is_stopping = |replica: &ReplicaView| {
            replica.node_ready && matches!(replica.stage, Stage::Stopping { .. })
        };
        let stopping = unsuited.iter().filter(|slot| slot.replicas.iter().any(is_stopping));
        stops.slots_down += stopping.count() as u32;
        self.retire(unsuited, stops, |_, _| Some(StopReason::NodeUnsuited));
    }
}
