//! What a client remembers of a service: where its slots have served, and why they are down.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::record::NodeId;

use super::scene::Scene;
use crate::exhaustive::machine::Machine;
use crate::exhaustive::process::Order;

/// Why a slot that has served is down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Gap {
    /// The cluster has stopped it for another version.
    Update,
    /// The cluster has stopped it for a drain or a rebalance.
    Move,
    /// Its volume is being exported or moved.
    Copy,
    /// Its replica or its machine has failed, or the machine has shut down.
    Fault,
}

/// A slot that has served.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ObservedSlot {
    /// The machine on which it serves, or to which it was last assigned.
    pub(crate) home: NodeId,
    /// The machine on which it served last.
    origin: NodeId,
    /// Why it is down. The gap stays open until the slot serves again or is no longer wanted, whatever else happens.
    pub(crate) gap: Option<Gap>,
    /// Room must be kept for it. That ends when a drain, a fault or the move of its volume sends it away.
    pub(crate) is_reserved: bool,
    /// Its machine has been out of order during the gap.
    pub(crate) has_lost_machine: bool,
}

impl ObservedSlot {
    fn new(home: NodeId, gap: Option<Gap>) -> Self {
        Self { home, origin: home, gap, is_reserved: true, has_lost_machine: false }
    }

    /// Whether its home takes it back. A cordon keeps only new slots away. A drain that waits for serving replicas takes back a slot
    /// that is down only because the cluster has stopped it.
    pub(super) fn is_admitted(self, scene: Scene<'_>, home: &Machine) -> bool {
        let is_interrupted =
            matches!(self.gap, Some(Gap::Update | Gap::Copy)) && !self.has_lost_machine;
        !home.admission.is_drain() || is_interrupted && !scene.drain_accepts_gap(home)
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Observations {
    /// The wanted slots that have served.
    pub(crate) slots: BTreeMap<u32, ObservedSlot>,
    /// The versions that have served.
    pub(crate) served_versions: BTreeSet<u64>,
    /// Number of replicas when the declared version changed; once no other version serves, the present number.
    pub(crate) replicas_before_change: u32,
}

impl Observations {
    /// Note that a slot is taken down on purpose.
    pub(crate) fn open_gap(&mut self, slot: u32, home: NodeId, gap: Gap) {
        self.slots
            .entry(slot)
            .and_modify(|observed| *observed = ObservedSlot::new(home, Some(gap)));
    }

    /// Take note of what runs now.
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
                let cannot_return = observed.has_lost_machine
                    || origin.admission.is_drain()
                    || with_volume.is_some();
                observed.is_reserved &= observed.is_admitted(scene, home);
                observed.is_reserved &= observed.home == observed.origin || !cannot_return;
            }
        }
        for machine in scene.machines {
            for process in machine.reachable().filter(|process| process.serves()) {
                self.served_versions.insert(process.version);
                // A replica that is about to stop for a copy closes no gap.
                if !(process.may_stop && scene.requests.is_copying) {
                    self.slots.insert(process.slot, ObservedSlot::new(machine.node, None));
                }
            }
        }
        self.slots.retain(|slot, _| scene.wants_slot(*slot));
        if scene.serving().all(|process| process.version == scene.declared.version) {
            self.replicas_before_change = scene.replicas();
        }
    }
}
