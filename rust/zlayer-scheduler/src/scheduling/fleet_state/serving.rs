//! Gathers the facts from which [`Standing::judge`] decides whether a replica serves.

use zlayer_core::rollout::{Stage, Standing};
use zlayer_core::service::{ReplicaRecord, ServiceRecord};
use zlayer_core::time::MonoMs;

use super::{FleetState, REPORT_WAIT_MS};

impl FleetState {
    /// Return a replica's standing as users see it. They see no trial: a serving replica is proven.
    pub fn standing(&self, replica: &ReplicaRecord, now: MonoMs) -> Standing {
        let is_lost = self.view.not_ready.contains(&replica.grant.node);
        Standing::judge(
            self.view.stage_of(replica, now),
            is_lost || self.is_replica_in_doubt(replica),
            self.view.crashes.is_looping(replica.fence, now),
            0,
            now,
        )
    }

    /// Whether this leader or the worker's process has seen the replica's whole life, and so would
    /// know of an earlier start. After a reboot, a worker reports an old replica like a new one.
    pub(crate) fn knows_history_of(&self, replica: &ReplicaRecord) -> bool {
        replica.fence > self.inherited_fence
            || self
                .fences_at_start
                .get(&replica.grant.node)
                .is_some_and(|fence| replica.fence > *fence)
    }

    /// Whether the last report on a replica may be out of date. A worker's silence during an
    /// announced restart does not count, because its replicas keep running.
    pub(super) fn is_replica_in_doubt(&self, replica: &ReplicaRecord) -> bool {
        let node = replica.grant.node;
        self.awaited.get(&node).is_some_and(|(_, fence)| replica.fence <= *fence)
            || self.is_silent(node) && !self.reachability.has_announced_restart(node)
            || self.stalled().contains_key(&node) && !self.is_missed_start(replica)
    }

    /// Whether a stalled worker has not started this replica.
    pub(super) fn is_missed_start(&self, replica: &ReplicaRecord) -> bool {
        let fence = &replica.fence;
        self.stalled().contains_key(&replica.grant.node)
            && !replica.stopping
            && self
                .view
                .replicas
                .get(fence)
                .is_none_or(|observed| observed.stage == Stage::Starting)
            && (!self.statuses.contains_key(fence) || self.view.causes.contains_key(fence))
    }

    /// Whether contact with the worker was lost before a new version's replica had been healthy for
    /// `update.healthy_for`. Only the worker's next report shows whether the replica stayed
    /// healthy, even after an announced restart.
    pub(super) fn is_probation_unobserved(
        &self,
        service: &ServiceRecord,
        replica: &ReplicaRecord,
    ) -> bool {
        let Some(away_since) = self.stale.get(&replica.grant.node) else { return false };
        let rollout = &service.rollout;
        let is_on_trial = self.suspect.contains(&replica.grant.node)
            && rollout.is_updating()
            && rollout.from.is_some()
            && replica.version == rollout.target();
        match (
            self.view.replicas.get(&replica.fence).map(|observed| observed.stage),
            service.spec(replica.version),
        ) {
            (Some(Stage::Healthy { since }), Ok(spec)) => {
                is_on_trial && since.plus(spec.update.healthy_for_ms) > *away_since
            }
            _ => false,
        }
    }

    /// Whether a replica's worker has reconnected, and has not reported since. Stops wait for that
    /// report, because they can't be undone. The wait has a time limit, because the report may
    /// already have arrived before the log entry that made the node Suspect was applied.
    pub(super) fn has_just_returned(&self, replica: &ReplicaRecord, now: MonoMs) -> bool {
        let node = &replica.grant.node;
        !self.suspect.contains(node)
            && self.stale.get(node).is_some_and(|since| now.since(*since) <= REPORT_WAIT_MS)
    }
}
