//! Adds the stops that [`Stops`] has allowed to a change, each with the cause that users see.

use zlayer_core::rollout::Rollout;
use zlayer_core::service::{Intent, ReplicaRecord, StopCause};

use crate::rollout::{StopReason, Stops};

use super::change::Change;
use super::slots::Plan;

impl Plan<'_> {
    /// Add the stops that were granted so far to `change`. This is the only way in which a
    /// service's replica is stopped.
    pub(super) fn record_stops(&self, stops: &Stops, change: &mut Change) {
        for (slot, replica) in self.service.replicas_among(stops.granted().keys()) {
            if !replica.stopping {
                let reason = stops.granted()[&replica.fence];
                let cause = self.stop_cause(slot, replica, reason, &change.rollout);
                change.add_stop(replica.fence, cause);
            }
        }
    }

    /// Translate the reason for a granted stop into the cause that users see.
    pub(super) fn stop_cause(
        &self,
        slot: u32,
        replica: &ReplicaRecord,
        reason: StopReason,
        rollout: &Rollout,
    ) -> StopCause {
        let node = replica.grant.node;
        match (self.service.intent, reason) {
            (Intent::Remove, _) => StopCause::Removed,
            (Intent::Stop, _) => StopCause::ServiceStopped,
            (_, StopReason::Failed) if self.view.shutting_down.contains(&node) => {
                StopCause::WorkerShutdown
            }
            (_, StopReason::Failed) if self.view.missed_starts.contains(&replica.fence) => {
                StopCause::Replaced
            }
            (_, StopReason::Failed) => StopCause::Failed,
            (_, StopReason::NodeUnsuited) => StopCause::NodeUnsuited,
            _ if self.view.forced.contains(&node) => StopCause::ForcedDrain,
            _ if self.is_surplus(slot) => StopCause::ScaleDown,
            _ if self.loses_volume(slot, replica.version, node) => StopCause::VolumeCopy,
            (_, StopReason::AfterOtherWork) => StopCause::Drain,
            _ if reason != StopReason::Ordered && !self.leaves(replica) => {
                self.replacement_cause(replica, rollout)
            }
            _ if self.view.shutting_down.contains(&node) => StopCause::WorkerShutdown,
            _ if self.view.draining.contains(&node) => StopCause::Drain,
            _ => StopCause::Rebalance,
        }
    }

    /// Return the stop cause that describes how a replica's successor differs from it.
    fn replacement_cause(&self, replica: &ReplicaRecord, rollout: &Rollout) -> StopCause {
        let version = replica.version;
        let versions = &self.service.versions;
        let target = rollout.target();
        let stale = self.service.stale.get(&replica.fence).filter(|_| self.keeps_version(version));
        match versions.get(&version).zip(versions.get(&target)) {
            Some((own, _)) if stale.is_some_and(|stale| stale.secrets != own.secrets) => {
                StopCause::Secret
            }
            _ if stale.is_some() => StopCause::Restart,
            _ if version == target => StopCause::Replaced,
            _ if rollout.goes_back || target < version => StopCause::Rollback,
            Some((old, new)) if old.spec == new.spec => {
                // A version has no values for its secrets until its first log entry is applied.
                let has_new_secret = !new.secrets.is_empty() && new.secrets != old.secrets;
                if has_new_secret { StopCause::Secret } else { StopCause::Restart }
            }
            _ => StopCause::Update,
        }
    }
}
