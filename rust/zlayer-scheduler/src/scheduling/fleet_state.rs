//! The leader's view of the fleet: nodes, their replicas, and their workers' reports.

mod absent;
mod networks;
mod reports;
mod serving;
mod stalled;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zlayer_core::events::record::{EventKind, EventRecord};
use zlayer_core::job::HISTORY_LEVEL;
use zlayer_core::record::node_names::NodeNames;
use zlayer_core::record::{Liveness, NodeId, NodeRecord};
use zlayer_core::resources::ServiceId;
use zlayer_core::rollout::{Cause, Stage};
use zlayer_core::service::{Hold, KEPT_PATHS_LEVEL, ReplicaRecord, ServiceRecord};
use zlayer_core::state::State;
use zlayer_core::time::{MonoMs, UnixMs};

use crate::placement::{Fleet, Node};
use crate::reconcile::{Loss, Observed, Unconfirmed, View};

use super::disks::Disks;
use super::endpoints::Reachability;
use super::incidents::Incidents;
use super::report::{ReplicaStatus, WrittenFiles};
use super::stalls::{Stalls, reconnect_spread_ms};
use super::steady_replicas::Steady;

/// Number of events read from the control state at a time.
const EVENTS_MAX: usize = 1_000;

/// Time that a leader waits for the report of a worker, beyond the reconnect spread, milliseconds.
const REPORT_WAIT_MS: u64 = 10_000;

/// Time that a requested change waits for a worker's first report, in milliseconds. By then a new
/// leader knows which servers are gone. This wait and the election together take less than a
/// second.
const REQUEST_REPORT_WAIT_MS: u64 = 500;

/// The fleet as the leader sees it.
#[derive(Debug, Clone, Default)]
pub struct FleetState {
    /// The nodes' capacity, and the grants of replicas.
    pub fleet: Fleet,
    /// The observed state of nodes and replicas.
    pub view: View,
    /// The latest reported status of each replica, by fence. A service's replica that was only
    /// reported as healthy has no entry.
    pub statuses: BTreeMap<u64, ReplicaStatus>,
    /// The healthy replicas that have no entry in `statuses`.
    steady: Steady,
    /// Workers that hold a lease but make no progress.
    stalls: Stalls,
    /// Stalls and guard crashes, both reported and recorded in the event log.
    incidents: Incidents,
    /// The address of each node, and whether requests may be sent there.
    pub reachability: Reachability,
    /// Node names, for messages.
    pub names: NodeNames,
    /// The volumes that workers have reported.
    pub disks: Disks,
    /// Whether a new address or secret restarts replicas in their own versions.
    pub has_repairs: bool,
    /// Whether every server can record the volumes of an image's `VOLUME`.
    pub(super) records_image_volumes: bool,
    /// The files that replicas have written into their own folders, by node.
    pub(super) written: BTreeMap<NodeId, Vec<WrittenFiles>>,
    /// The holds that stop a volume's users while the volume is copied, by service and slot, as of
    /// the last decision about the service.
    pub(super) holds: BTreeMap<String, BTreeMap<u32, ObservedHold>>,
    /// For each new shared volume, by key: the nodes on which it should preferably be created, and
    /// the time at which that preference ends.
    pub(super) preferred: BTreeMap<String, (BTreeSet<NodeId>, MonoMs)>,
    /// New shared volumes for which no node suits all users (services and jobs). Maps the volume's
    /// key to the users' names, as of the last decision about one of those users.
    pub(super) unplaced: BTreeMap<String, String>,
    /// The services and jobs as they were last committed, for naming the holders of resources.
    pub(super) records: BTreeMap<ServiceId, Arc<ServiceRecord>>,
    /// Revision of the assignments that each worker last reported as carried out.
    reported_revisions: BTreeMap<NodeId, u64>,
    /// Nodes whose workers have yet to report since this leader took over, or since the node was
    /// lost. Each has the time at which the wait began, and the highest fence (replica number) that
    /// existed at that time.
    awaited: BTreeMap<NodeId, (MonoMs, u64)>,
    /// Time over which the previous leader's workers spread their reconnects, in milliseconds.
    spread_ms: u64,
    /// The highest fence (replica number) when this leader took over. This leader does not know the
    /// history of replicas up to that fence.
    inherited_fence: u64,
    /// [`NodeRecord::fence_at_start`] of the nodes that have one.
    fences_at_start: BTreeMap<NodeId, u64>,
    /// Suspect nodes: they hold a lease, but their workers may be unable to get assignments or to
    /// report.
    suspect: BTreeSet<NodeId>,
    /// Nodes whose workers have not reported since the node became Suspect. The value is when the
    /// node last entered or left that state.
    stale: BTreeMap<NodeId, MonoMs>,
    /// Nodes of a restored cluster that have reported that they run only what is assigned.
    confirmed: BTreeSet<NodeId>,
    /// A worker that was shutting down has reported that it runs again, so its capacity is
    /// available. No event records this.
    pub(super) has_new_capacity: bool,
    /// Revision of the newest event that was processed.
    last_event: u64,
    /// For each lost node, the `per_node` services that no longer expect to have a replica there.
    written_off: BTreeMap<NodeId, BTreeSet<ServiceId>>,
}

/// A hold, which stops a volume's users while the volume is copied, as the leader last observed it.
#[derive(Debug, Clone, Copy)]
pub(super) struct ObservedHold {
    pub(super) hold: Hold,
    pub(super) since: MonoMs,
    pub(super) has_ended: bool,
}

/// Services that need to be reconciled.
#[derive(Debug, Default)]
pub(super) struct Touched {
    /// Events were missed, so everything must be reloaded from the control state.
    pub(super) is_behind: bool,
    pub(super) all: bool,
    pub(super) names: BTreeSet<String>,
    /// A node has joined or has capacity again, so work that waits for capacity must be reconciled.
    pub(super) has_new_capacity: bool,
}

/// A replica that exited without being told to stop.
pub(super) struct Failed {
    pub(super) service: ServiceId,
    pub(super) slot: u32,
    pub(super) fence: u64,
    pub(super) node: NodeId,
}

impl FleetState {
    /// Reload everything from the control state, but keep what workers have reported.
    pub(super) fn load(&mut self, state: &State, now: MonoMs) {
        if self.last_event == 0 {
            self.awaited = state.nodes().map(|node| (node.id, (now, state.last_fence()))).collect();
            self.spread_ms = reconnect_spread_ms(state);
            self.inherited_fence = state.last_fence();
        }
        self.fleet = Fleet::default();
        self.load_incidents(state, self.last_event == 0);
        self.last_event = state.revision();
        self.view.first_service_since_restore = state.first_service_since_restore();
        self.disks.retain(|id| state.node(id).is_some());
        self.written.retain(|id, _| state.node(*id).is_some());
        self.view.unconfirmed.retain(|id, _| state.node(*id).is_some());
        for node in state.nodes() {
            self.refresh(state, node.id, now);
        }
        self.records =
            state.services_after("").map(|service| (service.id, Arc::clone(service))).collect();
        let is_assigned =
            |node, fence| state.assignments(node).and_then(|assignments| assignments.get(fence));
        let gone = self.steady.all().filter(|(node, fence)| is_assigned(*node, *fence).is_none());
        for (node, fence) in gone.collect::<Vec<_>>() {
            self.unmark_steady(node, fence);
        }
        // Skip the scan on a new leader: it has nothing to forget, and requests are waiting for
        // this load.
        let is_new = self.reported_revisions.is_empty() && self.view.replicas.is_empty();
        let mut fences = BTreeSet::new();
        if !is_new {
            for (_, replica) in state.services_after("").flat_map(|service| service.replicas()) {
                fences.insert(replica.fence);
                if !replica.stopping {
                    self.cancel_stop(replica.fence, now);
                }
            }
        }
        self.hold_all(state);
        self.view.replicas.retain(|fence, _| fences.contains(fence));
        self.view.ended.retain(|fence| fences.contains(fence));
        self.view.causes.retain(|fence, _| fences.contains(fence));
        self.view.exits.retain(|fence, _| fences.contains(fence));
        self.view.preparing.retain(|fence| fences.contains(fence));
        self.view.failing_probes.retain(|fence| fences.contains(fence));
        self.view.successors.retain(|fence, _| fences.contains(fence));
        self.view.outcomes.retain(|fence, _| fences.contains(fence));
        self.statuses.retain(|fence, _| fences.contains(fence));
        self.view.crashes.retain(|fence| fences.contains(fence));
    }

    /// Account for the grants of all replicas. This goes node by node, because a node's assignments
    /// are contiguous in memory and a service's replicas are not.
    fn hold_all(&mut self, state: &State) {
        let (ids, records): (Vec<ServiceId>, Vec<&Arc<ServiceRecord>>) =
            self.records.iter().unzip();
        self.fleet.hold_all(&ids, |node| {
            let items = state.assignments(node).into_iter().flat_map(|assigned| assigned.items());
            items.filter_map(|item| {
                let index = ids.binary_search(&item.service).ok()?;
                Some((index, &records[index].spec(item.version).ok()?.place, &item.grant))
            })
        });
    }

    /// Process the events since the last call, as far as they are retained. Return the affected
    /// services.
    pub(super) fn follow(&mut self, state: &State, now: MonoMs) -> Touched {
        let before = std::mem::replace(&mut self.view.volumes, state.volumes().clone());
        self.follow_disk_records(state);
        if !before.is_shared_with(state.volumes()) {
            self.disks.is_recorded = false;
            for node in self.view.not_ready.union(&self.suspect) {
                self.disks.forget_discarded(*node, &before, state.volumes());
            }
        }
        self.has_repairs = state.all_nodes_support(zlayer_core::service::REPAIRS_LEVEL);
        self.records_image_volumes = state.all_nodes_support(KEPT_PATHS_LEVEL);
        let has_new_capacity = std::mem::take(&mut self.has_new_capacity);
        let mut touched = Touched { has_new_capacity, ..Touched::default() };
        for node in self.reachability.expire_grace_periods(now) {
            touched.names.extend(services_on(state, node));
        }
        self.follow_stalls(state, now, &mut touched);
        let was_spread = self.reachability.is_spread();
        while self.last_event < state.revision() {
            let page = state.events_after(self.last_event, EVENTS_MAX);
            if self.last_event + 1 < page.first_kept {
                return Touched { is_behind: true, ..touched };
            }
            for event in &page.events {
                self.last_event = event.revision;
                self.incidents.follow(event);
                self.follow_event(state, event, now, &mut touched);
            }
        }
        // The warnings about replicas on loopback addresses depend on whether any node has a
        // non-loopback address, so reconcile everything when that changes.
        touched.all |= was_spread != self.reachability.is_spread();
        touched
    }

    fn follow_event(
        &mut self,
        state: &State,
        event: &EventRecord,
        now: MonoMs,
        touched: &mut Touched,
    ) {
        match event.kind {
            EventKind::ServiceChanged | EventKind::ReplicasChanged | EventKind::RolloutChanged => {
                touched.names.insert(event.service.clone());
            }
            // The node was removed with its replicas, so only the fleet still knows which services
            // had replicas there.
            _ if event.node_id != 0 && state.node(event.node_id).is_none() => {
                let ids = self.fleet.services_on(event.node_id).iter().copied().collect();
                touched.names.extend(names_of(state, ids));
                // Slots that waited for this node may go to another one now.
                touched.has_new_capacity |= self.is_member(event.node_id);
                self.refresh(state, event.node_id, now);
            }
            _ if event.node_id != 0 => {
                touched.has_new_capacity |= self.refresh(state, event.node_id, now);
                touched.names.extend(services_on(state, event.node_id));
            }
            _ => {}
        }
    }

    /// Update a node from the control state; return whether new replicas may be placed there.
    fn refresh(&mut self, state: &State, id: NodeId, now: MonoMs) -> bool {
        self.reachability.follow(id, state.node(id), now);
        self.names.set(id, state.node(id).map(|record| record.name.as_str()));
        self.disks.follow(id, state.node(id));
        self.view.neighbours.follow_node(id, state.node(id));
        match state.node(id).and_then(|record| record.fence_at_start) {
            Some(fence) => self.fences_at_start.insert(id, fence),
            None => self.fences_at_start.remove(&id),
        };
        let Some(record) = state.node(id) else {
            self.fleet.remove_node(id);
            for fence in self.steady.take(id) {
                self.view.replicas.remove(&fence);
            }
            self.view.lost.remove(&id);
            self.written_off.remove(&id);
            self.view.not_ready.remove(&id);
            self.view.draining.remove(&id);
            self.view.forced.remove(&id);
            self.view.keep_serving.remove(&id);
            self.view.shutting_down.remove(&id);
            self.view.rebooting.remove(&id);
            self.awaited.remove(&id);
            self.reported_revisions.remove(&id);
            self.suspect.remove(&id);
            self.stale.remove(&id);
            self.confirmed.remove(&id);
            self.view.unconfirmed.remove(&id);
            return false;
        };
        self.await_confirmation(record, now);
        if record.liveness == Liveness::Suspect {
            if self.suspect.insert(id) {
                self.stale.insert(id, now);
            }
        } else if self.suspect.remove(&id) {
            self.stale.entry(id).and_modify(|since| *since = now);
            self.restart_deadlines(state, id, now);
        }
        let drains = record.draining || self.view.shutting_down.contains(&id);
        self.fleet.set_node(&Node::from_record(record, drains));
        if drains {
            self.view.draining.insert(id);
        } else {
            self.view.draining.remove(&id);
        }
        if drains && !record.draining {
            self.view.rebooting.insert(id);
        } else {
            self.view.rebooting.remove(&id);
        }
        if record.drain.as_ref().is_some_and(|drain| drain.force) {
            self.view.forced.insert(id);
        } else {
            self.view.forced.remove(&id);
        }
        if record.drain.as_ref().is_some_and(|drain| drain.keep_serving) {
            self.view.keep_serving.insert(id);
        } else {
            self.view.keep_serving.remove(&id);
        }
        // A lost connection stops no replica. A node's replicas become uncertain only when its
        // lease ends.
        if matches!(record.liveness, Liveness::Unreachable | Liveness::Left) {
            self.view.not_ready.insert(id);
            if !self.view.lost.contains_key(&id) {
                self.mark_in_doubt(state, id, now);
            }
            let loss = Loss { since: now, epoch: record.epoch, earlier_ms: 0 };
            self.view.lost.entry(id).or_insert(loss).epoch = record.epoch;
        } else {
            self.view.not_ready.remove(&id);
            self.written_off.remove(&id);
            if self.view.lost.remove(&id).is_some() {
                self.restart_deadlines(state, id, now);
                // The worker may have reported before the log recorded its return.
                self.awaited.entry(id).and_modify(|(since, _)| *since = now);
            }
        }
        record.liveness == Liveness::Ready && !drains
    }

    /// Record whether a node may still run replicas from before a restore.
    fn await_confirmation(&mut self, node: &NodeRecord, now: MonoMs) {
        let may_run = node.inventory.is_some() && node.liveness != Liveness::Left;
        if self.view.first_service_since_restore > 0
            && may_run
            && !self.confirmed.contains(&node.id)
        {
            let unconfirmed = Unconfirmed { since: now, ttl_ms: node.ttl_ms };
            self.view.unconfirmed.entry(node.id).or_insert(unconfirmed);
        } else {
            self.view.unconfirmed.remove(&node.id);
        }
    }

    /// Mark the replicas of a lost node as unknown. They may be gone, until its worker reports
    /// again.
    fn mark_in_doubt(&mut self, state: &State, node: NodeId, now: MonoMs) {
        self.awaited.insert(node, (now, state.last_fence()));
        let steady = self.steady.take(node).into_iter();
        self.statuses.extend(steady.map(|fence| (fence, ReplicaStatus::healthy(fence))));
        for item in state.assignments(node).iter().flat_map(|assigned| assigned.items()) {
            if let Some(observed) = self.view.replicas.get_mut(&item.fence)
                && !matches!(observed.stage, Stage::Stopping { .. })
            {
                observed.stage = Stage::Starting;
            }
        }
    }

    /// Compute how long each node had been lost before this leader took over. `time` is the cluster
    /// time.
    pub(super) fn backdate_losses(&mut self, state: &State, now: MonoMs, time: UnixMs) {
        for (id, loss) in &mut self.view.lost {
            let lost_ms = state.node(*id).map_or(0, |node| time.0.saturating_sub(node.since_ms.0));
            loss.earlier_ms = lost_ms.saturating_sub(now.since(loss.since));
        }
    }

    /// Whether all workers of a service have reported on its replicas, or the wait for them has
    /// timed out.
    ///
    /// Without those reports, serving replicas would look as if they were starting, and the wrong
    /// replicas would be stopped.
    pub(super) fn has_all_reports(&self, service: &ServiceRecord, now: MonoMs) -> bool {
        // Decisions about jobs never depend on a missing report.
        service.job.is_some()
            || !service
                .replicas()
                .any(|(_, replica)| self.is_awaited(replica, now, REPORT_WAIT_MS + self.spread_ms))
    }

    /// Whether a report on a service is likely to come in a moment, so that a requested change
    /// should wait for it.
    pub(super) fn expects_report_soon(
        &self,
        state: &State,
        service: &ServiceRecord,
        now: MonoMs,
    ) -> bool {
        let is_ready = |id| state.node(id).is_some_and(|node| node.liveness == Liveness::Ready);
        service.job.is_none()
            && service.replicas().any(|(_, replica)| {
                self.is_awaited(replica, now, REQUEST_REPORT_WAIT_MS)
                    && is_ready(replica.grant.node)
            })
    }

    /// Whether the first report on a replica has been awaited for at most `within_ms`.
    fn is_awaited(&self, replica: &ReplicaRecord, now: MonoMs, within_ms: u64) -> bool {
        let node = replica.grant.node;
        let awaited = self.awaited.get(&node).filter(|_| !self.view.not_ready.contains(&node));
        awaited
            .is_some_and(|(since, fence)| replica.fence <= *fence && now.since(*since) <= within_ms)
    }

    /// Whether a node holds a lease of an earlier leader, and its worker has not reported to this
    /// one.
    fn is_unheard(&self, node: NodeId) -> bool {
        self.awaited.contains_key(&node)
            && !self.reported_revisions.contains_key(&node)
            && !self.view.not_ready.contains(&node)
    }

    /// Whether a node's worker has reported to this leader.
    pub(super) fn has_reported(&self, node: NodeId) -> bool {
        self.reported_revisions.contains_key(&node)
    }

    /// Whether a node has not been removed.
    pub(super) fn is_member(&self, node: NodeId) -> bool {
        self.fleet.availability(node).is_some()
    }

    /// Whether a node holds a lease, and its worker is out of contact.
    pub(crate) fn is_silent(&self, node: NodeId) -> bool {
        self.suspect.contains(&node) || self.is_unheard(node)
    }

    /// Restart the start and stop deadlines of a node's replicas, because its worker was out of
    /// contact until now.
    fn restart_deadlines(&mut self, state: &State, node: NodeId, now: MonoMs) {
        for item in state.assignments(node).iter().flat_map(|assigned| assigned.items()) {
            if let Some(observed) = self.view.replicas.get_mut(&item.fence) {
                restart_deadline(observed, now);
            }
        }
    }

    /// Prepare the view for a decision about a service. Replicas without a report count as
    /// starting.
    ///
    /// No deadline runs while a worker is out of contact. Its lease may outlast the deadlines, and
    /// a dead machine would then hold an update or roll it back.
    pub(super) fn prepare_view(&mut self, service: &ServiceRecord, now: MonoMs) {
        self.record_lost_nodes(service, now);
        self.view.in_doubt.clear();
        self.view.missed_starts.clear();
        for (_, replica) in service.replicas() {
            if self.is_replica_in_doubt(replica)
                || self.has_just_returned(replica, now)
                || self.is_probation_unobserved(service, replica)
            {
                self.view.in_doubt.insert(replica.fence);
            }
            let stage =
                if replica.stopping { Stage::Stopping { since: now } } else { Stage::Starting };
            let is_silent = self.is_silent(replica.grant.node);
            let is_missed = self.is_missed_start(replica);
            let observed = self.view.replicas.entry(replica.fence);
            let observed = observed.or_insert(Observed { placed: now, stage });
            let is_stalled = self.stalls.stalled.contains_key(&replica.grant.node);
            // If a stalled worker has not started a replica, blame the node, so that the replica is
            // tried elsewhere. The deadlines of that worker's other replicas are paused.
            if is_missed {
                self.view.missed_starts.insert(replica.fence);
                self.view.causes.insert(replica.fence, Cause::Node);
            }
            if is_silent || is_stalled && !is_missed {
                restart_deadline(observed, now);
            }
        }
    }

    /// Record that replicas were told to stop. A replica that had already ended counts as ended
    /// only once its worker has seen the stop, which may already be the case.
    pub(super) fn record_stop_requests(
        &mut self,
        state: &State,
        service: &ServiceRecord,
        fences: &[u64],
        now: MonoMs,
    ) {
        for (_, ReplicaRecord { fence, grant, .. }) in service.replicas_among(fences) {
            self.unmark_steady(grant.node, *fence);
            let assigned_revision =
                state.assignments(grant.node).map(|assigned| assigned.revision());
            let is_acknowledged =
                assigned_revision <= self.reported_revisions.get(&grant.node).copied();
            if !is_acknowledged {
                self.view.ended.remove(fence);
            }
            if let Some(observed) = self.view.replicas.get_mut(fence) {
                observed.stage = Stage::Stopping { since: now };
            }
        }
    }

    /// Forget replicas, and release their grants.
    pub(super) fn forget(&mut self, service: &ServiceRecord, fences: &[u64]) {
        for fence in fences {
            self.view.replicas.remove(fence);
            self.view.ended.remove(fence);
            self.view.causes.remove(fence);
            self.view.exits.remove(fence);
            self.view.preparing.remove(fence);
            self.view.failing_probes.remove(fence);
            self.view.successors.remove(fence);
            self.view.outcomes.remove(fence);
            self.statuses.remove(fence);
            self.view.crashes.forget(*fence);
        }
        for (_, replica) in service.replicas_among(fences) {
            self.steady.remove(replica.grant.node, replica.fence);
            if let Ok(spec) = service.spec(replica.version) {
                self.fleet.release(service.id, &spec.place, &replica.grant);
            }
        }
    }
}

/// Restart the deadline of a replica that is starting or stopping.
fn restart_deadline(observed: &mut Observed, now: MonoMs) {
    match &mut observed.stage {
        Stage::Starting => observed.placed = now,
        Stage::Stopping { since } => *since = now,
        Stage::Healthy { .. } | Stage::Unhealthy { .. } | Stage::Failed => {}
    }
}

fn is_below_history_level(node: &NodeRecord) -> bool {
    node.inventory.as_ref().is_some_and(|inventory| inventory.feature_level < Some(HISTORY_LEVEL))
}

/// Names of the services that have replicas on a node.
fn services_on(state: &State, node: NodeId) -> BTreeSet<String> {
    let Some(assigned) = state.assignments(node) else { return BTreeSet::new() };
    names_of(state, assigned.items().map(|item| item.service).collect())
}

fn names_of(state: &State, ids: BTreeSet<ServiceId>) -> BTreeSet<String> {
    let services = ids.into_iter().filter_map(|id| state.service_by_id(id));
    services.map(|service| service.name.clone()).collect()
}
