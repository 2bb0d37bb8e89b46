//! A snapshot of the cluster, as its operator and its clients see it.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;

use crate::exhaustive::machine::{Admission, Machine, Worker};
use crate::exhaustive::process::{Phase, Process};
use crate::exhaustive::release::{MACHINE_GIB, Program};
use crate::exhaustive::shape::{Setting, Shape};
use crate::exhaustive::status::Declared;
use crate::exhaustive::step::Rival;

/// The operator's requests, apart from the declaration, cordons and drains.
#[derive(Debug, Clone, Default, Hash)]
#[allow(clippy::struct_excessive_bools)] // They are independent of each other.
pub(crate) struct Requests {
    /// A scale-down was requested, and the cluster has not finished it and the current update.
    pub(crate) has_scaled_down: bool,
    /// A rebalance was requested, and nothing shows that the cluster has finished it.
    pub(crate) has_rebalanced: bool,
    /// A fault, a restriction or a rival has met the last requested change of version.
    pub(crate) is_disturbed: bool,
    pub(crate) has_lowered_quota: bool,
    /// A paused update has come to rest before its last slot, and no request has followed.
    pub(crate) is_paused_midway: bool,
    /// The last step was `resume`.
    pub(crate) has_just_resumed: bool,
    /// A service in a private network has been resumed, which accepts failed requests.
    pub(crate) has_overridden: bool,
    /// A volume is being exported or moved.
    pub(crate) is_copying: bool,
    /// The rivals that were submitted, and whether each is still wanted.
    pub(crate) rivals: BTreeMap<Rival, bool>,
}

impl Requests {
    pub(crate) fn is_wanted(&self, rival: Rival) -> bool {
        self.rivals.get(&rival) == Some(&true)
    }

    pub(crate) fn has_rivals(&self) -> bool {
        self.rivals.values().any(|is_wanted| *is_wanted)
    }
}

/// The desired state, and the processes that actually run.
#[derive(Clone, Copy)]
pub(crate) struct Scene<'a> {
    pub(crate) shape: Shape,
    pub(crate) machines: &'a [Machine],
    /// The newest build that has migrated the data.
    pub(crate) data_format: u64,
    pub(crate) declared: Declared,
    pub(crate) requests: &'a Requests,
}

impl<'a> Scene<'a> {
    /// Return every replica with its machine.
    pub(super) fn replicas_on_machines(self) -> impl Iterator<Item = (&'a Machine, &'a Process)> {
        let machines = self.machines.iter();
        machines.flat_map(|machine| machine.processes.iter().map(move |process| (machine, process)))
    }

    /// Return the replicas that clients can rely on.
    pub(super) fn serving(self) -> impl Iterator<Item = &'a Process> {
        self.machines.iter().flat_map(Machine::reachable).filter(|process| process.serves())
    }

    /// Return the serving replicas, and those whose crash loop is not evident yet.
    pub(super) fn seemingly_serving(self) -> impl Iterator<Item = &'a Process> {
        self.machines.iter().flat_map(Machine::reachable).filter(|process| process.seems_to_serve())
    }

    pub(super) fn slot_serves(self, slot: u32) -> bool {
        self.serving().any(|process| process.slot == slot)
    }

    /// Return the number of replicas that the operator asks for.
    pub(crate) fn replicas(self) -> u32 {
        if self.shape.has(Setting::PerNode) {
            self.machines.iter().filter(|machine| !machine.admission.is_drain()).count() as u32
        } else {
            self.declared.replicas
        }
    }

    /// Whether the operator wants a replica in this slot. The slots of a `per_node` service are the
    /// ids of its nodes.
    pub(super) fn wants_slot(self, slot: u32) -> bool {
        if self.shape.has(Setting::PerNode) {
            self.machine(slot.into()).is_some_and(|machine| !machine.admission.is_drain())
        } else {
            slot < self.declared.replicas
        }
    }

    pub(super) fn machine(self, node: NodeId) -> Option<&'a Machine> {
        self.machines.iter().find(|machine| machine.node == node)
    }

    /// Whether the declared version can no longer run, because a later one has migrated the data.
    pub(crate) fn is_version_obsolete(self) -> bool {
        self.declared.release.build < self.data_format
    }

    /// Whether the declared version can't run, and only an operator replaces it.
    pub(crate) fn holds_bad_version(self) -> bool {
        self.shape.has(Setting::Held) && self.is_version_bad()
    }

    fn is_version_bad(self) -> bool {
        let release = self.declared.release;
        matches!(
            release.program,
            Program::Crashing | Program::Flaky | Program::Slow | Program::Unfetchable
        ) || release.memory_gib > MACHINE_GIB
    }

    /// Whether the last requested change of version has a reason to fail. An election is none.
    pub(crate) fn may_fail(self) -> bool {
        self.requests.is_disturbed
            || self.is_version_bad()
            || self.is_version_obsolete()
            || self.replicas() > self.shape.capacity()
            || self.requests.has_scaled_down && (self.shape.stops_first() || self.shape.is_tight())
    }

    /// Whether there is no fault, restriction, rival or copy, and every replica is healthy.
    pub(crate) fn is_calm(self) -> bool {
        !(self.is_restricted() || self.requests.has_rivals() || self.requests.is_copying)
            && self.machines.iter().all(|machine| machine.worker == Worker::Up)
            && !self.machines.iter().any(Machine::has_fault)
            && self.replicas_on_machines().all(|(_, process)| process.phase == Phase::Healthy)
    }

    /// Whether every replica is wanted, and has the declared version.
    pub(crate) fn is_as_declared(self) -> bool {
        self.replicas_on_machines().all(|(_, process)| {
            self.wants_slot(process.slot) && process.version == self.declared.version
        })
    }

    /// Whether a wanted slot serves with another version than the declared one.
    pub(crate) fn has_slot_to_update(self) -> bool {
        self.serving().any(|old| self.wants_slot(old.slot) && old.version != self.declared.version)
    }

    /// Whether slots may keep their versions until an operator acts.
    pub(super) fn is_halted(self) -> bool {
        self.holds_bad_version() || self.declared.is_paused
    }

    /// Whether a slot's volume has been copied to another machine than `node`.
    pub(super) fn has_moved_volume(self, slot: u32, node: NodeId) -> bool {
        self.machines.iter().any(|other| other.node != node && other.disk.contains_key(&slot))
    }

    /// Whether a cordon, a drain, a label or a lowered quota restricts placement.
    pub(crate) fn is_restricted(self) -> bool {
        self.requests.has_lowered_quota || !self.machines.iter().all(Machine::takes_new_slots)
    }

    /// Whether a machine has room for one more replica of the declared version.
    pub(super) fn has_room(self, machine: &Machine) -> bool {
        machine.used_gib() + self.declared.release.memory_gib <= MACHINE_GIB
            && !(self.shape.is_one_per_machine() && machine.assigned().next().is_some())
    }

    /// Whether a slot on `home` could start on another machine now, as far as the leader can know.
    pub(super) fn has_room_elsewhere(self, home: &Machine) -> bool {
        !self.shape.is_node_bound()
            && !self.requests.has_lowered_quota
            && self.machines.iter().any(|other| {
                other.node != home.node
                    && other.takes_new_slots()
                    && (other.is_working() || other.worker == Worker::Stalling)
                    && self.has_room(other)
            })
    }

    /// Whether this machine has a plain drain that stops its replicas even if they can run nowhere
    /// else.
    pub(crate) fn drain_accepts_gap(self, machine: &Machine) -> bool {
        let is_single = self.shape.moves_stop_first() && self.replicas() == 1;
        machine.admission == Admission::Drained
            && !self.shape.has(Setting::Volume)
            && (is_single || self.shape.has(Setting::Pinned))
    }
}
