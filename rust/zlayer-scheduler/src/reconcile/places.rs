//! Places the replicas that a rollout starts, and stops the predecessors whose resources they need.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::record::NodeId;
use zlayer_core::resources::{Affinity, Allocation, Demand};
use zlayer_core::rollout::{Standing, WaitFor};
use zlayer_core::service::{
    Kind, NewReplica, Replacement, ReplicaRecord, Seat, ServiceRecord, Spec,
};
use zlayer_core::usage::Holder;

use crate::placement::{Avoid, Departure, Fleet, Outgoing, Succession};
use crate::rollout::{HeldStop, Stops};

use super::change::Change;
use super::departures::Departures;
use super::observed::View;
use super::planted_bug::PlanBug;
use super::slots::Plan;

/// Finds nodes for the replicas that one change starts.
pub(super) struct Places<'a> {
    plan: &'a Plan<'a>,
    fleet: &'a mut Fleet,
    stops: &'a mut Stops,
    change: &'a mut Change,
    /// Nodes of the replicas that this change forgets. Their resources are free once it is committed.
    freed_nodes: BTreeSet<NodeId>,
}

/// A slot that needs a node for its next replica.
struct Unplaced<'a> {
    slot: u32,
    predecessor: Option<&'a ReplicaRecord>,
    /// Node that has the slot's folder.
    home: Option<NodeId>,
}

impl<'a> Places<'a> {
    pub(super) fn new(
        plan: &'a Plan<'a>,
        fleet: &'a mut Fleet,
        stops: &'a mut Stops,
        change: &'a mut Change,
    ) -> Self {
        let forgotten = plan.service.replicas_among(&change.give_up);
        let freed_nodes = forgotten.map(|(_, replica)| replica.grant.node).collect();
        Self { plan, fleet, stops, change, freed_nodes }
    }

    /// Find places for new replicas of one version.
    pub(super) fn place(&mut self, version: u64, slots: &[u32]) {
        let service = self.plan.service;
        let Ok(spec) = service.spec(version) else { return };
        let gone: BTreeSet<u64> = self.change.give_up.iter().copied().collect();
        self.pause_deadlines();
        // A stopping replica occupies its slot until it has exited.
        let (slots, full): (Vec<u32>, Vec<u32>) = slots.iter().partition(|slot| {
            service.has_room(**slot, spec, &gone) && !self.plan.view.volumes_block(**slot, spec)
        });
        self.change.pending.extend(full);
        if slots.is_empty() {
            return;
        }
        let Departures { outgoing, predecessors } =
            Departures::find(self.plan, self.fleet, self.change, &slots);
        let demand = self.plan.view.demand(service, spec);
        let mut candidates = Vec::new();
        let mut avoid = self.avoided(version);
        if self.retries_on_failed_node(&demand, &avoid, &predecessors, &outgoing) {
            avoid.retain(|_, avoid| avoid.retry_in_ms > 0 || avoid.failures == 0);
        }
        for slot in self.within_quota(slots, (version, &demand), &predecessors, &outgoing) {
            let predecessor = predecessors.get(&slot).copied();
            let home = self.home_node(slot, version);
            let candidate = Unplaced { slot, predecessor, home };
            let held = outgoing.get(&slot).map_or(&[][..], Vec::as_slice);
            let publishes = !spec.published().is_empty();
            let published_on = home.filter(|home| {
                publishes && self.keeps_port(*home, &candidate, &demand, &avoid, held)
            });
            match bound_node(service, slot, spec, self.fleet, self.plan.view).or(published_on) {
                Some(node) => self.place_on_node(node, version, &demand, &avoid, &candidate, held),
                None if self.awaits_home(&candidate, &demand, &avoid, &gone) => {
                    self.change.pending.push(slot);
                    self.change.awaited_homes.extend(home);
                    self.change.rollout.renew_place_deadline(slot, self.plan.now);
                }
                None if self.place_or_return(&candidate, version, &demand, &avoid) => {}
                None => candidates.push(candidate),
            }
        }
        if candidates.is_empty() {
            return;
        }
        // Slots without a running replica come first.
        candidates.sort_by_key(|candidate| candidate.predecessor.is_some());
        let outgoing: Vec<Outgoing<'_>> = outgoing.into_values().flatten().collect();
        let homes: Vec<NodeId> = candidates.iter().filter_map(|candidate| candidate.home).collect();
        let id = service.id;
        let wanted = candidates.len() as u32;
        let mut succession =
            self.fleet.place_successors(id, &demand, wanted, &avoid, &outgoing, &homes);
        let mut remaining =
            self.assign_grants(version, candidates, std::mem::take(&mut succession.grants));
        remaining.retain(|candidate| !self.return_to_seat(candidate, version));
        self.make_room((version, &demand), &remaining, &succession);
    }

    /// Restart the placement deadline of each slot that has a replica in an uncertain state. The
    /// new replica may have room only once the old one stops, and that stop has to wait for a
    /// worker's report, which is no fault of the version. Neither is a stop that waits for a network
    /// or for a dependant.
    fn pause_deadlines(&mut self) {
        let Plan { service, view, now, .. } = *self.plan;
        for (slot, _) in service.replicas_among(&view.in_doubt) {
            self.change.rollout.renew_place_deadline(slot, now);
        }
        for wait in &self.stops.waits {
            if let WaitFor::Network { slot, .. } | WaitFor::Dependant { slot, .. } = wait {
                self.change.rollout.renew_place_deadline(*slot, now);
            }
        }
    }

    /// Place a slot that prefers its seat to some nodes: to those on which its move has failed, and
    /// to those whose workers are stalled. Return false if the slot is to be placed like any other.
    fn place_or_return(
        &mut self,
        candidate: &Unplaced<'_>,
        version: u64,
        demand: &Demand,
        avoid: &BTreeMap<NodeId, Avoid>,
    ) -> bool {
        let service = self.plan.service;
        let slot = candidate.slot;
        let Some(Replacement { back, .. }) = self.plan.replacements.get(&slot) else {
            return false;
        };
        let mut failed_on = self.plan.failed_destinations(slot, version, self.fleet);
        // Another try costs nothing while the old replica serves beside it.
        if candidate.predecessor.is_some_and(|old| self.plan.replica(old, self.fleet).serves()) {
            failed_on.clear();
        }
        let mut excluded: BTreeMap<NodeId, Avoid> =
            failed_on.into_iter().map(|node| (node, Avoid::FOR_THE_RUN)).collect();
        // Placement itself prefers an open seat to a stalled node.
        if !self.fleet.is_available(back.node) && self.plan.takes_back(back.node, self.fleet) {
            self.fleet.exclude_stalled(&mut excluded);
        }
        if excluded.is_empty() {
            return false;
        }
        let mut avoid = avoid.clone();
        avoid.append(&mut excluded);
        if let Some(node) = self.fleet.choice_after(service.id, demand, &avoid, &[], None) {
            self.place_on_node(node, version, demand, &avoid, candidate, &[]);
        } else if !self.return_to_seat(candidate, version) {
            if !service.slots.contains_key(&slot) {
                return false;
            }
            self.change.pending.push(slot);
        }
        true
    }

    /// Whether a slot with a published port stays on its node, because clients reach the port at
    /// that node's address. As long as the old replica serves there, the slot stays even if the new
    /// version has failed on that node.
    fn keeps_port(
        &mut self,
        home: NodeId,
        candidate: &Unplaced<'_>,
        demand: &Demand,
        avoid: &BTreeMap<NodeId, Avoid>,
        held: &[Outgoing<'_>],
    ) -> bool {
        let is_served = candidate.predecessor.is_some_and(|replica| {
            replica.grant.node == home && self.plan.replica(replica, self.fleet).serves()
        });
        (is_served || !avoid.contains_key(&home))
            && held.iter().all(|leaving| leaving.departure != Departure::Unknown)
            && self.fleet.fits_after(self.plan.service.id, demand, home, &BTreeMap::new(), held)
    }

    /// Return the slots that the project's quota has room for. Each remaining slot returns to its
    /// seat if it is empty, or else stops its old replica first if that frees enough quota.
    fn within_quota(
        &mut self,
        mut slots: Vec<u32>,
        (version, demand): (u64, &Demand),
        predecessors: &BTreeMap<u32, &'a ReplicaRecord>,
        outgoing: &BTreeMap<u32, Vec<Outgoing<'_>>>,
    ) -> Vec<u32> {
        let Plan { service, view, now, .. } = *self.plan;
        let mut quota = view.quotas.beside(service, &self.change.start, &[]);
        let holder = Holder::charged_for(service, version, 0);
        let allowed = quota.places(holder, demand);
        if allowed as usize >= slots.len() {
            return slots;
        }
        slots.sort_by_key(|slot| predecessors.contains_key(slot));
        quota.hold(holder, demand, allowed);
        for ending in
            outgoing.values().flatten().filter(|leaving| leaving.departure == Departure::Soon)
        {
            quota.release(holder, ending.demand, 1);
        }
        for slot in slots.split_off(allowed as usize) {
            let predecessor = predecessors.get(&slot).copied();
            let candidate = Unplaced { slot, predecessor, home: None };
            if !service.slots.contains_key(&slot)
                && quota.places(holder, demand) == 0
                && self.return_to_seat(&candidate, version)
            {
                continue;
            }
            self.change.pending.push(slot);
            if allowed > 0 && predecessor.is_some() || quota.places(holder, demand) > 0 {
                quota.hold(holder, demand, 1);
                self.change.rollout.renew_place_deadline(slot, now);
            } else if let Some(replica) = predecessor
                && let Ok(old) = service.spec(replica.version)
            {
                let former = Holder::charged_for(service, replica.version, 0);
                quota.release(former, &old.place, 1);
                let fits = quota.places(holder, demand) > 0;
                if fits {
                    quota.hold(holder, demand, 1);
                    self.stop_predecessor(&candidate, version);
                } else {
                    quota.hold(former, &old.place, 1);
                }
            }
        }
        slots
    }

    /// Return the nodes that a version avoids, including those that time out in this change.
    /// Failures of the target version do not count against other versions.
    fn avoided(&self, version: u64) -> BTreeMap<NodeId, Avoid> {
        if version != self.plan.service.rollout.target() {
            let moves = self.change.rollout.memory.moves.values();
            let left = moves.filter(|_| self.plan.is_halted());
            return left.map(|(node, _)| (*node, Avoid::RANKED_LAST)).collect();
        }
        let mut avoid = self.plan.view.avoid.clone();
        for node in &self.change.timed_out {
            avoid.entry(*node).or_insert(Avoid { failures: 1, retry_in_ms: 0 });
        }
        avoid
    }

    /// Whether the target version is tried again where it has failed. That is so if it serves
    /// nowhere, no node is to blame, and any other node has room only once a replica is stopped.
    fn retries_on_failed_node(
        &mut self,
        demand: &Demand,
        avoid: &BTreeMap<NodeId, Avoid>,
        predecessors: &BTreeMap<u32, &ReplicaRecord>,
        outgoing: &BTreeMap<u32, Vec<Outgoing<'_>>>,
    ) -> bool {
        let service = self.plan.service;
        let rollout = &self.change.rollout;
        if avoid.is_empty() || predecessors.is_empty() || rollout.blames_a_node() {
            return false;
        }
        let is_proof = |(_, replica): (u32, &ReplicaRecord)| {
            replica.version == rollout.target() && self.plan.replica(replica, self.fleet).serves()
        };
        if service.replicas().any(is_proof) {
            return false;
        }
        let closed = avoid.keys().map(|node| (*node, Avoid::FOR_THE_RUN)).collect();
        let outgoing: Vec<Outgoing<'_>> = outgoing.values().flatten().copied().collect();
        self.fleet.room_after(service.id, demand, 1, &closed, &outgoing) == 0
    }

    /// Whether a slot should wait for the next decision, in which its node has capacity again: its
    /// replica there has exited, and this change frees the resources. Starting on another node
    /// instead would gain nothing.
    fn awaits_home(
        &self,
        candidate: &Unplaced<'_>,
        demand: &Demand,
        avoid: &BTreeMap<NodeId, Avoid>,
        gone: &BTreeSet<u64>,
    ) -> bool {
        let Plan { service, view, .. } = *self.plan;
        let (Some(home), Some(record)) = (candidate.home, service.slots.get(&candidate.slot))
        else {
            return false;
        };
        record
            .replicas
            .iter()
            .all(|replica| gone.contains(&replica.fence) && replica.grant.node == home)
            && self.fleet.is_available(home)
            && !avoid.contains_key(&home)
            && self.fleet.is_full(service.id, demand, home)
            && !view.planted.is(PlanBug::HomeNotAwaited)
    }

    /// Find a place on the node that a slot is bound to. `held` lists the slot's outgoing replicas.
    fn place_on_node(
        &mut self,
        node: NodeId,
        version: u64,
        demand: &Demand,
        avoid: &BTreeMap<NodeId, Avoid>,
        candidate: &Unplaced<'_>,
        held: &[Outgoing<'_>],
    ) {
        let id = self.plan.service.id;
        let slot = candidate.slot;
        if let Ok(grant) = self.fleet.place_on(id, demand, node, avoid) {
            return self.change.start.push(NewReplica { slot, version, grant });
        }
        if self.return_to_seat(candidate, version) {
            return;
        }
        self.change.pending.push(slot);
        let may_end =
            !held.is_empty() && held.iter().all(|leaving| leaving.departure != Departure::Unknown);
        if may_end && self.fleet.fits_after(id, demand, node, avoid, held) {
            self.change.awaited_homes.push(node);
            self.stop_predecessor(candidate, version);
        }
    }

    /// Give each grant to a slot, if possible to one whose folder is on that node; return the slots
    /// that get none.
    fn assign_grants(
        &mut self,
        version: u64,
        candidates: Vec<Unplaced<'a>>,
        grants: Vec<Allocation>,
    ) -> Vec<Unplaced<'a>> {
        let mut on_node: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
        if candidates.iter().any(|candidate| candidate.home.is_some()) {
            for (index, grant) in grants.iter().enumerate().rev() {
                on_node.entry(grant.node).or_default().push(index);
            }
        }
        let mut free = grants.len();
        let mut grants: Vec<Option<Allocation>> = grants.into_iter().map(Some).collect();
        let mut remaining = Vec::new();
        let mut empty_remaining = 0;
        for candidate in candidates {
            let at_home = candidate
                .home
                .filter(|_| candidate.predecessor.is_none() || free > empty_remaining);
            let at_home = at_home.and_then(|home| grants[on_node.get_mut(&home)?.pop()?].take());
            if let Some(grant) = at_home {
                free -= 1;
                self.change.start.push(NewReplica { slot: candidate.slot, version, grant });
            } else {
                empty_remaining += usize::from(candidate.predecessor.is_none());
                remaining.push(candidate);
            }
        }
        for (Unplaced { slot, .. }, grant) in
            remaining.drain(..free).zip(grants.into_iter().flatten())
        {
            self.change.start.push(NewReplica { slot, version, grant });
        }
        remaining
    }

    /// Stop the old replicas whose resources their replacements need. The other unplaced slots
    /// wait.
    fn make_room(
        &mut self,
        (version, demand): (u64, &Demand),
        remaining: &[Unplaced<'_>],
        succession: &Succession,
    ) {
        let Succession { soon, mut on_demand, ref best, .. } = *succession;
        let zone_of = |node: &NodeId| self.fleet.zone_of(*node, demand);
        let nodes: BTreeSet<NodeId> = best.iter().copied().collect();
        let zones: BTreeSet<_> = best.iter().map(zone_of).collect();
        let is_in_the_way = |candidate: &Unplaced<'_>| {
            candidate.predecessor.is_some_and(|replica| {
                let node = &replica.grant.node;
                nodes.contains(node) && self.fleet.is_full(self.plan.service.id, demand, *node)
                    || demand.max_per_zone != 0 && zones.contains(&zone_of(node))
            })
        };
        let in_the_way: Vec<bool> = remaining.iter().map(is_in_the_way).collect();
        // Room may also come from the predecessor of a slot that got a place elsewhere.
        let mut later =
            soon + on_demand.saturating_sub(in_the_way.iter().filter(|blocks| **blocks).count());
        for (candidate, is_in_the_way) in remaining.iter().zip(in_the_way) {
            self.change.pending.push(candidate.slot);
            if is_in_the_way && on_demand > 0 {
                on_demand -= 1;
                self.stop_predecessor(candidate, version);
            } else if later > 0 {
                later -= 1;
                self.change.rollout.renew_place_deadline(candidate.slot, self.plan.now);
            }
        }
    }

    /// Ask to stop a slot's replica so that its successor has room.
    fn stop_predecessor(&mut self, candidate: &Unplaced<'_>, version: u64) {
        let Plan { view, now, .. } = *self.plan;
        let slot = candidate.slot;
        // While a rollout is paused, stop an old replica only for a move, or if the update of its
        // slot had already begun.
        let is_moved = candidate.predecessor.is_some_and(|old| old.version == version);
        if !(self.change.rollout.is_begun(slot) || is_moved)
            || view.planted.is(PlanBug::PredecessorKept)
        {
            return;
        }
        let Some(replica) = candidate.predecessor else {
            return self.change.rollout.renew_place_deadline(slot, now);
        };
        let replica = self.plan.replica(replica, self.fleet);
        let seat = self.plan.find_seat(slot, replica.node, version, self.fleet);
        if seat == Err(HeldStop::NoPlace) {
            return;
        }
        self.change.rollout.renew_place_deadline(slot, now);
        // The next decision may find room without this stop.
        if replica.serves() && self.freed_nodes.contains(&replica.node) {
            return;
        }
        let stop = self.stops.stop_first(slot, &replica, || seat);
        if stop.is_err_and(|held| held != HeldStop::Unprepared) {
            self.change.rollout.give_up_turn(slot);
        }
    }

    /// Start a slot that has no other place in its seat, and return whether it has started. A
    /// predecessor that does not serve, on a node that takes no new slots, is stopped to make room.
    fn return_to_seat(&mut self, candidate: &Unplaced<'_>, version: u64) -> bool {
        let plan = self.plan;
        let slot = candidate.slot;
        if let Some(grant) = plan.take_seat(slot, version, self.fleet) {
            self.change.start.push(NewReplica { slot, version, grant });
            return true;
        }
        if let Some(replica) = candidate.predecessor
            && !self.fleet.is_available(replica.grant.node)
            && plan.replica(replica, self.fleet).standing == Standing::Down
        {
            self.stop_predecessor(candidate, version);
        }
        false
    }

    /// Return the node of a slot's replica, or of the replica that the rollout just stopped; `None`
    /// if the slot has to move.
    fn home_node(&self, slot: u32, version: u64) -> Option<NodeId> {
        let service = self.plan.service;
        let is_wanted = match service.slots.get(&slot) {
            Some(record) => !record.replicas.iter().any(|replica| self.plan.leaves(replica)),
            // A new leader does not know which slots the rollout had reached.
            None => {
                service.rollout.is_begun(slot)
                    || self.plan.replacements.get(&slot).is_some_and(Replacement::is_repair)
                    || service.rollout.is_updating() && service.rollout.from.is_some()
            }
        };
        let seat = self.plan.replacements.get(&slot).map(|replacement| replacement.back);
        let is_return = |seat: &Seat| seat.version == version && version != self.change.rollout.to;
        let first_node = seat.filter(is_return).map(|seat| seat.node);
        is_wanted.then(|| first_node.or_else(|| service.last_node(slot))).flatten()
    }
}

/// The node that a slot belongs to, if it is bound to one. An empty slot without volumes is free
/// once its node is removed or no longer suits it.
pub(crate) fn bound_node(
    service: &ServiceRecord,
    slot: u32,
    spec: &Spec,
    fleet: &Fleet,
    view: &View,
) -> Option<NodeId> {
    if let Some(volume) =
        view.volumes.of_slot(&service.name, slot).filter(|_| spec.has_named_volumes())
    {
        return Some(volume.node);
    }
    if let Some(node) = view.shared_node(&service.name, spec) {
        return Some(node);
    }
    match (spec.kind, spec.place.affinity) {
        (Kind::PerNode, _) => Some(NodeId::from(slot)),
        (Kind::Service, Affinity::Pin) => service
            .last_node(slot)
            .filter(|node| service.slots.contains_key(&slot) || fleet.suits(*node, &spec.place)),
        (Kind::Service | Kind::Job, _) => None,
    }
}
