//! Builds the view of a service's slots that its rollout works on.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Cause, Exits, Phase, Preparation, Stage, Standing, Wait, WaitFor};
use zlayer_core::service::ReplacementStep::Idle;
use zlayer_core::service::{Intent, Kind, Replacement, ReplicaRecord, ServiceRecord, Spec};
use zlayer_core::time::MonoMs;

use crate::placement::{Fleet, PlacementReason};
use crate::rollout::{Eviction, Mobility, ReplicaView, SlotView, waive_trials};

use super::change::Change;
use super::observed::View;
use super::planted_bug::PlanBug;

/// The inputs of one decision about a service.
pub(super) struct Plan<'a> {
    pub(super) service: &'a ServiceRecord,
    /// Spec of the version that is in force: see [`zlayer_core::rollout::Rollout::in_force`].
    pub(super) spec: &'a Spec,
    pub(super) view: &'a View,
    pub(super) now: MonoMs,
    /// [`ServiceRecord::start_allowance_ms`] of each version.
    pub(super) start_allowances: &'a BTreeMap<u64, u64>,
    /// Fences of the replicas that stay on their draining nodes, for lack of another place.
    pub(super) staying: &'a BTreeSet<u64>,
    /// [`Plan::known_replacements`].
    pub(super) replacements: &'a BTreeMap<u32, Replacement>,
    /// [`Plan::forbids_two_replicas`].
    pub(super) is_exclusive: bool,
}

impl Plan<'_> {
    /// Return the slots that the service has or should have, in order, without the replicas that
    /// the change forgets.
    pub(super) fn slots(&self, fleet: &Fleet, change: &mut Change) -> Vec<SlotView> {
        let service = self.service;
        let numbers: Vec<u32> = match self.spec.kind {
            _ if service.intent != Intent::Run => service.slots.keys().copied().collect(),
            Kind::Service | Kind::Job => {
                let surplus = service.slots.range(service.wanted..).map(|(slot, _)| *slot);
                (0..service.wanted).chain(surplus).collect()
            }
            Kind::PerNode => self.slots_per_node(fleet, change).into_iter().collect(),
        };
        let gone: BTreeSet<u64> = change.give_up.iter().copied().collect();
        let view = |slot| {
            let replicas = service.slots.get(&slot).map_or(&[][..], |slot| &slot.replicas);
            let replicas = replicas.iter().filter(|replica| !gone.contains(&replica.fence));
            let replicas = replicas.map(|replica| self.replica(replica, fleet)).collect();
            let replacement = self.replacements.get(&slot);
            let step = replacement.map_or_default(|replacement| replacement.step);
            let repair = replacement.filter(|other| other.is_repair() && step != Idle);
            let repaired_version = repair.map(|repair| repair.back.version);
            SlotView { slot, step, repaired_version, replicas }
        };
        let mut slots: Vec<SlotView> = numbers.into_iter().map(view).collect();
        let gives_up_seat = |slot: u32, node: NodeId| {
            let back = self.reversible(slot).map(|replacement| replacement.back);
            back.is_some_and(|back| back.node != node && self.is_closed(back, fleet))
        };
        waive_trials(&service.rollout, &mut slots, gives_up_seat);
        slots
    }

    /// Return the slots of a `per_node` service. Slots on nodes without capacity are only marked as
    /// pending.
    fn slots_per_node(&self, fleet: &Fleet, change: &mut Change) -> BTreeSet<u32> {
        let Plan { service, spec, view, .. } = *self;
        let former = service.former.iter().map(|former| former.slot);
        let returning = former.filter(|slot| {
            let seats = self.seats(*slot, service.rollout.target(), fleet);
            seats.iter().any(|seat| !fleet.is_available(seat.node))
        });
        let mut slots: BTreeSet<u32> = service.slots.keys().copied().chain(returning).collect();
        let has_room = |reason: &PlacementReason| {
            matches!(reason, PlacementReason::NotChosen | PlacementReason::Stalled)
        };
        for (node, reason) in fleet.explain(service.id, &spec.demand(), None, &view.avoid) {
            let Ok(slot) = u32::try_from(node) else { continue };
            if has_room(&reason) {
                slots.insert(slot);
            } else if reason.is_passing() && !slots.contains(&slot) {
                change.pending.push(slot);
            }
        }
        // Also include the nodes on which only the former version fits. The update then fails on
        // those nodes, and is rolled back.
        let former = service.rollout.former().filter(|_| service.rollout.phase != Phase::Done);
        if let Some(Ok(former)) = former.map(|version| service.spec(version))
            && !change.pending.is_empty()
        {
            let nodes = fleet.explain(service.id, &former.demand(), None, &BTreeMap::new());
            let fitting = nodes.into_iter().filter(|(_, reason)| has_room(reason));
            let fitting: BTreeSet<NodeId> = fitting.map(|(node, _)| node).collect();
            change
                .pending
                .retain(|slot| !(fitting.contains(&(*slot).into()) && slots.insert(*slot)));
        }
        slots
    }

    pub(super) fn replica(&self, replica: &ReplicaRecord, fleet: &Fleet) -> ReplicaView {
        let node = replica.grant.node;
        let observed = self.view.replicas.get(&replica.fence);
        let is_preparing = self.view.preparing.contains(&replica.fence);
        let placed =
            observed.filter(|_| !is_preparing).map_or(self.now, |observed| observed.placed);
        let cause = self.view.causes.get(&replica.fence).copied();
        let cause = cause.filter(|_| !self.view.planted.is(PlanBug::VersionBlamed));
        let leaves = self.leaves(replica);
        let node_ready = !self.view.not_ready.contains(&node);
        let stage = self.view.stage_of(replica, self.now);
        let standing = Standing::judge(
            stage,
            !node_ready || self.view.in_doubt.contains(&replica.fence),
            self.view.crashes.is_looping(replica.fence, self.now),
            self.spec.update.healthy_for_ms,
            self.now,
        );
        ReplicaView {
            fence: replica.fence,
            version: replica.version,
            node,
            node_ready,
            standing,
            placed,
            start_allowance_ms: self.start_allowances.get(&replica.version).copied().unwrap_or(0),
            stage,
            leaves,
            is_stale: self.is_stale(replica),
            eviction: if leaves { self.eviction_urgency(node) } else { Eviction::Waits },
            cause: cause.unwrap_or(Cause::Version),
            successor: self.successor_preparation(replica, fleet),
            exits: self.recent_exits(replica),
            mobility: Mobility::NoRoom,
        }
    }

    fn recent_exits(&self, replica: &ReplicaRecord) -> Option<Exits> {
        let exits = self.view.exits_since_healthy(replica.fence, self.spec, self.now)?;
        if self.view.planted.is(PlanBug::FirstExitCounted) {
            return Some(Exits { count: u32::MAX, first: MonoMs(0), ..exits });
        }
        (!self.view.planted.is(PlanBug::ExitsIgnored)).then_some(exits)
    }

    /// Return how far a replica's worker has fetched and installed the target version. There is
    /// nothing to wait for if the replica does not serve, or if its successor goes to another node.
    /// A replica with volumes keeps serving until its node would take the successor.
    fn successor_preparation(&self, replica: &ReplicaRecord, fleet: &Fleet) -> Preparation {
        let is_blocked = self.keeps_volumes(replica)
            && !self.keeps_version(replica.version)
            && !self.accepts_target(replica.grant.node, fleet);
        let version = self.service.successor_of(replica);
        if version.is_none() && !is_blocked {
            return Preparation::Ready;
        }
        let node = replica.grant.node;
        let stage = self.view.replicas.get(&replica.fence).map(|observed| observed.stage);
        let serves = matches!(stage, Some(Stage::Healthy { .. }))
            && !self.view.ended.contains(&replica.fence)
            && !self.view.not_ready.contains(&node);
        if serves && is_blocked {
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

    /// Whether both a replica and its successor use volumes that tie them to the replica's node.
    pub(super) fn keeps_volumes(&self, replica: &ReplicaRecord) -> bool {
        self.both_specs(replica.version).is_some_and(|[own, next]| {
            next.has_named_volumes() && own.has_named_volumes()
                || next.shared_volumes().any(|name| own.shares(name))
        })
    }

    /// Whether the successor of a replica of this version has the same version.
    pub(super) fn keeps_version(&self, version: u64) -> bool {
        version == self.service.rollout.target() || self.is_halted()
    }

    /// Return the spec of a replica of this version, and that of its successor.
    pub(super) fn both_specs(&self, version: u64) -> Option<[&Spec; 2]> {
        let own = self.service.spec(version).ok()?;
        Some([own, if self.keeps_version(version) { own } else { self.spec }])
    }

    fn accepts_target(&self, node: NodeId, fleet: &Fleet) -> bool {
        self.takes_back(node, fleet)
            && fleet.suits(node, &self.view.demand(self.service, self.spec))
    }

    /// If a wait for a worker's preparation is really caused by volumes that tie the slot to its
    /// node, turn it into a [`WaitFor::Volumes`].
    pub(super) fn attribute_to_volumes(&self, wait: Wait, fleet: &Fleet) -> Wait {
        match wait.what {
            WaitFor::Preparation { slot, node }
                if (self.spec.has_named_volumes() || self.spec.has_shared_volumes())
                    && !self.accepts_target(node, fleet) =>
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
            // A replica with volumes cannot move, only stop, so it blocks an ordinary drain.
            self.view.forced.contains(node) || self.view.shutting_down.contains(node)
        } else {
            (replica.leaving || self.view.draining.contains(node))
                && !self.staying.contains(&replica.fence)
        };
        is_unwanted && self.spec.kind == Kind::Service
    }

    /// Whether the rollout changes no version now, because it is held or paused, or waits for a need.
    pub(super) fn is_halted(&self) -> bool {
        let rollout = &self.service.rollout;
        !rollout.is_active()
            || rollout.is_updating() && (rollout.paused || !self.view.order.needs.is_empty())
    }

    /// Return how urgently replicas have to leave this node.
    fn eviction_urgency(&self, node: NodeId) -> Eviction {
        if self.view.shutting_down.contains(&node) {
            Eviction::Shutdown
        } else if self.view.draining.contains(&node) && !self.view.keep_serving.contains(&node) {
            Eviction::PlainDrain
        } else {
            Eviction::Waits
        }
    }
}
