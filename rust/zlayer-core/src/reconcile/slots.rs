//! A service's slots as its rollout sees them, and what ends whatever the rollout does.

use std::collections::{BTreeMap, BTreeSet};

use crate::placement::{Affinity, Fleet, PlacementReason};
use crate::record::NodeId;
use crate::rollout::{
    Cause, Exits, Mobility, Phase, Preparation, ReplicaView, SlotView, Stage, Wait, WaitFor,
};
use crate::service::{Intent, Kind, ReplicaRecord, ServiceRecord, Spec};
use crate::time::MonoMs;

use super::change::Change;
use super::observed::{Loss, View};
use super::planted_bug::PlanBug;

/// Time that a new leader still waits for a node that was lost before, milliseconds: it may have had no server to return to.
const RETURN_MS: u64 = 5_000;

/// What one decision about a service is made from.
pub(super) struct Plan<'a> {
    pub(super) service: &'a ServiceRecord,
    /// Of the version that slots are brought to.
    pub(super) spec: &'a Spec,
    pub(super) view: &'a View,
    pub(super) now: MonoMs,
}

impl Plan<'_> {
    /// Fences of replicas that have ended as they were told to, and of those on nodes that are lost for so long that they are
    /// given up; with these nodes and their epochs.
    pub(super) fn given_up(&self) -> (Vec<u64>, BTreeMap<NodeId, u64>) {
        let (mut given_up, mut lost) = (Vec::new(), BTreeMap::new());
        for (_, replica) in self.service.replicas() {
            let node = replica.grant.node;
            if replica.stopping && self.view.ended.contains(&replica.fence) {
                given_up.push(replica.fence);
            } else if let Some(loss) = self.view.lost.get(&node)
                && self.is_given_up(replica, *loss)
            {
                given_up.push(replica.fence);
                lost.insert(node, loss.epoch);
            }
        }
        (given_up, lost)
    }

    fn is_given_up(&self, replica: &ReplicaRecord, loss: Loss) -> bool {
        self.given_up_at(replica, loss).is_some_and(|at| self.now >= at)
    }

    /// When a replica on a lost node is given up; none if it waits for the node.
    fn given_up_at(&self, replica: &ReplicaRecord, loss: Loss) -> Option<MonoMs> {
        let spec = self.service.spec(replica.version).ok()?;
        // An operator replaces its data, so what it may still write is given up anyway.
        let is_held = |slot: &u32| {
            self.service.slots.get(slot).is_some_and(|slot| slot.replicas.contains(replica))
        };
        if !spec.singleton && (self.view.held.iter().any(is_held) || self.view.holds_shared(spec)) {
            return Some(loss.since);
        }
        // No other node has its data, so it may as well run on.
        if spec.kind == Kind::Service && self.keeps_volumes(replica) && !replica.stopping {
            return None;
        }
        let after_ms = spec.given_up_after_ms()?;
        // The time before an election is known from wall clocks, and a singleton's safety must not depend on those.
        let earlier_ms = if spec.singleton { 0 } else { loss.earlier_ms };
        Some(loss.since.plus(after_ms.saturating_sub(earlier_ms).max(after_ms.min(RETURN_MS))))
    }

    /// The waits for lost nodes whose replicas are not given up yet.
    pub(super) fn waits_for_nodes(&self) -> impl Iterator<Item = Wait> {
        self.service.replicas().filter_map(|(slot, replica)| {
            let node = replica.grant.node;
            let loss = *self.view.lost.get(&node)?;
            let (what, deadline) = (WaitFor::Node { slot, node }, self.given_up_at(replica, loss));
            let wait = Wait { what, since: loss.since, deadline };
            (!self.is_given_up(replica, loss)).then_some(wait)
        })
    }

    /// The slots that a rollout has to bring to its target, without the replicas that are `gone`.
    pub(super) fn slots(
        &self,
        fleet: &Fleet,
        gone: &BTreeSet<u64>,
        change: &mut Change,
    ) -> Vec<SlotView> {
        let numbers: BTreeSet<u32> = match self.spec.kind {
            _ if self.service.intent != Intent::Run => BTreeSet::new(),
            Kind::Service | Kind::Job => (0..self.service.wanted).collect(),
            Kind::PerNode => {
                let mut slots: BTreeSet<u32> = self.service.slots.keys().copied().collect();
                let place = &*self.spec.demand();
                for (id, why) in fleet.explain(self.service.id, place, None, &self.view.avoid) {
                    let Ok(slot) = u32::try_from(id) else { continue };
                    if matches!(why, PlacementReason::NotChosen | PlacementReason::Stalled) {
                        slots.insert(slot);
                    } else if why.is_passing() && !slots.contains(&slot) {
                        change.pending.push(slot);
                    }
                }
                slots
            }
        };
        let mut slots = Vec::new();
        for slot in numbers {
            let replicas = self.service.slots.get(&slot).map_or(&[][..], |slot| &slot.replicas);
            let replicas = replicas.iter().filter(|r| !gone.contains(&r.fence));
            let mut views: Vec<ReplicaView> =
                replicas.map(|replica| self.replica(replica, fleet)).collect();
            if self.spec.kind == Kind::PerNode {
                let node = NodeId::from(slot);
                let is_unsuited = !fleet.suits(node, &self.spec.place);
                if self.view.draining.contains(&node) || is_unsuited && self.may_thin_out(change) {
                    // There is no other node for it.
                    let live =
                        views.iter().filter(|view| !matches!(view.stage, Stage::Stopping { .. }));
                    change.stop.extend(live.map(|view| view.fence));
                    continue;
                }
                if is_unsuited || views.is_empty() && self.view.not_ready.contains(&node) {
                    continue;
                }
            }
            let is_held = self.view.held.contains(&slot);
            let is_held = |view: &ReplicaView| {
                is_held || self.view.evicts(self.service, view.version, view.node)
            };
            for view in views.iter_mut().filter(|view| self.stops_at_once(view, is_held(view))) {
                change.stop.push(view.fence);
                view.stage = Stage::Stopping { since: self.now };
            }
            views.sort_by_key(|view| view.fence);
            slots.push(SlotView { slot, replicas: views });
        }
        slots
    }

    /// Whether one more replica may stop that gets no successor: once the version runs wherever it shall, and as few at a
    /// time as an update changes.
    fn may_thin_out(&self, change: &Change) -> bool {
        let is_there =
            |replica: &&ReplicaRecord| !self.view.not_ready.contains(&replica.grant.node);
        let replicas = self.service.replicas().map(|(_, replica)| replica);
        let stopping = replicas.filter(|replica| replica.stopping).filter(is_there).count();
        matches!(self.service.rollout.phase, Phase::Done | Phase::RolledBack)
            && stopping + change.stop.len() < self.spec.update.parallel.max(1) as usize
    }

    fn replica(&self, replica: &ReplicaRecord, fleet: &Fleet) -> ReplicaView {
        let node = replica.grant.node;
        let seen = self.view.replicas.get(&replica.fence);
        let is_preparing = self.view.preparing.contains(&replica.fence);
        let placed = seen.filter(|_| !is_preparing).map_or(self.now, |seen| seen.placed);
        let has_ended = self.view.ended.contains(&replica.fence);
        let stage = match seen.map(|seen| seen.stage) {
            // One that its worker stopped by itself, which nobody has decided, has failed.
            Some(stage @ Stage::Stopping { .. }) if replica.stopping || !has_ended => stage,
            _ if has_ended => Stage::Failed,
            _ if replica.stopping => Stage::Stopping { since: self.now },
            stage => stage.unwrap_or(Stage::Starting),
        };
        let cause = self.view.causes.get(&replica.fence).copied();
        let cause = cause.filter(|_| !self.view.planted.is(PlanBug::VersionBlamed));
        ReplicaView {
            fence: replica.fence,
            version: replica.version,
            node,
            node_ready: !self.view.not_ready.contains(&node),
            placed,
            stage,
            leaves: self.leaves(replica),
            cause: cause.unwrap_or(Cause::Version),
            successor: self.successor_of(replica, fleet),
            exits: self.exits_of(replica),
            mobility: Mobility::NoRoom,
        }
    }

    fn exits_of(&self, replica: &ReplicaRecord) -> Option<Exits> {
        let exits = self.view.exits_of(replica.fence, self.spec, self.now)?;
        if self.view.planted.is(PlanBug::FirstExitCounted) {
            return Some(Exits { count: u32::MAX, first: MonoMs(0), ..exits });
        }
        Some(exits).filter(|_| !self.view.planted.is(PlanBug::ExitsIgnored))
    }

    /// How far a replica's worker has prepared the target. There is nothing to wait for if the replica does not serve, or if
    /// its successor goes to another node. One with volumes serves on until its node would take the successor.
    pub(super) fn successor_of(&self, replica: &ReplicaRecord, fleet: &Fleet) -> Preparation {
        let is_barred = self.keeps_volumes(replica)
            && replica.version != self.service.rollout.target()
            && !self.takes_target(replica.grant.node, fleet);
        let version = self.service.successor_of(replica);
        if version.is_none() && !is_barred {
            return Preparation::Ready;
        }
        let node = replica.grant.node;
        let stage = self.view.replicas.get(&replica.fence).map(|seen| seen.stage);
        let serves = matches!(stage, Some(Stage::Healthy { .. }))
            && !self.view.ended.contains(&replica.fence)
            && !self.view.not_ready.contains(&node);
        if serves && is_barred {
            return Preparation::UnderWay;
        }
        if !serves
            || self.leaves(replica)
            || !fleet.suits(node, &self.view.demand(self.service, self.spec))
        {
            return Preparation::Ready;
        }
        match self.view.successors.get(&replica.fence) {
            Some((reported, preparation)) if Some(*reported) == version => *preparation,
            _ => Preparation::UnderWay,
        }
    }

    /// Whether a replica has named volumes that bind its successor, too.
    fn keeps_volumes(&self, replica: &ReplicaRecord) -> bool {
        let own = || self.service.spec(replica.version);
        self.spec.has_named_volumes() && own().is_ok_and(Spec::has_named_volumes)
            || self.spec.shared_volumes().any(|name| own().is_ok_and(|own| own.shares(name)))
    }

    fn takes_target(&self, node: NodeId, fleet: &Fleet) -> bool {
        fleet.is_available(node) && fleet.suits(node, &self.view.demand(self.service, self.spec))
    }

    /// Name the volumes as the reason of a wait, where they are.
    pub(super) fn explained(&self, wait: Wait, fleet: &Fleet) -> Wait {
        match wait.what {
            WaitFor::Preparation { slot, node }
                if (self.spec.has_named_volumes() || self.spec.has_shared_volumes())
                    && !self.takes_target(node, fleet) =>
            {
                Wait { what: WaitFor::Volumes { slot, node }, ..wait }
            }
            _ => wait,
        }
    }

    /// Whether a replica has to leave its node for another one.
    pub(super) fn leaves(&self, replica: &ReplicaRecord) -> bool {
        let node = &replica.grant.node;
        let is_unwanted = if self.keeps_volumes(replica) {
            // It could only stop, so it holds up an ordinary drain.
            self.view.forced.contains(node) || self.view.shutting_down.contains(node)
        } else {
            replica.leaving || self.view.draining.contains(node)
        };
        is_unwanted && self.spec.kind == Kind::Service
    }

    /// Whether a replica stops without waiting for a successor.
    fn stops_at_once(&self, view: &ReplicaView, is_held: bool) -> bool {
        // A pinned slot has no other node to go to.
        // One that is only now given a shared volume has that volume's node.
        let is_bound = self.spec.place.affinity == Affinity::Pin || self.spec.has_named_volumes();
        let had_shared = || self.service.spec(view.version).is_ok_and(Spec::has_shared_volumes);
        let is_pinned = view.leaves && (is_bound || self.spec.has_shared_volumes() && had_shared());
        let is_forced = is_pinned || self.view.forced.contains(&view.node);
        let is_awaited = self.view.planted.is(PlanBug::UnhealthyMoveAwaited);
        match view.stage {
            Stage::Stopping { .. } => false,
            _ if is_held => true,
            // One that stays is the rollout's to judge.
            Stage::Failed => view.leaves && !is_awaited,
            Stage::Healthy { .. } => is_forced,
            Stage::Starting | Stage::Unhealthy { .. } => {
                is_forced || view.leaves && view.node_ready && !is_awaited
            }
        }
    }
}
