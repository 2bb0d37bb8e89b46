//! The next change of a service.

use std::collections::{BTreeMap, BTreeSet};

use crate::placement::{Affinity, Allocation, Fleet, PlacementReason};
use crate::record::NodeId;
use crate::rollout::{Action, Phase, ReplicaView, SlotView, Stage, Step, UpdatePolicy};
use crate::service::{Intent, Kind, NewReplica, ReplicaRecord, ServiceRecord, Spec};
use crate::time::MonoMs;

use super::change::Change;
use super::observed::{Loss, View};

/// Replicas that one change starts at most; the next one goes on. Chosen: an entry of the log stays below a megabyte.
pub const STARTS_MAX: usize = 5_000;

/// Version of what has to leave its node: none that a service has.
const LEAVES: u64 = 0;

/// Decide the next change of a service. It is asked again once the change is in the state, or was undone.
pub fn reconcile(service: &ServiceRecord, fleet: &mut Fleet, view: &View, now: MonoMs) -> Change {
    let mut change = Change {
        start: Vec::new(),
        stop: Vec::new(),
        leave: Vec::new(),
        kill: Vec::new(),
        give_up: Vec::new(),
        lost: BTreeMap::new(),
        pending: Vec::new(),
        rollout: service.rollout.clone(),
        waits: Vec::new(),
    };
    let Some(version) = service.versions.get(&service.rollout.target()) else { return change };
    let plan = Plan { service, spec: &version.spec, view, now };
    (change.give_up, change.lost) = plan.given_up();
    change.stop = service.surplus().map(|replica| replica.fence).collect();
    change.stop.retain(|fence| !change.give_up.contains(fence));
    let slots = plan.slots(fleet, &mut change);
    let policy = UpdatePolicy { order: plan.spec.order().0, ..plan.spec.update.clone() };
    let Step { actions, waits } = change.rollout.step(now, &policy, &slots);
    change.waits = waits;
    let mut wanted: BTreeMap<u64, Vec<u32>> = BTreeMap::new();
    for action in actions {
        match action {
            Action::Start { slot, version } => wanted.entry(version).or_default().push(slot),
            Action::Stop { fence, .. } => change.stop.push(fence),
            Action::Kill { fence, .. } => change.kill.push(fence),
        }
    }
    for (version, mut slots) in wanted {
        slots.truncate(STARTS_MAX - change.start.len().min(STARTS_MAX));
        plan.place(version, slots, fleet, &mut change);
    }
    // What has ended by itself needs no stop. A singleton gets one: its worker may lose its memory, and start it again.
    let is_singleton = service.versions.values().any(|known| known.spec.singleton);
    let needs_none = |fence: &&u64| !is_singleton && view.ended.contains(fence);
    let (ended, stop) = change.stop.iter().partition(needs_none);
    change.stop = stop;
    change.give_up.extend::<Vec<u64>>(ended);
    change
}

struct Plan<'a> {
    service: &'a ServiceRecord,
    /// Of the version that slots are brought to.
    spec: &'a Spec,
    view: &'a View,
    now: MonoMs,
}

impl Plan<'_> {
    /// Fences of replicas that have ended as they were told to, and of those on nodes that are lost for so long that they are
    /// given up; with these nodes and their epochs.
    fn given_up(&self) -> (Vec<u64>, BTreeMap<NodeId, u64>) {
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
        let Some(known) = self.service.versions.get(&replica.version) else { return false };
        let (policy, lost_for) = (&known.spec.disconnect, self.now.since(loss.since));
        let has_stopped = policy.stop_on_worker_after_ms.is_some_and(|after| lost_for > after);
        // It may still act, unless its worker has stopped it.
        let may_be_doubled = !known.spec.singleton || has_stopped;
        policy.replace && lost_for >= policy.lost_after_ms && may_be_doubled
    }

    /// The slots that a rollout has to bring to its target.
    fn slots(&self, fleet: &Fleet, change: &mut Change) -> Vec<SlotView> {
        let numbers: BTreeSet<u32> = match self.spec.kind {
            _ if self.service.intent != Intent::Run => BTreeSet::new(),
            Kind::Service => (0..self.service.wanted).collect(),
            Kind::PerNode => {
                let mut slots: BTreeSet<u32> = self.service.slots.keys().copied().collect();
                let place = &self.spec.place;
                for (id, why) in fleet.explain(self.service.id, place, None, &self.view.avoid) {
                    let Ok(slot) = u32::try_from(id) else { continue };
                    if why == PlacementReason::NotChosen {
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
            let replicas = replicas.iter().filter(|r| !change.give_up.contains(&r.fence));
            let mut views: Vec<ReplicaView> =
                replicas.map(|replica| self.replica(replica)).collect();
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
            for view in views.iter_mut().filter(|view| self.view.forced.contains(&view.node)) {
                // What has failed is the rollout's to judge.
                if !matches!(view.stage, Stage::Stopping { .. } | Stage::Failed) {
                    change.stop.push(view.fence);
                    view.stage = Stage::Stopping { since: self.now };
                }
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

    fn replica(&self, replica: &ReplicaRecord) -> ReplicaView {
        let node = replica.grant.node;
        let seen = self.view.replicas.get(&replica.fence);
        let placed = seen.map_or(self.now, |seen| seen.placed);
        let has_ended = self.view.ended.contains(&replica.fence);
        let stage = match seen.map(|seen| seen.stage) {
            // One that its worker stopped by itself, which nobody has decided, has failed.
            Some(stage @ Stage::Stopping { .. }) if replica.stopping || !has_ended => stage,
            _ if has_ended => Stage::Failed,
            _ if replica.stopping => Stage::Stopping { since: self.now },
            stage => stage.unwrap_or(Stage::Starting),
        };
        let is_unwanted = replica.leaving || self.view.draining.contains(&node);
        let leaves = is_unwanted && self.spec.kind == Kind::Service;
        ReplicaView {
            fence: replica.fence,
            version: if leaves { LEAVES } else { replica.version },
            node,
            node_ready: !self.view.not_ready.contains(&node),
            placed,
            stage,
        }
    }

    /// Find places for new replicas of one version.
    fn place(&self, version: u64, slots: Vec<u32>, fleet: &mut Fleet, change: &mut Change) {
        let Some(known) = self.service.versions.get(&version) else { return };
        let (id, demand, avoid) = (self.service.id, &known.spec.place, &self.view.avoid);
        let mut grants: Vec<(u32, Option<Allocation>)> = Vec::new();
        let mut anywhere = Vec::new();
        for slot in slots {
            // What was told to stop fills its slot until its end.
            if !self.service.has_room(slot, &known.spec, &change.give_up) {
                change.pending.push(slot);
                continue;
            }
            match self.node_of(slot, &known.spec) {
                Some(node) => grants.push((slot, fleet.place_on(id, demand, node, avoid).ok())),
                None => anywhere.push(slot),
            }
        }
        let found = fleet.place(id, demand, anywhere.len() as u32, avoid);
        let found = found.into_iter().map(Some).chain(std::iter::repeat(None));
        grants.extend(anywhere.into_iter().zip(found));
        for (slot, grant) in grants {
            match grant {
                Some(grant) => change.start.push(NewReplica { slot, version, grant }),
                None => change.pending.push(slot),
            }
        }
    }

    /// The node that a slot belongs to, if it is bound to one.
    fn node_of(&self, slot: u32, spec: &Spec) -> Option<NodeId> {
        if spec.kind == Kind::PerNode {
            return Some(NodeId::from(slot));
        }
        let is_pinned = spec.place.affinity == Affinity::Pin;
        let replicas = self.service.slots.get(&slot).filter(|_| is_pinned)?;
        replicas.replicas.last().map(|replica| replica.grant.node)
    }
}
