//! The promise "do no harm": a slot that would serve if the cluster had left its replica alone
//! serves once the cluster is at rest.
//!
//! When the cluster stops the replica with which a slot last served, the check keeps a [`Twin`] of
//! that replica, which goes on as if there had been no stop. Capacity, cordons, labels and quotas
//! excuse nothing, because the twin needs none of them.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;

use super::scene::Scene;
use crate::exhaustive::breach::{Checked, require};
use crate::exhaustive::machine::Machine;
use crate::exhaustive::process::{Phase, Process};
use crate::exhaustive::release::Release;

/// A stopped replica, as it would be if it still ran.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Twin {
    pub(crate) node: NodeId,
    fence: u64,
    release: Release,
    /// The replica had a fault of its own, which has not been healed.
    pub(crate) has_fault: bool,
}

/// The twin of each slot that has not served since its replica was stopped.
#[derive(Debug, Clone, Default)]
pub(crate) struct Twins(pub(crate) BTreeMap<u32, Twin>);

impl Twins {
    /// Record the stop of the replica with which a slot last served.
    pub(super) fn record_stop(&mut self, machine: &Machine, process: &Process) {
        if process.phase != Phase::Ended {
            let has_fault = process.is_damaged || process.phase == Phase::Unhealthy;
            let twin = Twin {
                node: machine.node,
                fence: process.fence,
                release: process.release,
                has_fault,
            };
            self.0.entry(process.slot).or_insert(twin);
        }
    }

    /// End the faults of the twins on a machine.
    pub(crate) fn heal(&mut self, node: NodeId) {
        self.0
            .values_mut()
            .filter(|twin| twin.node == node)
            .for_each(|twin| twin.has_fault = false);
    }

    /// Drop the twins of the slots that serve again, or whose downtime the operator has asked for.
    /// Also drop a twin whose place another slot of the service fills while a machine is lost: that
    /// slot came later, or leaves no room for the larger version that a rollback needs.
    pub(super) fn update(&mut self, scene: Scene<'_>) {
        self.0.retain(|slot, twin| {
            let is_requested = |machine: &Machine| {
                machine.is_shutting_down()
                    || scene.drain_accepts_gap(machine)
                    || scene.has_moved_volume(*slot, twin.node)
            };
            let is_displaced = scene.machines.iter().any(Machine::is_out_of_order)
                && scene.replicas_on_machines().any(|(machine, other)| {
                    let is_in_the_way = other.fence > twin.fence
                        || twin.release.memory_gib < scene.declared.release.memory_gib;
                    machine.node == twin.node
                        && other.slot != *slot
                        && is_in_the_way
                        && !scene.has_room(machine)
                });
            scene.wants_slot(*slot)
                && !is_displaced
                && !scene.slot_serves(*slot)
                && !scene.machine(twin.node).is_some_and(is_requested)
        });
    }

    /// Check that no twin would serve, in a cluster at rest.
    pub(super) fn check(&self, scene: Scene<'_>) -> Checked {
        let is_harmed = |(slot, twin): (&u32, &Twin)| {
            let would_serve = !twin.has_fault
                && twin.release.build >= scene.data_format
                && scene.machine(twin.node).is_some_and(|machine| !machine.is_out_of_order());
            // A fault that has hit the slot's new replica would otherwise have hit the twin. And the
            // cluster can't know that a migration has broken the version to which it returns.
            let is_hit = scene.replicas_on_machines().any(|(machine, process)| {
                process.slot == *slot
                    && (process.has_fault()
                        || machine.is_out_of_order()
                        || process.release.build < scene.data_format)
            });
            // The twin runs already, so it does not notice that its machine can no longer start the
            // program. The slot then depends on a machine that takes new slots.
            let has_place = scene.machines.iter().any(|machine| {
                let can_start = !machine.is_broken && !machine.is_out_of_order();
                can_start && (machine.node == twin.node || machine.takes_new_slots())
            });
            would_serve && !is_hit && has_place
        };
        require(!self.0.iter().any(is_harmed), "a slot is down that would serve if left alone")
    }
}
