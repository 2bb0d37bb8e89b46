//! Checks of a cluster that has settled (is *at rest*): no slot is left down, and no change is left
//! unfinished.

use super::observations::{Gap, Observations, ObservedSlot};
use super::rivals::check_rival_has_free_memory;
use super::scene::Scene;
use crate::exhaustive::breach::{Breach, Checked, require};
use crate::exhaustive::machine::{Machine, Worker};
use crate::exhaustive::process::Process;
use crate::exhaustive::release::MACHINE_GIB;
use crate::exhaustive::shape::Setting;
use crate::exhaustive::status::Status;

/// Check a cluster at rest. It may still have faults, cordons, drains and rivals.
pub(crate) fn check_rest(scene: Scene<'_>, observations: &Observations, status: Status) -> Checked {
    if scene.is_version_obsolete() {
        return Ok(());
    }
    observations.twins.check(scene)?;
    let mut slots = observations.slots.iter();
    if let Some(gap) = slots
        .find_map(|(slot, observed)| observed.gap.filter(|_| could_serve(scene, *slot, *observed)))
    {
        let reason = match gap {
            Gap::Update => "an update",
            Gap::Move => "a move",
            Gap::Copy => "a copy",
            Gap::Fault => "a fault or a shutdown",
        };
        return Err(Breach(format!("a slot that has a place stays down after {reason}")));
    }
    let is_broken_by_migration = |(_, process): (&Machine, &Process)| {
        process.release.build < scene.data_format && process.keeps_exiting()
    };
    let has_broken_slot = scene.replicas_on_machines().any(is_broken_by_migration);
    let has_fault =
        scene.machines.iter().any(Machine::has_fault) || scene.is_halted() && has_broken_slot;
    if has_fault || needs_outage(scene) {
        return Ok(());
    }
    // A change that had a reason to fail may wait for one `resume`, if the operator is told.
    let awaits_operator = scene.may_fail() && status.is_alarm && !scene.requests.has_just_resumed;
    let is_held = scene.is_halted() || awaits_operator;
    for machine in scene.machines.iter().filter(|machine| machine.admission.is_drain()) {
        let may_stay = !scene.has_room_elsewhere(machine) && !scene.shape.has(Setting::PerNode);
        // A slot that a scale-down has removed stands in until the held update has ended.
        let stands_in = |process: &Process| is_held && !scene.wants_slot(process.slot);
        let has_ended = machine.processes.iter().all(stands_in);
        // A drain must not stop the last serving replica.
        let is_last = is_held && has_broken_slot && scene.serving().count() == 1;
        require(may_stay || has_ended || is_last, "a drain never ends, though it could")?;
    }
    if !scene.is_restricted() && !scene.requests.has_rivals() {
        check_nothing_is_stale(scene)?;
    }
    if scene.is_restricted() || is_held {
        return Ok(());
    }
    if scene.requests.has_rivals() {
        return check_rival_has_free_memory(scene, status);
    }
    check_recovery(scene, status)
}

/// Check that every replica has the present secret, and every dependant the present address.
fn check_nothing_is_stale(scene: Scene<'_>) -> Checked {
    let is_stale = scene.replicas_on_machines().any(|(_, process)| process.is_stale);
    require(!is_stale, "a replica keeps an old secret")?;
    let needed = scene.replicas_on_machines().find(|(_, other)| other.slot == 0 && other.serves());
    let needed = needed.filter(|_| !scene.shape.has(Setting::ThroughJob));
    for dependant in scene.machines.iter().flat_map(|machine| machine.dependants.values()) {
        require(!dependant.is_stale, "a dependant keeps an old secret")?;
        let has_address = needed.is_none_or(|(host, process)| dependant.reaches(host, process));
        require(has_address, "a dependant keeps an old address")?;
    }
    Ok(())
}

/// Whether a slot that is down could serve, given the current faults, cordons and drains.
pub(super) fn could_serve(scene: Scene<'_>, slot: u32, observed: ObservedSlot) -> bool {
    let shape = scene.shape;
    let waits_for_lost_machine =
        shape.is_node_bound() || shape.has(Setting::Singleton) && !shape.has(Setting::Fenced);
    let mut replicas = scene.replicas_on_machines().filter(|(_, process)| process.slot == slot);
    let is_kept_down = replicas.any(|(machine, process)| {
        process.has_fault()
            || process.release.build < scene.data_format
            || machine.is_out_of_order()
                && (machine.worker != Worker::Lost || waits_for_lost_machine)
    });
    let Some(home) = scene.machine(observed.home).filter(|_| !is_kept_down) else { return false };
    // Until the update reaches it, an empty slot gets the previous version, which may need more
    // memory.
    let sizes = scene.replicas_on_machines().map(|(_, process)| process.release.memory_gib);
    let mut with_largest = scene;
    with_largest.declared.release.memory_gib =
        sizes.fold(scene.declared.release.memory_gib, u64::max);
    // Do no harm: had the cluster not moved the slot, it would still serve on its origin.
    let origin = scene.machine(observed.origin).filter(|_| observed.gap == Some(Gap::Move));
    origin.into_iter().chain([home]).any(|machine| can_return(scene, slot, observed, machine))
        || with_largest.has_room_elsewhere(home)
            && !scene.machines.iter().any(|machine| machine.is_broken)
}

/// Whether a slot can start again on its own machine. While its resources are reserved there, the
/// memory used by rivals counts as free.
fn can_return(scene: Scene<'_>, slot: u32, observed: ObservedSlot, home: &Machine) -> bool {
    let others = || home.assigned().filter(|process| process.slot != slot);
    let rivals_gib = if observed.is_reserved { 0 } else { home.used_gib() - home.service_gib() };
    let others_gib: u64 = others().map(|process| process.release.memory_gib).sum();
    let is_full = rivals_gib + others_gib + scene.declared.release.memory_gib > MACHINE_GIB
        || scene.shape.is_one_per_machine() && others().next().is_some();
    // After a fault or a drain, clients do not care which slot of the service gets the free memory.
    let has_displaced_slot = others().next().is_some()
        && scene.machines.iter().any(|other| {
            other.node != home.node && (other.is_out_of_order() || other.admission.is_drain())
        });
    let is_promised_room =
        observed.is_reserved && observed.gap == Some(Gap::Update) && !has_displaced_slot;
    !home.is_out_of_order()
        && !home.is_broken
        && observed.is_admitted(scene, home)
        && (is_promised_room || !is_full)
}

/// Whether an update could continue only by stopping the last serving replica of a service that was
/// declared with several.
pub(crate) fn needs_outage(scene: Scene<'_>) -> bool {
    let shape = scene.shape;
    let is_outdated = scene
        .serving()
        .any(|process| process.version != scene.declared.version || process.is_stale);
    is_outdated
        && (shape.stops_first() || shape.is_tight())
        && scene.serving().count() == 1
        && (scene.requests.has_scaled_down || scene.replicas() > shape.capacity())
}

/// Check that the service has recovered fully, once no fault, cordon, drain or rival remains.
fn check_recovery(scene: Scene<'_>, status: Status) -> Checked {
    let wanted = scene.replicas().min(scene.shape.capacity()) as usize;
    let mut serving: Vec<u32> = scene.serving().map(|process| process.slot).collect();
    serving.retain(|slot| scene.wants_slot(*slot));
    serving.sort_unstable();
    serving.dedup();
    require(serving.len() == wanted, "a slot stays down after all faults have ended")?;
    require(
        scene.serving().all(|process| process.version == scene.declared.version),
        "a replica stays on another version",
    )?;
    require(scene.replicas_on_machines().count() == wanted, "a replica is left over")?;
    let lacks_room = wanted < scene.replicas() as usize;
    require(status.is_done || lacks_room, "`--wait` never returns")?;
    require(!status.is_alarm || lacks_room, "the status raises a false alarm")
}
