//! The next change of a service.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Order, Phase, UpdatePolicy};
use zlayer_core::service::{Intent, Kind, ReplacementStep, ReplicaRecord, ServiceRecord};
use zlayer_core::time::MonoMs;

use crate::placement::Fleet;
use crate::rollout::{Actions, Round, SlotEvent, SlotView, Stops, transition};

use super::after_restore::wait_after_restore;
use super::change::{Change, release};
use super::departures::stop_within_ms;
use super::lost::keep_room_for;
use super::mobility::set_mobility;
use super::observed::View;
use super::places::Places;
use super::slots::Plan;
use super::successors::SeatSearch;
use super::vacant::set_aside_vacant;

/// Decide the next change of a service. This is called again once the change is in the state, or
/// was undone.
pub fn reconcile(service: &ServiceRecord, fleet: &mut Fleet, view: &View, now: MonoMs) -> Change {
    decide(service, fleet, view, now, true)
}

/// Like [`reconcile`], for use while some workers have yet to report: make only changes that are
/// correct whatever they report.
///
/// Empty slots are filled unless an update is in progress. The rollout does not advance.
pub fn reconcile_without_reports(
    service: &ServiceRecord,
    fleet: &mut Fleet,
    view: &View,
    now: MonoMs,
) -> Change {
    let mut change = decide(service, fleet, view, now, false);
    let forbids_gap = change.rollout.forbids_gap;
    change.rollout = service.rollout.clone();
    change.rollout.forbids_gap = forbids_gap;
    change
}

fn decide(
    service: &ServiceRecord,
    fleet: &mut Fleet,
    view: &View,
    now: MonoMs,
    has_reports: bool,
) -> Change {
    let mut change = Change::none(service);
    if service.waits_to_begin() {
        return change;
    }
    let Some(version) = service.versions.get(&service.rollout.in_force()) else { return change };
    let versions = service.versions.keys();
    let start_allowances =
        &versions.map(|number| (*number, service.start_allowance_ms(*number))).collect();
    let plan = Plan {
        service,
        spec: &version.spec,
        view,
        now,
        start_allowances,
        staying: &BTreeSet::new(),
        replacements: &service.replacements,
        is_exclusive: false,
    };
    let plan = Plan { is_exclusive: plan.forbids_two_replicas(), ..plan };
    if let Some(wait) = wait_after_restore(&plan) {
        change.waits.push(wait);
        return change;
    }
    let plan = Plan { replacements: &plan.known_replacements(fleet), ..plan };
    let plan = Plan { staying: &plan.staying(fleet), ..plan };
    change.give_up = plan.stopped();
    let due = plan.due_for_replacement();

    let mut slots = plan.slots(fleet, &mut change);
    let policy = plan.stop_policy(replicas_wanted(&plan, &slots, fleet));
    change.rollout.forbids_gap = policy.forbids_gap && plan.changes_version();
    let mut stops = Stops::new(policy, &slots).within(&view.reach, &service.withdrawn, &slots);
    stops.order = view.order.clone();
    let next_steps = if due.is_empty() {
        advance(&plan, slots, &due, fleet, &mut stops, &mut change, has_reports)
    } else {
        let fences: BTreeSet<u64> = due.iter().map(|(_, replica)| replica.fence).collect();
        for slot in &mut slots {
            let had_replicas = !slot.replicas.is_empty();
            slot.replicas.retain(|replica| !fences.contains(&replica.fence));
            if had_replicas && slot.replicas.is_empty() {
                slot.step = transition(slot.step, SlotEvent::Lost).0;
            }
        }
        let mut rest = service.without(&fences);
        // If no node has room to replace the lost replicas, that must not count as a failure of the
        // version.
        for (slot, _) in due.iter().filter(|(slot, _)| !rest.slots.contains_key(slot)) {
            rest.rollout.give_up_turn(*slot);
        }
        let next_steps = fleet.without(service.id, &plan.holdings(&due), |fleet| {
            let plan = Plan { service: &rest, ..plan };
            advance(&plan, slots, &due, fleet, &mut stops, &mut change, has_reports)
        });
        plan.forget_replaced(due, fleet, &mut stops, &mut change);
        next_steps
    };
    plan.record_withdrawals(&stops, &mut change);
    if has_reports {
        plan.record_destinations(&stops, &mut change);
    }

    // A replica that has already ended needs no stop. A singleton still gets one, because its
    // worker may lose its state and start it again.
    let is_singleton = service.versions.values().any(|version| version.spec.singleton);
    let needs_no_stop = |fence: &&u64| !is_singleton && view.ended.contains(fence);
    let (ended, stop) = change.stop.iter().partition(needs_no_stop);
    change.stop = stop;
    change.give_up.extend::<Vec<u64>>(ended);
    plan.record_replacements(&next_steps, &stops, fleet, &mut change);
    change.split_starts();
    change
}

/// Return the number of replicas that a service should have. A `per_node` service wants at least
/// one if it has any slot, or if one of its former nodes still suits it. Draining nodes count too.
fn replicas_wanted(plan: &Plan<'_>, slots: &[SlotView], fleet: &Fleet) -> u32 {
    let Plan { service, spec, view, .. } = *plan;
    match spec.kind {
        _ if service.intent != Intent::Run => 0,
        Kind::Service | Kind::Job => service.wanted,
        Kind::PerNode => {
            let nodes = slots.iter().map(|slot| NodeId::from(slot.slot));
            let nodes = nodes.chain(service.former.iter().map(|former| former.node));
            let suited: BTreeSet<NodeId> =
                nodes.filter(|node| fleet.suits(*node, &spec.place)).collect();
            let stays =
                |node: &&NodeId| !view.draining.contains(node) || view.rebooting.contains(node);
            let staying = suited.iter().filter(stays).count() as u32;
            staying.max((!slots.is_empty() || !suited.is_empty()).into())
        }
    }
}

/// Request all stops, the most urgent first, and place the starts. `plan` excludes the replicas
/// that are `due` for replacement. Return the slots' steps after the round.
fn advance(
    plan: &Plan<'_>,
    mut slots: Vec<SlotView>,
    due: &[(u32, &ReplicaRecord)],
    fleet: &mut Fleet,
    stops: &mut Stops,
    change: &mut Change,
    has_reports: bool,
) -> Vec<(u32, ReplacementStep)> {
    let Plan { service, spec, view, now, .. } = *plan;
    let policy = update_policy(plan);
    plan.retire(&mut slots, stops, |slot, replica| plan.reason_to_retire(slot, replica));

    let mut surplus = slots.split_off(slots.partition_point(|slot| !plan.is_surplus(slot.slot)));
    let lacks_room = !surplus.is_empty() && !plan.has_room_without_surplus(&slots, fleet);
    let order = if lacks_room { Order::StopFirst } else { policy.order };
    stops.remaining_stay_up = plan.remaining_slots_stay_up(&slots, order);
    plan.retire_surplus(&mut surplus, stops);
    plan.record_stops(stops, change);

    let mut unsuited = Vec::new();
    if spec.kind == Kind::PerNode {
        slots.retain(|SlotView { slot, replicas, .. }| {
            let node = NodeId::from(*slot);
            let is_gone = replicas.is_empty() && view.not_ready.contains(&node);
            !is_gone && !view.draining.contains(&node)
        });
        let suits = |slot: &SlotView| fleet.suits(slot.slot.into(), &spec.place);
        (slots, unsuited) = slots.into_iter().partition(suits);
    }
    if !has_reports {
        slots.retain(|slot| slot.replicas.is_empty() && has_one_version(service));
        unsuited.clear();
    }
    let vacant = set_aside_vacant(plan, &mut slots, fleet, stops, change);
    set_mobility(plan, &mut slots, fleet);

    let mut seats = SeatSearch { plan, fleet, occupied: Vec::new() };
    let Actions { mut starts, waits, timed_out, culprit, steps } =
        Round::new(&mut change.rollout, now, &policy, &slots, stops, &mut seats).run();
    release(service, &seats.occupied, seats.fleet);
    change.timed_out = timed_out;
    change.culprit = culprit;
    keep_room_for(due, &slots, &mut starts, stops);
    plan.stop_on_unsuited_nodes(&mut unsuited, stops);
    plan.record_stops(stops, change);
    change.failed_repairs = plan.failed_repairs(&slots, change);

    let mut wanted: BTreeMap<u64, Vec<u32>> = BTreeMap::new();
    for (slot, version) in starts {
        let version = plan.version_after_move(slot, change.rollout.target()).unwrap_or(version);
        wanted.entry(version).or_default().push(slot);
    }
    // The capacity that an old replica has freed is meant for its own slot, so the versions that
    // empty slots need are placed first, above all for moves and repairs. Otherwise the target
    // version comes first.
    let mut wanted: Vec<_> = wanted.into_iter().collect();
    wanted.sort_by_cached_key(|(version, slots)| {
        let are_filled = slots.iter().all(|slot| plan.running(*slot).next().is_some());
        let target = change.rollout.target();
        let is_kept = slots.iter().any(|slot| plan.version_after_move(*slot, target).is_some());
        (are_filled, !is_kept, *version != target)
    });
    for (version, slots) in wanted {
        Places::new(plan, fleet, stops, change).place(version, &slots);
        plan.record_stops(stops, change);
    }

    if !stops.unplaced.is_empty() {
        change.pending.append(&mut stops.unplaced);
        change.pending.sort_unstable();
        change.pending.dedup();
    }
    let held = stops.take_waits(&mut change.rollout, now, &policy);
    change.waits = held.into_iter().map(|wait| plan.attribute_to_volumes(wait, fleet)).collect();
    change.waits.extend(plan.waits_for_destinations(fleet).chain(waits));
    change.waits.extend(plan.waits_for_nodes().chain(vacant));
    steps
}

/// Whether every slot runs the target, or has never run anything else.
fn has_one_version(service: &ServiceRecord) -> bool {
    match service.rollout.phase {
        Phase::Done | Phase::RolledBack => true,
        Phase::Rolling => service.rollout.former().is_none(),
        Phase::RollingBack | Phase::Held(_) => false,
    }
}

/// Return the declared update policy, with the order and the stop timeout that apply to the current
/// replicas.
fn update_policy(plan: &Plan<'_>) -> UpdatePolicy {
    let stopping = plan.service.replicas().filter(|(_, replica)| replica.stopping);
    let stop_within_ms = stopping.map(|(_, replica)| stop_within_ms(plan, replica)).max();
    let stop_within_ms = stop_within_ms.unwrap_or(plan.spec.update.stop_within_ms);
    UpdatePolicy { order: order(plan), stop_within_ms, ..plan.spec.update.clone() }
}

/// Return whether a slot's new replica starts before or after the old one stops.
///
/// A replica that only moves shares no port or device with its successor, which is on another node.
fn order(plan: &Plan<'_>) -> Order {
    let Plan { service, spec, .. } = *plan;
    if plan.is_exclusive {
        return Order::StopFirst;
    }
    let rollout = &service.rollout;
    let mut replicas = service.replicas().map(|(_, replica)| replica);
    let changes_no_version =
        plan.is_halted() || replicas.all(|replica| replica.version == rollout.target());
    let is_move = changes_no_version && service.replicas().any(|(_, replica)| plan.leaves(replica));
    if is_move { Order::StartFirst } else { spec.order().0 }
}
