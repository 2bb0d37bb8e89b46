//! The next change of a service.

use std::collections::{BTreeMap, BTreeSet};

use crate::placement::Fleet;
use crate::rollout::{Action, Order, Phase, Step, UpdatePolicy};
use crate::service::ServiceRecord;
use crate::time::MonoMs;

use super::after_restore::wait_after_restore;
use super::change::Change;
use super::departures::stop_within_ms;
use super::mobility::note_mobility;
use super::observed::View;
use super::places::{Places, set_aside_vacant};
use super::planted_bug::PlanBug;
use super::slots::Plan;

/// Decide the next change of a service. It is asked again once the change is in the state, or was undone.
pub fn reconcile(service: &ServiceRecord, fleet: &mut Fleet, view: &View, now: MonoMs) -> Change {
    decide(service, fleet, view, now, true)
}

/// As [`reconcile`], while some workers have yet to report: only what is right whatever they report.
///
/// Surplus replicas stop, and empty slots are filled unless an update is under way. The rollout stays where it is.
pub fn reconcile_unheard(
    service: &ServiceRecord,
    fleet: &mut Fleet,
    view: &View,
    now: MonoMs,
) -> Change {
    let mut change = decide(service, fleet, view, now, false);
    change.rollout = service.rollout.clone();
    change
}

/// Whether every slot runs the target, or has never run anything else.
fn has_one_version(service: &ServiceRecord) -> bool {
    match service.rollout.phase {
        Phase::Done | Phase::RolledBack => true,
        Phase::Rolling => service.rollout.former().is_none(),
        Phase::RollingBack | Phase::Held(_) => false,
    }
}

fn decide(
    service: &ServiceRecord,
    fleet: &mut Fleet,
    view: &View,
    now: MonoMs,
    is_known: bool,
) -> Change {
    let mut change = Change::none(service);
    if service.waits_to_begin() {
        return change;
    }
    let Some(version) = service.versions.get(&service.rollout.target()) else { return change };
    let plan = Plan { service, spec: &version.spec, view, now };
    if let Some(wait) = wait_after_restore(&plan) {
        change.waits.push(wait);
        return change;
    }
    (change.give_up, change.lost) = plan.given_up();
    change.stop = service.surplus().map(|replica| replica.fence).collect();
    let gone: BTreeSet<u64> = change.give_up.iter().copied().collect();
    change.stop.retain(|fence| !gone.contains(fence));
    let surplus = change.stop.len();
    let mut slots = plan.slots(fleet, &gone, &mut change);
    if !is_known {
        change.stop.truncate(surplus);
        slots.retain(|slot| slot.replicas.is_empty() && has_one_version(service));
    }
    let vacant = set_aside_vacant(&plan, &mut slots, fleet, &mut change);
    note_mobility(&plan, &mut slots, fleet);
    let stopping = service.replicas().filter(|(_, replica)| replica.stopping);
    let stop_within_ms = stopping.map(|(_, replica)| stop_within_ms(&plan, replica)).max();
    let stop_within_ms = stop_within_ms.unwrap_or(plan.spec.update.stop_within_ms);
    let policy = UpdatePolicy { order: order(&plan), stop_within_ms, ..plan.spec.update.clone() };
    let Step { actions, waits, timed_out, culprit, spare } =
        change.rollout.step(now, &policy, &slots);
    (change.timed_out, change.culprit) = (timed_out, culprit);
    change.waits = waits.into_iter().map(|wait| plan.explained(wait, fleet)).collect();
    change.waits.extend(plan.waits_for_nodes().chain(vacant));
    let mut wanted: BTreeMap<u64, Vec<u32>> = BTreeMap::new();
    for action in actions {
        match action {
            Action::Start { slot, version } => wanted.entry(version).or_default().push(slot),
            Action::Stop { fence, .. } => change.stop.push(fence),
            Action::Kill { fence, .. } => change.kill.push(fence),
        }
    }
    // The target first: room that a predecessor has left is its successor's.
    let target = wanted.remove_entry(&change.rollout.target());
    let mut places = Places { plan: &plan, fleet, change: &mut change, spare };
    for (version, slots) in target.into_iter().chain(wanted) {
        places.find(version, &slots);
    }
    // What has ended by itself needs no stop. A singleton gets one: its worker may lose its memory, and start it again.
    let is_singleton = service.versions.values().any(|known| known.spec.singleton);
    let needs_none = |fence: &&u64| !is_singleton && view.ended.contains(fence);
    let (ended, stop) = change.stop.iter().partition(needs_none);
    change.stop = stop;
    change.give_up.extend::<Vec<u64>>(ended);
    change.split_starts();
    change
}

/// The order in which a slot's replicas follow each other.
///
/// A replica that only moves shares no port or device with its successor, which is on another node.
fn order(plan: &Plan<'_>) -> Order {
    let Plan { service, spec, view, .. } = *plan;
    if view.planted.is(PlanBug::PredecessorStoppedEarly) {
        return Order::StopFirst;
    }
    let rollout = &service.rollout;
    let mut replicas = service.replicas().map(|(_, replica)| replica);
    let changes_no_version = !rollout.is_active()
        || rollout.paused && rollout.is_updating()
        || replicas.all(|replica| replica.version == rollout.target());
    let is_move = changes_no_version && service.replicas().any(|(_, replica)| plan.leaves(replica));
    let is_singleton = service.versions.values().any(|known| known.spec.singleton);
    if is_move && !is_singleton && !spec.has_named_volumes() {
        spec.update.order
    } else {
        spec.order().0
    }
}
