//! Finds the seat in which the successor of a replica can start once the replica has stopped.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Cause, NetworkMember};
use zlayer_core::service::NewReplica;
use zlayer_core::usage::Holder;

use crate::placement::{Avoid, Departure, Fleet, HeldSeat, Outgoing, SeatDemand};
use crate::rollout::{HeldStop, ReplicaView, Seats};

use super::neighbours::network_member;
use super::places::bound_node;
use super::slots::Plan;

/// The fleet, as one round searches it for seats.
pub(super) struct SeatSearch<'a> {
    pub(super) plan: &'a Plan<'a>,
    pub(super) fleet: &'a mut Fleet,
    /// The successors whose seats are occupied. The caller releases them after the round.
    pub(super) occupied: Vec<NewReplica>,
}

impl Seats for SeatSearch<'_> {
    fn find(&mut self, slot: u32, node: NodeId, version: u64) -> Result<HeldSeat, HeldStop> {
        self.plan.find_seat(slot, node, version, self.fleet)
    }

    fn occupy(&mut self, slot: u32, seat: HeldSeat, version: u64) {
        let Plan { service, view, .. } = *self.plan;
        let Ok(spec) = service.spec(version) else { return };
        let demand = view.demand(service, spec);
        let grant = self.fleet.place_on(service.id, &demand, seat.node(), &BTreeMap::new());
        self.occupied.extend(grant.map(|grant| NewReplica { slot, version, grant }));
    }

    fn can_return(&mut self, slot: u32, successor: &ReplicaView) -> bool {
        let Some(back) = self.plan.reversible(slot).map(|replacement| replacement.back) else {
            return false;
        };
        // A transient fault is retried first, as anywhere else.
        successor.cause != Cause::Passing
            && successor.version == back.version
            && successor.node != back.node
            && self.plan.fitting_seat(slot, back.version, self.fleet).is_some()
    }
}

impl Plan<'_> {
    /// Find where a replica of `version` can start once the slot's replicas have stopped. The
    /// serving replica is on `node`, which comes first.
    pub(super) fn find_seat(
        &self,
        slot: u32,
        node: NodeId,
        version: u64,
        fleet: &mut Fleet,
    ) -> Result<HeldSeat, HeldStop> {
        let Plan { service, view, .. } = *self;
        let (Ok(spec), Some(record)) = (service.spec(version), service.slots.get(&slot)) else {
            return Err(HeldStop::NoPlace);
        };
        let demand = &*view.demand(service, spec);
        let mut quota = view.quotas.beside(service, &[], &[]);
        let mut freed = Vec::new();
        for replica in &record.replicas {
            let Ok(old) = service.spec(replica.version) else { continue };
            quota.release(Holder::charged_for(service, replica.version, 0), &old.place, 1);
            let demand = &old.place;
            let grant = &replica.grant;
            freed.push(Outgoing { demand, grant, departure: Departure::Soon });
        }
        let quota = quota.places(Holder::charged_for(service, version, 0), demand);
        if view.volumes_block(slot, spec) || quota == 0 {
            return Err(HeldStop::NoPlace);
        }
        let is_target = version == service.rollout.target();
        let mut avoid = if is_target { view.avoid.clone() } else { BTreeMap::new() };
        // A stalled worker would not start the successor.
        fleet.exclude_stalled(&mut avoid);
        let failed_on = self.failed_destinations(slot, version, fleet);
        avoid.extend(failed_on.into_iter().map(|node| (node, Avoid::FOR_THE_RUN)));
        let wanted =
            SeatDemand { service: service.id, demand, avoid: &avoid, freed: &freed, quota };
        let bound_to = bound_node(service, slot, spec, fleet, view);
        let seat = fleet.seat_on(wanted, bound_to.unwrap_or(node));
        let Some(seat) = seat.or_else(|| bound_to.is_none().then(|| fleet.best_seat(wanted))?)
        else {
            let may_stay = bound_to.is_none_or(|bound_to| bound_to == node)
                && self.takes_back(node, fleet)
                && !record.replicas.iter().any(|replica| self.leaves(replica));
            let own = may_stay.then(|| fleet.reopened(node, |fleet| fleet.seat_on(wanted, node)));
            let seat = own.flatten().or_else(|| Some(self.fitting_seat(slot, version, fleet)?.0));
            return seat.ok_or(HeldStop::NoPlace);
        };
        let old = record.replicas.iter().find(|replica| replica.grant.node == node);
        if let Some(old) = old.filter(|_| !view.reach.is_empty() && self.is_exclusive) {
            let home = (!self.leaves(old)).then_some(node);
            let old = NetworkMember { version, ..network_member((slot, old)) };
            // A replica that moves must leave its node, so check the tunnels to another node.
            avoid.extend(home.is_none().then_some((node, Avoid::FOR_THE_RUN)));
            let obstacle = self.check_tunnels(old, &avoid, |avoid| {
                bound_to.or_else(|| fleet.choice_after(service.id, demand, avoid, &freed, home))
            });
            obstacle.map_or(Ok(()), Err)?;
        }
        Ok(seat)
    }
}
