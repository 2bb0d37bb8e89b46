//! Determines where the successor of a replica could start once the replica has stopped.

use zlayer_collections::SortedMap;
use zlayer_core::record::NodeId;
use zlayer_core::rollout::{NetworkMember, Room};
use zlayer_core::usage::Holder;

use crate::placement::{Avoid, Departure, Fleet, Outgoing};

use super::neighbours::network_member;
use super::places::bound_node;
use super::slots::Plan;

impl Plan<'_> {
    /// Find where a replica of `version` would fit once the slot's replicas have stopped. The
    /// serving replica is on `node`.
    pub(super) fn room_for(
        &self,
        slot: u32,
        node: NodeId,
        version: u64,
        fleet: &mut Fleet,
    ) -> Room {
        let Plan { service, view, .. } = *self;
        let (Ok(spec), Some(record)) = (service.spec(version), service.slots.get(&slot)) else {
            return Room::Nowhere;
        };
        let demand = view.demand(service, spec);
        let mut quota = view.quotas.beside(service, &[], &[]);
        let mut freed = Vec::new();
        for replica in &record.replicas {
            let Ok(old) = service.spec(replica.version) else { continue };
            quota.release(Holder::charged_for(service, replica.version, 0), &old.place, 1);
            let demand = &old.place;
            let grant = &replica.grant;
            freed.push(Outgoing { demand, grant, departure: Departure::Soon });
        }
        if view.volumes_block(slot, spec)
            || quota.places(Holder::charged_for(service, version, 0), &demand) == 0
        {
            return Room::Nowhere;
        }
        let is_target = version == service.rollout.target();
        let mut avoid = if is_target { view.avoid.clone() } else { SortedMap::new() };
        // A stalled worker would not start the successor.
        fleet.exclude_stalled(&mut avoid);
        let failed_on = self.failed_destinations(slot, version, fleet);
        avoid.extend(failed_on.into_iter().map(|node| (node, Avoid::FOR_THE_RUN)));
        let avoid = &avoid;
        let fits_on =
            |fleet: &mut Fleet, node| fleet.fits_after(service.id, &demand, node, avoid, &freed);
        let bound_to = bound_node(service, slot, spec, fleet, view);
        let may_stay = bound_to.is_none_or(|bound_to| bound_to == node);
        let fits_here = may_stay && fits_on(fleet, node);
        let fits = fits_here
            || match bound_to {
                Some(bound_to) => fits_on(fleet, bound_to),
                None => fleet.room_after(service.id, &demand, 1, avoid, &freed) > 0,
            };
        if fits {
            let old = record.replicas.iter().find(|replica| replica.grant.node == node);
            let old = old.filter(|_| !view.reach.is_empty() && self.is_exclusive());
            let obstacle = old.and_then(|old| {
                let home = (!self.leaves(old)).then_some(node);
                let old = NetworkMember { version, ..network_member((slot, old)) };
                // A replica that moves must leave its node, so check the tunnels to another node.
                let mut avoid = avoid.clone();
                avoid.extend(home.is_none().then_some((node, Avoid::FOR_THE_RUN)));
                self.check_tunnels(old, &avoid, |avoid| {
                    bound_to
                        .or_else(|| fleet.choice_after(service.id, &demand, avoid, &freed, home))
                })
            });
            return obstacle.unwrap_or(if fits_here { Room::SameNode } else { Room::OtherNode });
        }
        let may_return = may_stay
            && self.takes_back(node, fleet)
            && !record.replicas.iter().any(|replica| self.leaves(replica));
        if may_return && fleet.reopened(node, |fleet| fits_on(fleet, node)) {
            Room::SameNode
        } else if self.fitting_seat(slot, version, fleet).is_some() {
            Room::OtherNode
        } else {
            Room::Nowhere
        }
    }
}
