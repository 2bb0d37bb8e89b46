//! Lets a slot stay in, or return to, its *seat*: the place in which it ran before.
//!
//! Cordons, drains, labels and quotas keep new slots away. They do not apply to a slot that has no
//! other place than its seat, unless the user has asked for the downtime.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::record::NodeId;
use zlayer_core::resources::{Allocation, Demand};
use zlayer_core::rollout::Standing;
use zlayer_core::service::{Kind, Replacement, ReplacementReason, ReplicaRecord, Seat};
use zlayer_core::usage::Holder;

use crate::placement::{Availability, Avoid, Fleet, HeldSeat, SeatDemand};
use crate::rollout::HeldStop;

use super::places::bound_node;
use super::slots::Plan;

impl Plan<'_> {
    /// Whether a node would take back a slot that ran there.
    pub(super) fn takes_back(&self, node: NodeId, fleet: &Fleet) -> bool {
        match fleet.availability(node) {
            Some(Availability::Available | Availability::Cordoned) => true,
            Some(Availability::Draining) => self.blocks_drain(node),
            _ => false,
        }
    }

    /// Whether the drain of this node waits for a replica that has no other place.
    fn blocks_drain(&self, node: NodeId) -> bool {
        let Plan { service, spec, view, .. } = *self;
        let is_waited_for = spec.has_named_volumes()
            || spec.has_shared_volumes()
            || view.keep_serving.contains(&node)
            || !(spec.is_pinned() || self.is_exclusive && service.wanted == 1);
        is_waited_for
            && spec.kind == Kind::Service
            && !view.forced.contains(&node)
            && !view.shutting_down.contains(&node)
    }

    /// Return the seats to which a slot may return with this version, the one of its replacement
    /// first, and then the place of its last replica.
    pub(super) fn seats(&self, slot: u32, version: u64, fleet: &Fleet) -> Vec<Seat> {
        let Plan { service, view, .. } = *self;
        let Ok(spec) = service.spec(version) else { return Vec::new() };
        let stored = self.replacements.get(&slot).cloned();
        let replicas = service.slots.get(&slot).map_or(&[][..], |slot| &slot.replicas);
        let derived = replicas.is_empty().then(|| self.derived_replacement(slot)).flatten();
        let replacements: Vec<Replacement> = stored.into_iter().chain(derived).collect();
        let Some(Replacement { reason, .. }) = replacements.first() else { return Vec::new() };
        let bound_to = bound_node(service, slot, spec, fleet, view);
        let is_open_to_slot = |seat: &Seat| {
            let is_draining = view.draining.contains(&seat.node);
            let is_evicted = *reason == ReplacementReason::Eviction
                && is_draining
                && !view.keep_serving.contains(&seat.node);
            // A slot that still serves returns only for a rollback, and not into a drain.
            let may_leave = |replica: &ReplicaRecord| {
                replica.grant.node != seat.node
                    && (self.replica(replica, fleet).standing == Standing::Down
                        || version == seat.version && version != replica.version && !is_draining)
            };
            self.takes_back(seat.node, fleet) && !is_evicted && replicas.iter().all(may_leave)
        };
        let seats = replacements.iter().flat_map(Replacement::seats);
        // A slot follows its volumes to their new node.
        let seats = seats.map(|seat| Seat { node: bound_to.unwrap_or(seat.node), ..seat });
        seats.filter(is_open_to_slot).collect()
    }

    /// Return the first of a slot's seats that has room for this version, with the demand that
    /// applies there.
    pub(super) fn fitting_seat(
        &self,
        slot: u32,
        version: u64,
        fleet: &mut Fleet,
    ) -> Option<(HeldSeat, Cow<'_, Demand>)> {
        let Plan { service, view, .. } = *self;
        let spec = service.spec(version).ok()?;
        let no_failures = BTreeMap::<NodeId, Avoid>::new();
        let avoid = if version == service.rollout.target() { &view.avoid } else { &no_failures };
        self.seats(slot, version, fleet).into_iter().find_map(|seat| {
            let mut demand = view.demand(service, spec);
            // Labels and quotas have admitted only what ran in the seat.
            let is_admitted = service.spec(seat.version).is_ok_and(|ran| ran.place == spec.place);
            if is_admitted {
                let stored = self.replacements.get(&slot).into_iter().flat_map(Replacement::seats);
                let mut nodes = stored.map(|stored| stored.node).chain(service.last_node(slot));
                let has_run_there = nodes.any(|node| node == seat.node);
                if spec.kind == Kind::Service && has_run_there {
                    ignore_labels(demand.to_mut(), spec.has_named_volumes());
                }
            }
            let quota = if is_admitted { 1 } else { self.quota_left(version, &demand) };
            let wanted =
                SeatDemand { service: service.id, demand: &demand, avoid, freed: &[], quota };
            let held = fleet.reopened(seat.node, |fleet| fleet.seat_on(wanted, seat.node))?;
            Some((held, demand))
        })
    }

    /// Like [`Self::fitting_seat`], but only if ordinary placement would refuse that seat. Any other
    /// seat is left to placement, which may prefer to wait for a better node.
    fn restricted_seat(
        &self,
        slot: u32,
        version: u64,
        fleet: &mut Fleet,
    ) -> Option<(NodeId, Cow<'_, Demand>)> {
        let (seat, relaxed) = self.fitting_seat(slot, version, fleet)?;
        let node = seat.node();
        let demand = self.view.demand(self.service, self.service.spec(version).ok()?);
        let is_admitted = fleet.fits_after(self.service.id, &demand, node, &BTreeMap::new(), &[])
            && self.quota_left(version, &demand) > 0;
        (!is_admitted).then_some((node, relaxed))
    }

    /// Grant a slot a seat that ordinary placement would refuse.
    pub(super) fn take_seat(
        &self,
        slot: u32,
        version: u64,
        fleet: &mut Fleet,
    ) -> Option<Allocation> {
        let (node, demand) = self.restricted_seat(slot, version, fleet)?;
        let place =
            |fleet: &mut Fleet| fleet.place_on(self.service.id, &demand, node, &BTreeMap::new());
        fleet.reopened(node, place).ok()
    }

    /// Whether an empty slot has a seat that ordinary placement would refuse.
    pub(super) fn relies_on_seat(&self, slot: u32, fleet: &mut Fleet) -> bool {
        let rollout = &self.service.rollout;
        let mut versions = rollout.from.into_iter().chain([rollout.target()]);
        versions.any(|version| self.restricted_seat(slot, version, fleet).is_some())
    }

    /// Return how many more replicas of a version the project's quota allows.
    fn quota_left(&self, version: u64, demand: &Demand) -> u32 {
        let quota = self.view.quotas.beside(self.service, &[], &[]);
        quota.places(Holder::charged_for(self.service, version, 0), demand)
    }

    /// Return the fences of the replicas that stay on their draining nodes, because their slots
    /// have no other place. That applies to a replica that is down, which would otherwise be
    /// stopped, and to a replica of a version that is being rolled out, which has to be judged.
    pub(super) fn staying(&self, fleet: &mut Fleet) -> BTreeSet<u64> {
        let Plan { service, view, .. } = *self;
        let rollout = &service.rollout;
        let mut staying = BTreeSet::new();
        if view.draining.is_empty() {
            return staying;
        }
        let is_waited_for = |(_, record): &(u32, &ReplicaRecord)| {
            let node = record.grant.node;
            view.draining.contains(&node) && !record.stopping && self.blocks_drain(node)
        };
        for (slot, record) in service.replicas().filter(is_waited_for) {
            let replica = self.replica(record, fleet);
            // The rollout judges an untried version, and replaces it if it keeps exiting.
            let is_untried = rollout.fallback().is_some_and(|other| other != replica.version)
                && (rollout.is_active() || rollout.goes_back);
            let is_evicted = replica.keeps_exiting()
                && !view.keep_serving.contains(&replica.node)
                && !is_untried;
            let is_rolled_out = rollout.is_updating()
                && rollout.from.is_some()
                && replica.version == rollout.target();
            let mut others = service.slots[&slot].replicas.iter().filter(|other| *other != record);
            if replica.leaves
                && (replica.standing == Standing::Down || is_rolled_out)
                && !is_evicted
                && !others.any(|other| self.replica(other, fleet).serves())
            {
                let version = if self.is_halted() { replica.version } else { rollout.target() };
                let has_no_better_place = match self.find_seat(slot, replica.node, version, fleet) {
                    Ok(seat) => view.draining.contains(&seat.node()),
                    Err(held) => matches!(held, HeldStop::NoPlace | HeldStop::Network(_)),
                };
                staying.extend(has_no_better_place.then_some(replica.fence));
            }
        }
        staying
    }
}

/// Remove from a demand what depends on the labels of a node. The limit of a zone stays, unless
/// volumes tie the slot to its node: another slot may have taken its share of the zone.
fn ignore_labels(demand: &mut Demand, has_volumes: bool) {
    let Demand { selector, traits, .. } = Demand::default();
    demand.selector = selector;
    demand.traits = traits;
    if has_volumes {
        demand.max_per_zone = 0;
    }
}
