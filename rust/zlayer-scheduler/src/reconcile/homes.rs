//! Remembers the nodes that slots have left, so that a slot without another place can return to its
//! node even after a cordon.
//!
//! A service's record has only the last former replica of each slot. If a slot's replicas were on two
//! nodes, the leader keeps the other node in the rollout's memory, as the slot's *home*.

use zlayer_core::record::NodeId;
use zlayer_core::service::{ReplicaRecord, StopCause};

use crate::placement::{Availability, Fleet};

use super::change::Change;
use super::slots::Plan;

impl Plan<'_> {
    /// Update the slots' homes after the rest of `change` has been decided.
    pub(super) fn remember_homes(&self, fleet: &Fleet, change: &mut Change) {
        let service = self.service;
        let Change { rollout, give_up, causes, .. } = change;
        let replicas_of =
            |slot: u32| service.slots.get(&slot).map_or(&[][..], |slot| &slot.replicas);
        if !self.changes_version() {
            rollout.retain_homes(|slot| {
                !self.is_surplus(slot) && replicas_of(slot).iter().all(|replica| replica.stopping)
            });
        }
        let from = service.rollout.from.filter(|_| service.rollout.is_updating());
        let is_cordoned = |node: NodeId| fleet.availability(node) == Some(Availability::Cordoned);
        let is_on_trial =
            |replica: &ReplicaRecord| from.is_some_and(|from| replica.version != from);
        for (slot, replica) in service.replicas_among(&*give_up) {
            let node = replica.grant.node;
            let cause = causes.get(&replica.fence).copied().or(replica.stop_cause);
            let has_failed = matches!(cause, Some(StopCause::Failed | StopCause::WorkerShutdown));
            let mut elsewhere = replicas_of(slot).iter().filter(|other| other.grant.node != node);
            if elsewhere.any(|other| {
                is_on_trial(other) && is_cordoned(node)
                    || other.stopping && has_failed && !is_on_trial(replica)
            }) {
                rollout.record_home(slot, node);
            }
        }
        // A new leader has only the record of the former replica.
        for former in self.interrupted().filter(|_| from.is_some()) {
            let replicas = replicas_of(former.slot);
            if !replicas.is_empty()
                && replicas.iter().all(is_on_trial)
                && (former.stop_cause == Some(StopCause::Failed) || is_cordoned(former.node))
            {
                rollout.record_home(former.slot, former.node);
            }
        }
    }
}
