//! Promises about stopping replicas, checked after each log entry.

use zlayer_core::rollout::Preparation;
use zlayer_scheduler::scheduling::Successor;

use super::network::check_client_can_follow;
use super::observations::{Gap, Observations};
use super::rest::could_serve;
use super::scene::Scene;
use crate::Ms;
use crate::exhaustive::breach::{Breach, Checked, require};
use crate::exhaustive::machine::Machine;
use crate::exhaustive::process::{Order, Phase, Process};
use crate::exhaustive::release::MACHINE_GIB;
use crate::exhaustive::shape::{HEALTHY_WITHIN_MS, Setting};

/// Check the stop of a healthy replica; return the gap that it leaves in its slot.
pub(crate) fn check_stop(
    scene: Scene<'_>,
    observations: &Observations,
    machine: &Machine,
    process: &Process,
) -> Checked<Option<Gap>> {
    let gap = classify_stop(scene, observations, machine, process);
    gap.and_then(|gap| check_client_can_follow(scene, machine, process, gap).map(|()| gap)).map_err(
        |breach| {
            let occasion = match () {
                () if !scene.wants_slot(process.slot) => "scaling down",
                () if machine.admission.is_drain() => "a drain",
                () if process.version > scene.declared.version => "a rollback",
                () if process.version < scene.declared.version => "an update",
                () => "the cluster",
            };
            Breach(format!("{occasion} {breach}"))
        },
    )
}

fn classify_stop(
    mut scene: Scene<'_>,
    observations: &Observations,
    machine: &Machine,
    process: &Process,
) -> Checked<Option<Gap>> {
    let shape = scene.shape;
    // During a pause or a hold, a replica that moves or is repaired keeps its version.
    let is_outgoing =
        machine.admission.is_drain() || scene.requests.has_rebalanced || process.is_stale;
    if scene.is_halted() && is_outgoing {
        scene.declared.release = process.release;
    }
    if scene.slot_serves(process.slot) {
        return Ok(None);
    }
    if machine.is_shutting_down() {
        return Ok(Some(Gap::Fault));
    }
    if scene.drain_accepts_gap(machine) {
        return Ok(Some(Gap::Move));
    }
    if !scene.wants_slot(process.slot) {
        let is_covered = shape.has(Setting::PerNode) || has_remaining_replica(scene);
        return require(is_covered, "stops a replica before a remaining slot serves")
            .map(|()| None);
    }
    require(!machine.is_out_of_contact(), "stops a replica whose worker is out of contact")?;
    let gap = reason_to_stop_first(scene, machine, process)
        .ok_or_else(|| Breach("stops a replica before its successor serves".to_owned()))?;

    // A slot that a fault or a drain keeps down must not block the update of the others forever.
    // A slot that a scale-down has removed counts only while its replica appears to serve.
    let counts =
        |slot| scene.wants_slot(slot) || scene.seemingly_serving().any(|other| other.slot == slot);
    let other_gaps = observations.slots.iter().filter(|&(&slot, observed)| {
        slot != process.slot
            && counts(slot)
            && matches!(observed.gap, Some(Gap::Update | Gap::Move))
            && could_serve(scene, slot, *observed)
            && scene.machine(observed.home).is_some_and(|home| !home.is_out_of_order())
    });
    require(
        (other_gaps.count() as u32) < shape.parallel(),
        "takes down more slots than update.parallel",
    )?;
    if gap == Gap::Update {
        let fits = scene.declared.release.memory_gib <= MACHINE_GIB;
        require(fits, "stops a replica for a version that fits nowhere")?;
    }
    if scene.seemingly_serving().next().is_none() {
        check_last_stop(scene, observations, machine, process, gap)?;
    }
    Ok(Some(gap))
}

fn has_remaining_replica(scene: Scene<'_>) -> bool {
    scene.seemingly_serving().any(|process| scene.wants_slot(process.slot))
}

/// Return the reason why a replica must stop before its successor starts, or `None` if it need not.
fn reason_to_stop_first(scene: Scene<'_>, machine: &Machine, process: &Process) -> Option<Gap> {
    let shape = scene.shape;
    let has_room_elsewhere = scene.has_room_elsewhere(machine);
    let is_outdated = process.version != scene.declared.version;
    let is_to_move = machine.admission.is_drain() || scene.requests.has_rebalanced && !is_outdated;
    if is_to_move && (shape.moves_stop_first() || shape.has(Setting::Quota)) && has_room_elsewhere {
        return Some(Gap::Move);
    }
    // Another slot may need the free machine more, and a machine that has had a fault may be
    // avoided.
    let can_start_elsewhere = has_room_elsewhere
        && scene.replicas() == 1
        && scene.machines.iter().all(|machine| !machine.has_failed);
    let lacks_room = !scene.has_room(machine) && !can_start_elsewhere;
    ((is_outdated || process.is_stale) && (shape.stops_first() || lacks_room))
        .then_some(Gap::Update)
}

/// Check a stop after which no replica serves.
fn check_last_stop(
    scene: Scene<'_>,
    observations: &Observations,
    machine: &Machine,
    process: &Process,
    gap: Gap,
) -> Checked {
    // As for a move, only the present number of replicas counts for a repair.
    let changes_version = gap == Gap::Update && process.version != scene.declared.version;
    let replicas_before = if changes_version { observations.replicas_before_change } else { 0 };
    let is_accepted = scene.replicas().max(replicas_before) <= scene.shape.parallel();
    require(is_accepted, "stops the last serving replica")?;
    let ready = Successor { version: scene.declared.version, state: Preparation::Ready };
    let is_prepared =
        process.release.build == scene.declared.release.build || process.successor == Some(ready);
    // Only the worker that runs a replica can prepare its successor.
    let moves = !machine.takes_new_slots() && scene.has_room_elsewhere(machine);
    require(is_prepared || moves, "stops the last replica before its successor is prepared")
}

/// Whether a healthy replica that was given up on a lost machine may stop when that machine
/// returns.
pub(crate) fn is_replaced(scene: Scene<'_>, machine: &Machine, process: &Process) -> bool {
    if scene.drain_accepts_gap(machine) {
        return true;
    }
    if !scene.wants_slot(process.slot) {
        return scene.shape.has(Setting::PerNode) || has_remaining_replica(scene);
    }
    let others = || {
        let replicas = scene.replicas_on_machines();
        replicas.filter(|(_, other)| other.slot == process.slot && other.order == Order::Run)
    };
    let is_given_away =
        others().any(|(host, other)| host.node != machine.node && other.fence > process.fence);
    // The slot loses nothing if it keeps another replica that is as likely to serve.
    let keeps_another = others().any(|(host, _)| host.is_out_of_contact());
    scene.seemingly_serving().any(|other| other.slot == process.slot)
        || is_given_away && (scene.shape.stops_first() || keeps_another)
}

/// Check that no dependant still has the address of a replica that stops beside its successor,
/// unless the dependant has had `update.healthy_within` to restart.
pub(crate) fn check_dependants_have_followed(
    scene: Scene<'_>,
    machine: &Machine,
    process: &Process,
    now: Ms,
) -> Checked {
    let mut dependants = scene.machines.iter().flat_map(|host| host.dependants.values());
    let successor = scene.serving().find(|other| other.slot == process.slot);
    let is_early = successor.is_some_and(|other| other.healthy_for_ms(now) < HEALTHY_WITHIN_MS);
    require(
        !(is_early && dependants.any(|dependant| dependant.reaches(machine, process))),
        "a replica stops before its dependant has the successor's address",
    )
}

/// Check the start of a dependant's replica: the service gets a new secret first. A dependant does
/// not wait for a service that is disturbed, or whose old replica waits for it in turn.
pub(crate) fn check_dependant_is_repaired_last(scene: Scene<'_>) -> Checked {
    let has_old_secret = scene.is_calm() && scene.serving().all(|process| process.is_stale);
    let is_handing_over = scene.serving().filter(|process| process.slot == 0).count() > 1;
    require(
        !has_old_secret || is_handing_over || scene.may_fail(),
        "a dependant gets a secret before what it needs",
    )
}

/// Check the stops that a worker is about to carry out.
pub(crate) fn check_returning_node_keeps_replicas(machine: &Machine) -> Checked {
    let is_kept = |process: &Process| {
        process.phase != Phase::Healthy || process.order == Order::Run || process.may_stop
    };
    require(
        machine.processes.iter().all(is_kept),
        "a returning node stops a replica that has not been replaced",
    )
}

/// Check that no slot of a singleton or of a service with a volume has two processes.
pub(crate) fn check_exclusive(scene: Scene<'_>) -> Checked {
    if !scene.shape.has(Setting::Singleton) && !scene.shape.has(Setting::Volume) {
        return Ok(());
    }
    let alive = || scene.replicas_on_machines().filter(|(_, process)| process.is_alive());
    let is_alone = |slot| alive().filter(|(_, other)| other.slot == slot).count() == 1;
    require(
        alive().all(|(_, process)| is_alone(process.slot)),
        "a singleton or a volume's replica runs twice",
    )
}
