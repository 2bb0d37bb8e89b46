//! Fingerprints of states, with which the search skips states that it has already visited.
//!
//! A fingerprint covers the machines, the service's versions and status, and the observations. It
//! leaves out machine names, fence numbers, the time left on timers, and the planner's in-memory
//! state. If states differ only in those, the search continues from the first of them. This can
//! hide a breach, but never reports a false one. Random histories (`seeded`) skip no states.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::discriminant;

use super::copy::SLOT;
use super::machine::Machine;
use super::process::Phase;
use super::release::Release;
use super::shape::{SERVICE, Setting};
use super::world::World;

impl World {
    /// Hash a machine and everything that refers to it, except its name.
    pub(super) fn machine_fingerprint(&self, machine: &Machine) -> u64 {
        let shape = self.shape;
        let hasher = &mut DefaultHasher::new();
        // The slots of a `per_node` service are the ids of its nodes.
        let slot_key = |slot: u32| if shape.has(Setting::PerNode) { 0 } else { slot };
        // Prepared successors and past failures matter only if a replica may have to stop before
        // its successor starts.
        let may_stop_first = shape.stops_first() || shape.is_tight();
        let is_copy_target = self.copy.map(|copy| copy.target == machine.node);
        (machine.worker, machine.admission, machine.has_reported, is_copy_target).hash(hasher);
        (machine.has_label, machine.is_broken, machine.breaks_dependants).hash(hasher);
        for dependant in machine.dependants.values() {
            ('d', dependant.is_stale, dependant.is_unhealthy).hash(hasher);
        }
        (machine.has_failed && may_stop_first).hash(hasher);
        for process in &machine.processes {
            ('p', slot_key(process.slot), process.version, process.phase, process.order)
                .hash(hasher);
            (process.may_stop, process.is_stale, process.is_damaged).hash(hasher);
            (process.phase == Phase::UpBriefly).then_some(process.watched_restarts).hash(hasher);
            let successor = process.successor.filter(|_| may_stop_first);
            successor.map(|successor| discriminant(&successor.state)).hash(hasher);
        }
        if shape.has(Setting::Networked) {
            let hub = &machine.hub;
            let replicas = self.machines.iter().flat_map(Machine::assigned);
            let unknown = replicas.filter(|process| !hub.knows(process.fence)).count();
            (hub.client.is_some(), hub.is_blocked, hub.is_off, unknown).hash(hasher);
            hub.map.targets.len().hash(hasher);
        }
        machine.rivals.values().for_each(|rival| ('r', rival).hash(hasher));
        for (slot, observed) in &self.observations.slots {
            if observed.home == machine.node {
                (
                    'h',
                    slot_key(*slot),
                    observed.gap,
                    observed.is_evicted,
                    observed.is_reserved,
                    observed.has_lost_machine,
                )
                    .hash(hasher);
            }
        }
        for (slot, twin) in &self.observations.twins.0 {
            if twin.node == machine.node {
                ('t', slot_key(*slot), twin.has_fault).hash(hasher);
            }
        }
        machine.disk.keys().for_each(|slot| ('v', slot).hash(hasher));
        hasher.finish()
    }

    /// Hash the whole state.
    pub(super) fn fingerprint(&self) -> u64 {
        let hasher = &mut DefaultHasher::new();
        let machines = self.machines.iter().map(|machine| self.machine_fingerprint(machine));
        machines.fold(0, u64::wrapping_add).hash(hasher);
        (self.declared, self.data_format, &self.requests).hash(hasher);
        (discriminant(&self.status.health), self.status.is_done).hash(hasher);
        (self.is_at_rest, self.is_leader_new).hash(hasher);
        (&self.observations.served_versions, self.observations.replicas_before_change).hash(hasher);
        for version in self.leader.service().iter().flat_map(|service| service.versions.values()) {
            Release::from_spec(&version.spec).hash(hasher);
        }
        let volumes = self.leader.state.volumes().of_slot(SERVICE, SLOT);
        volumes.map(|volumes| volumes.hold.is_some()).hash(hasher);
        hasher.finish()
    }
}
