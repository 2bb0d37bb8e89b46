//! Finds the replicas that are replaced for a stale address or secret, and the repairs that fail.

use zlayer_core::rollout::{Cause, Stage};
use zlayer_core::service::{ReplicaRecord, StopCause};

use crate::rollout::{ReplicaView, SlotView};

use super::change::Change;
use super::slots::Plan;

impl Plan<'_> {
    /// Whether a replica is stale, and may be replaced now.
    pub(super) fn is_stale(&self, replica: &ReplicaRecord) -> bool {
        let Plan { service, spec, view, .. } = *self;
        let Some(inputs) = service.stale.get(&replica.fence) else { return false };
        // The addresses are chosen for the networks of the version in force.
        let suits_addresses = || {
            service.spec(replica.version).is_ok_and(|own| own.network == spec.network)
                || inputs.addresses == service.inputs(replica.version).addresses
        };
        view.order.needs.is_empty() && suits_addresses()
    }

    /// Whether a replica is stale, and its successor has the same version.
    pub(super) fn is_repaired(&self, replica: &ReplicaView) -> bool {
        replica.is_stale && self.keeps_version(replica.version)
    }

    /// Return the fences of the replicas that have failed in place of stale ones, and of the stale
    /// replicas whose workers have just failed to prepare their successors.
    pub(super) fn failed_repairs(&self, slots: &[SlotView], change: &Change) -> Vec<u64> {
        let has_failed = |view: &SlotView, replica: &ReplicaView| {
            let fence = &replica.fence;
            if self.service.stale.contains_key(fence) {
                return self.is_repaired(replica)
                    && change.rollout.memory.unprepared.contains(fence)
                    && !self.service.rollout.memory.unprepared.contains(fence);
            }
            let is_predecessor = |old: &ReplicaView| old.is_stale && old.version == replica.version;
            (view.repaired_version == Some(replica.version)
                || view.replicas.iter().any(is_predecessor))
                && replica.cause != Cause::Passing
                && !matches!(replica.stage, Stage::Stopping { .. })
                && (replica.fails_trial(&self.spec.update, self.now)
                    || change.causes.get(fence) == Some(&StopCause::Failed))
        };
        let failed = slots
            .iter()
            .flat_map(|view| view.replicas.iter().filter(move |replica| has_failed(view, replica)));
        failed.map(|replica| replica.fence).collect()
    }
}
