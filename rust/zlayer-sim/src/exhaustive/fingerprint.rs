//! Which states count as equal.
//!
//! A fingerprint covers the service's record, the machines, and what the leader has heard, avoids and waits for. It leaves out the
//! names of machines, the numbers of fences, the time left on timers, and the rest of the leader's memory. Of the states that differ
//! only in those, the search continues from the first. That can hide a breach, but never invents one.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::discriminant;

use zlayer_scheduler::scheduling::Planner;

use super::copy::VolumeCopy;
use super::machine::Machine;
use super::shape::{Quality, SERVICE, Setting};
use super::stops::Facts;

/// Hash a machine with all that refers to it, but without its name.
pub(super) fn of_machine(
    facts: Facts<'_>,
    planner: &Planner,
    copy: Option<VolumeCopy>,
    machine: &Machine,
) -> u64 {
    let Facts { shape, service, .. } = facts;
    let hasher = &mut DefaultHasher::new();
    // The slots of a `per_node` service are the ids of its nodes.
    let number = |slot: u32| if shape.has(Setting::PerNode) { 0 } else { slot };
    let has_failed =
        planner.memory(SERVICE).is_some_and(|own| own.failures.has_failed(machine.node));
    let is_target = copy.map(|copy| copy.target == machine.node);
    (machine.link, machine.admission, machine.reported.is_some(), has_failed, is_target)
        .hash(hasher);
    for process in &machine.processes {
        let successor = process.successor.filter(|_| shape.stops_first() || shape.is_tight());
        ('p', number(process.slot), process.version, process.life).hash(hasher);
        (process.is_wanted, process.may_stop).hash(hasher);
        successor.map(|next| discriminant(&next.state)).hash(hasher);
    }
    for (slot, replica) in service.replicas().filter(|(_, own)| own.grant.node == machine.node) {
        ('r', number(slot), replica.version, replica.stopping, replica.leaving).hash(hasher);
        let seen = planner.fleet().view.replicas.get(&replica.fence);
        seen.map(|seen| discriminant(&seen.stage)).hash(hasher);
    }
    for slot in 0..service.wanted {
        (service.last_node(slot) == Some(machine.node)).hash(hasher);
    }
    machine.disk.keys().for_each(|slot| ('v', slot).hash(hasher));
    hasher.finish()
}

/// Hash the cluster, and whatever else tells two states apart.
pub(super) fn of_cluster(
    facts: Facts<'_>,
    planner: &Planner,
    copy: Option<VolumeCopy>,
    further: impl Hash,
) -> u64 {
    let hasher = &mut DefaultHasher::new();
    let (service, rollout) = (facts.service, &facts.service.rollout);
    let machines = facts.machines.iter().map(|machine| of_machine(facts, planner, copy, machine));
    (machines.fold(0, u64::wrapping_add), service.wanted, further).hash(hasher);
    (rollout.from, rollout.to, rollout.phase, rollout.goes_back, rollout.failures).hash(hasher);
    for version in service.versions.values() {
        let artifact = version.spec.artifact.as_ref().map(|artifact| &artifact.sha256);
        (Quality::of(&version.spec), artifact).hash(hasher);
    }
    for wait in planner.memory(SERVICE).iter().flat_map(|memory| &memory.waits) {
        discriminant(&wait.what).hash(hasher);
    }
    hasher.finish()
}
