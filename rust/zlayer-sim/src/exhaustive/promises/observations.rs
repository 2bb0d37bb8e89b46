//! What a client remembers of a service: where its slots have served, and why they are down.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::record::NodeId;

use super::harm::Twins;
use super::scene::Scene;
use crate::exhaustive::machine::{Admission, Machine};
use crate::exhaustive::process::{Order, Process};

/// Why a slot that has served is down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Gap {
    /// The cluster has stopped the replica to run another version.
    Update,
    /// The cluster has stopped the replica for a drain or a rebalance.
    Move,
    /// The slot's volume is being exported or moved.
    Copy,
    /// The replica or its machine has failed, or the machine has shut down.
    Fault,
}

/// A slot that has served at least once.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ObservedSlot {
    /// The machine on which the slot serves, or to which it was last assigned.
    pub(crate) home: NodeId,
    /// The machine on which the slot last served.
    pub(crate) origin: NodeId,
    /// Why the slot is down. The reason stays the same until the slot serves again or is no longer
    /// wanted, or a drain stops its crash-looping replica.
    pub(crate) gap: Option<Gap>,
    /// The slot's resources must stay reserved, until a drain or a fault sends the slot to another machine.
    pub(crate) is_reserved: bool,
    /// The slot's machine has had a fault while the slot was down.
    pub(crate) has_lost_machine: bool,
    /// The slot's replica kept exiting during a plain drain, and was stopped.
    pub(crate) is_evicted: bool,
}

impl ObservedSlot {
    fn new(home: NodeId, gap: Option<Gap>) -> Self {
        Self {
            home,
            origin: home,
            gap,
            is_reserved: true,
            has_lost_machine: false,
            is_evicted: false,
        }
    }

    /// Whether the slot may start again on `home`. Cordons, labels, quotas and drains keep only new
    /// slots away, unless the operator has asked for the downtime with a plain drain.
    pub(super) fn is_admitted(self, scene: Scene<'_>, home: &Machine) -> bool {
        !(scene.drain_accepts_gap(home) || self.is_evicted && home.admission == Admission::Drained)
    }

    /// Whether the slot's resources on `home` stay reserved, should a drain of that machine end.
    fn keeps_resources(self, scene: Scene<'_>, home: &Machine) -> bool {
        let is_interrupted =
            matches!(self.gap, Some(Gap::Update | Gap::Copy)) && !self.has_lost_machine;
        !home.admission.is_drain() || is_interrupted && !scene.drain_accepts_gap(home)
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Observations {
    /// The wanted slots that have served.
    pub(crate) slots: BTreeMap<u32, ObservedSlot>,
    pub(crate) twins: Twins,
    /// The versions that have served.
    pub(crate) served_versions: BTreeSet<u64>,
    /// Number of replicas when the declared version changed. Once no other version serves, the
    /// current number.
    pub(crate) replicas_before_change: u32,
    /// For each slot that has stopped first and has no successor yet: the machines that the client
    /// could not reach at the stop. A further step clears this, as it may leave no other place.
    pub(crate) cut_off_at_stop: BTreeMap<u32, Vec<NodeId>>,
}

impl Observations {
    /// Record that a slot is taken down on purpose.
    pub(crate) fn open_gap(&mut self, slot: u32, home: NodeId, gap: Gap) {
        self.slots
            .entry(slot)
            .and_modify(|observed| *observed = ObservedSlot::new(home, Some(gap)));
    }

    /// Record that the cluster has stopped a replica, for whatever reason.
    pub(crate) fn record_stop(&mut self, machine: &Machine, process: &Process) {
        let is_origin = |observed: &ObservedSlot| observed.origin == machine.node;
        if is_evicted(machine, process) {
            self.twins.0.remove(&process.slot);
        } else if process.has_served && self.slots.get(&process.slot).is_some_and(is_origin) {
            self.twins.record_stop(machine, process);
        }
    }

    /// Record the stop of a replica that is not healthy. `accepts_gap` is
    /// [`Scene::drain_accepts_gap`].
    pub(crate) fn record_stop_of_faulty(
        &mut self,
        machine: &Machine,
        process: &Process,
        accepts_gap: bool,
    ) {
        let Some(observed) = self.slots.get_mut(&process.slot) else { return };
        let is_evicted = is_evicted(machine, process);
        if is_evicted || accepts_gap {
            *observed =
                ObservedSlot { is_evicted, ..ObservedSlot::new(machine.node, Some(Gap::Move)) };
        }
    }

    /// Record what runs now.
    pub(crate) fn update(&mut self, scene: Scene<'_>) {
        for (slot, observed) in &mut self.slots {
            observed.gap = observed.gap.or(Some(Gap::Fault));
            let assigned = scene
                .replicas_on_machines()
                .filter(|(_, process)| process.slot == *slot && process.order == Order::Run);
            let newest = assigned.max_by_key(|(_, process)| process.fence);
            let with_volume = scene.machines.iter().find(|machine| machine.disk.contains_key(slot));
            let home = with_volume.or(newest.map(|(machine, _)| machine));
            observed.home = home.map_or(observed.home, |machine| machine.node);
            if let (Some(home), Some(origin)) =
                (scene.machine(observed.home), scene.machine(observed.origin))
            {
                observed.has_lost_machine |= home.is_out_of_order() || origin.is_out_of_order();
                let cannot_return = observed.has_lost_machine || origin.admission.is_drain();
                observed.is_reserved &= observed.keeps_resources(scene, home);
                observed.is_reserved &= observed.home == observed.origin || !cannot_return;
            }
        }
        for machine in scene.machines {
            for process in machine.reachable().filter(|process| process.serves()) {
                self.served_versions.insert(process.version);
                // A replica that is about to stop for a volume copy does not close the gap.
                if !(process.may_stop && scene.requests.is_copying) {
                    self.slots.insert(process.slot, ObservedSlot::new(machine.node, None));
                }
            }
        }
        self.slots.retain(|slot, _| scene.wants_slot(*slot));
        self.twins.update(scene);
        if scene.serving().all(|process| process.version == scene.declared.version) {
            self.replicas_before_change = scene.replicas();
        }
    }
}

/// Whether the operator has asked for a replica's downtime with a plain drain, because the replica
/// keeps exiting.
fn is_evicted(machine: &Machine, process: &Process) -> bool {
    process.keeps_exiting() && machine.admission == Admission::Drained
}
