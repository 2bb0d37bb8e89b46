//! Sets aside empty slots that can't be filled now. They block no update and no move, unless that
//! change has emptied them itself.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Wait, WaitFor};
use zlayer_core::service::{Kind, Replacement, ReplacementReason, ReplicaRecord, Spec};
use zlayer_core::usage::Holder;

use crate::placement::{Departure, Fleet, Outgoing};
use crate::rollout::{SlotView, Stops};

use super::change::{Change, STARTS_MAX};
use super::departures::Departures;
use super::places::bound_node;
use super::slots::Plan;

/// Remove from `slots` the empty slots for which neither the old nor the new version has room, or
/// that wait for their nodes. Return a [`Wait`] for each.
pub(super) fn set_aside_vacant(
    plan: &Plan<'_>,
    slots: &mut Vec<SlotView>,
    fleet: &mut Fleet,
    stops: &mut Stops,
    change: &mut Change,
) -> Vec<Wait> {
    let service = plan.service;
    let rollout = &plan.service.rollout;
    let is_empty = |slot: &u32| !service.slots.contains_key(slot);
    let mut empty: Vec<u32> = slots.iter().map(|view| view.slot).filter(is_empty).collect();
    let is_replaced = |replica: &ReplicaRecord| {
        replica.version != rollout.target() || plan.leaves(replica) || plan.is_stale(replica)
    };
    let is_change = rollout.is_updating() && rollout.from.is_some()
        || service.replicas().any(|(_, replica)| is_replaced(replica));
    let is_first = rollout.is_updating() && !service.slots.is_empty();
    let mut vacant = BTreeSet::new();
    if plan.spec.kind == Kind::Service && (is_change || is_first) && !empty.is_empty() {
        empty.retain(|slot| {
            !plan.relies_on_seat(*slot, fleet) || plan.view.volumes_block(*slot, plan.spec)
        });
        let is_closed = |node: NodeId| !fleet.is_available(node);
        let waits = |slot: &u32| {
            bound_node(service, *slot, plan.spec, fleet, plan.view).is_some_and(is_closed)
                || plan.view.volumes_block(*slot, plan.spec)
        };
        vacant.extend(empty.iter().copied().filter(waits));
        empty.retain(|slot| !vacant.contains(slot));
        // Capacity that ending replicas free goes first to the slots that have no other replica.
        let Departures { outgoing, .. } = Departures::find(plan, fleet, change, &[]);
        // A slot that waits for its node takes no capacity.
        let is_ending = |(slot, held): (&u32, &Vec<Outgoing<'_>>)| {
            *slot < service.wanted
                && !waits(slot)
                && service.slots.get(slot).is_some_and(|record| record.replicas.len() == held.len())
                && held.iter().all(|leaving| leaving.departure == Departure::Soon)
        };
        let ending = outgoing.iter().filter(|entry| is_ending(*entry)).count();
        let outgoing: Vec<Outgoing<'_>> = outgoing.into_values().flatten().collect();
        // If no replica is being replaced, slots do not compete for capacity, so it is enough to
        // know whether there is any.
        let wanted = ending + empty.len().min(if is_change { STARTS_MAX } else { 1 });
        let specs = rollout.from.iter().filter_map(|from| service.spec(*from).ok());
        let quota = plan.view.quotas.beside(service, &[], &[]);
        let holder = Holder::charged_for(service, rollout.target(), 0);
        let room = |spec: &Spec| {
            let allowed = ending.saturating_add(quota.places(holder, &spec.place) as usize);
            fleet
                .room_after(
                    service.id,
                    &plan.view.demand(service, spec),
                    wanted as u32,
                    &BTreeMap::new(),
                    &outgoing,
                )
                .min(allowed)
        };
        let room = specs.chain([plan.spec]).map(room).max().unwrap_or(0);
        if room < wanted {
            let is_emptied =
                |slot: &u32| is_change && rollout.is_updating() && rollout.is_begun(*slot);
            // The capacity goes first to the slots that have freed it.
            let has_freed = |slot: &u32| {
                plan.replacements.get(slot).is_some_and(|Replacement { step, back, .. }| {
                    fleet.is_available(back.node)
                        || step.has_turn() && !plan.view.not_ready.contains(&back.node)
                })
            };
            empty.sort_by_key(|slot| (!is_emptied(slot), !has_freed(slot)));
            let without_room = empty.into_iter().skip(room.saturating_sub(ending));
            vacant.extend(without_room.filter(|slot| !is_emptied(slot)));
        }
        slots.retain(|view| !vacant.contains(&view.slot));
        let down = plan.replacements.iter().filter(|(slot, _)| vacant.contains(*slot));
        stops.slots_down +=
            down.filter(|(slot, of_slot)| keeps_turn(plan, **slot, of_slot)).count() as u32;
    }
    let since = change.rollout.record_shortage(!vacant.is_empty(), plan.now);
    change.pending.extend(&vacant);
    let wait = |slot| Wait { what: WaitFor::Place { slot }, since, deadline: None };
    vacant.into_iter().map(wait).collect()
}

/// Whether a vacant slot still counts against `update.parallel`. It does until the end of a copy
/// that delays its successor, or of the drain whose destination has disappeared.
fn keeps_turn(plan: &Plan<'_>, slot: u32, replacement: &Replacement) -> bool {
    let is_stranded = replacement.reason != ReplacementReason::Restart
        && plan.view.draining.contains(&replacement.back.node)
        && plan.is_exclusive
        && !plan.spec.is_pinned();
    replacement.step.has_turn() && (is_stranded || plan.view.held.contains(&slot))
}
