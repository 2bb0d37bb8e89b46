//! Starts and stops the lanes of one run. A lane is a replica of a job that runs tasks one after
//! another.

use std::collections::BTreeMap;
use std::sync::Arc;

use zlayer_core::job::{GangMember, Halt, History, JobStep, NewLane, RunRecord};
use zlayer_core::record::NodeId;
use zlayer_core::resources::{Allocation, Demand, ServiceId};
use zlayer_core::service::{Intent, NewReplica, ReplicaRecord, ServiceRecord, StopCause};
use zlayer_core::time::{MonoMs, UnixMs};
use zlayer_core::usage::Holder;

use crate::placement::{Avoid, Fleet};
use crate::reconcile::change::Change;
use crate::reconcile::observed::View;
use crate::reconcile::planted_bug::PlanBug;
use crate::reconcile::reservations::QueuePosition;
use crate::sharing::Allowances;

/// What a decision about a job needs besides the job and the fleet.
#[derive(Clone, Copy)]
pub struct Surroundings<'a> {
    /// The observed state of nodes and replicas.
    pub view: &'a View,
    /// The leader's monotonic time.
    pub now: MonoMs,
    /// The cluster's time.
    pub time: UnixMs,
    /// Whether the servers have yet to agree on the time.
    pub is_time_unknown: bool,
    /// Whether the job's schedule must start no runs.
    pub is_suspended: bool,
    /// All services and jobs, as they were last committed.
    pub records: &'a BTreeMap<ServiceId, Arc<ServiceRecord>>,
    /// Returns the IP address of a node.
    pub address_of: &'a dyn Fn(NodeId) -> String,
    /// Returns the detail text that a worker last reported for the replica with the given fence.
    pub detail_of: &'a dyn Fn(u64) -> String,
}

/// The state of planning one active run.
pub(super) struct RunPlan<'a> {
    /// The job, with this change's task outcomes recorded and its ended replicas removed.
    pub(super) service: &'a ServiceRecord,
    pub(super) number: u64,
    pub(super) run: &'a RunRecord,
    pub(super) demand: &'a Demand,
    /// Nodes that get no more tasks of the run.
    pub(super) avoided: &'a [NodeId],
    pub(super) around: Surroundings<'a>,
    pub(super) fleet: &'a mut Fleet,
    pub(super) change: &'a mut Change,
    pub(super) step: &'a mut JobStep,
}

impl<'a> RunPlan<'a> {
    /// Return the run's history of attempts; `None` once the run has finished.
    pub(super) fn history(&self) -> Option<&'a History> {
        self.run.history.as_ref()
    }

    /// Grant up to `wanted` places, without taking capacity that is reserved for waiters ahead in
    /// the queue, except where the run may backfill.
    ///
    /// The nodes in `failed_on` are tried last, or never if `excludes_failed` is set.
    pub(super) fn place(
        &mut self,
        wanted: u32,
        failed_on: &[NodeId],
        excludes_failed: bool,
    ) -> Vec<Allocation> {
        if wanted == 0 {
            return Vec::new();
        }
        let id = self.service.id;
        let view = self.around.view;
        let demand = self.demand;
        let position = QueuePosition::of(self.service, self.number);
        let obeys_queue =
            demand.reserves_capacity() && !view.planted.is(PlanBug::ReservationsIgnored);
        let wanted = wanted.min(self.allowance(position, false));
        let reserved = if obeys_queue { self.shares_left(position) } else { BTreeMap::new() };
        let mut run_avoid: BTreeMap<NodeId, Avoid> = view.avoid.clone();
        run_avoid.extend(self.oversized_nodes());
        for node in failed_on {
            let avoid = run_avoid.entry(*node).or_insert(Avoid { failures: 1, retry_in_ms: 0 });
            avoid.retry_in_ms = avoid.retry_in_ms.max(excludes_failed.into());
        }
        run_avoid.extend(self.avoided.iter().map(|node| (*node, Avoid::FOR_THE_RUN)));
        let mut avoid = run_avoid.clone();
        avoid.extend(reserved.keys().map(|node| (*node, Avoid { failures: 0, retry_in_ms: 1 })));
        let backfill = self.backfill_left(position).into_iter();
        let backfill =
            backfill.filter_map(|node| self.fleet.place_on(id, demand, node, &run_avoid).ok());
        let mut grants: Vec<_> = backfill.take(wanted as usize).collect();
        let backfilled = grants.len() as u32;
        let wanted = wanted.min(self.allowance(position, obeys_queue).saturating_add(backfilled));
        grants.extend(self.fleet.place(id, demand, wanted - backfilled, &avoid));
        for (node, share) in reserved {
            if self.fleet.is_passed_over(node, demand) {
                continue;
            }
            for _ in 0..share.min(wanted - grants.len() as u32) {
                grants.extend(self.fleet.place_on(id, demand, node, &run_avoid).ok());
            }
        }
        self.within_quota(grants)
    }

    /// Whether the run gets no tasks yet, because a new leader has not computed the reservations.
    pub(super) fn awaits_reservations(&self) -> bool {
        self.around.view.reservations.are_unknown && self.demand.reserves_capacity()
    }

    /// Return the node of each lane that this change has started for the run.
    fn started_on(&self) -> impl Iterator<Item = NodeId> {
        let started = self.step.lanes.iter().zip(&self.change.start);
        started.filter(|(lane, _)| lane.run == self.number).map(|(_, new)| new.grant.node)
    }

    /// Return the nodes on which this change may still backfill, with one entry per lane.
    fn backfill_left(&self, position: QueuePosition) -> Vec<NodeId> {
        let claim = self.around.view.reservations.claim(position);
        let mut nodes = claim.map_or_default(|claim| claim.backfill.clone());
        for used in self.started_on() {
            if let Some(index) = nodes.iter().position(|node| *node == used) {
                nodes.remove(index);
            }
        }
        nodes
    }

    /// Return how many more lanes (replicas that run tasks) this change may start on each reserved
    /// node. Only reservations of work that is ahead in the queue count.
    fn shares_left(&self, position: QueuePosition) -> BTreeMap<NodeId, u32> {
        let mut shares = self.around.view.reservations.free_shares(position);
        for node in self.started_on() {
            shares.entry(node).and_modify(|share| *share = share.saturating_sub(1));
        }
        shares
    }

    /// Return how many more lanes (replicas that run tasks) the quota allows. With `obeys_queue`,
    /// the number is also limited to what the queue has reserved for this run.
    fn allowance(&self, position: QueuePosition, obeys_queue: bool) -> u32 {
        let reservations = &self.around.view.reservations;
        let name = &self.service.name;
        let (holder, quota) = self.quota();
        let allowed = quota.places(holder, &quota.cheapest(holder, self.demand, 1, self.fleet));
        let claimed = reservations.claim(position).map_or(0, |claim| claim.lanes);
        let is_behind =
            allowed < u32::MAX && reservations.ahead_for_quota(name, position).is_some();
        if !obeys_queue || claimed == 0 && !is_behind {
            return allowed;
        }
        let started = self.step.lanes.iter().filter(|lane| lane.run == self.number).count();
        allowed.min(claimed.saturating_sub(started as u32))
    }

    /// Return who is charged for the run, and the quota that is left after this change's starts.
    fn quota(&self) -> (Holder<'a>, Allowances) {
        let left =
            self.around.view.quotas.beside(self.service, &self.change.start, &self.step.lanes);
        (Holder::charged_for(self.service, self.run.version, self.number), left)
    }

    /// Return the nodes that are too large for the quota, if a task's size depends on its node.
    fn oversized_nodes(&self) -> Vec<(NodeId, Avoid)> {
        let job = self.service.spec(self.run.version).ok().and_then(|spec| spec.job.as_ref());
        let Some(job) = job.filter(|_| self.demand.is_sized_by_node()) else { return Vec::new() };
        let (holder, quota) = self.quota();
        quota.oversized_nodes(holder, self.demand, job.lanes_needed(), self.fleet)
    }

    /// Release the grants that exceed the quota now that their sizes are known, and return the rest.
    fn within_quota(&mut self, mut grants: Vec<Allocation>) -> Vec<Allocation> {
        if !self.demand.is_sized_by_node() {
            return grants;
        }
        let (holder, mut quota) = self.quota();
        grants.retain(|grant| {
            let granted = self.demand.as_granted(grant);
            let fits = quota.places(holder, &granted) > 0;
            if fits {
                quota.hold(holder, &granted, 1);
            } else {
                self.fleet.release(self.service.id, self.demand, grant);
            }
            fits
        });
        grants
    }

    /// Start a lane (a replica that runs tasks) under the lowest unused slot number, and return
    /// that number.
    pub(super) fn start(&mut self, grant: Allocation, gang: Option<GangMember>) -> u32 {
        let from = self.change.start.last().map_or(0, |last| last.slot + 1);
        let slot = (from..u32::MAX).find(|slot| !self.service.slots.contains_key(slot));
        let slot = slot.unwrap_or(from);
        self.change.start.push(NewReplica { slot, version: self.run.version, grant });
        self.step.lanes.push(NewLane { slot, run: self.number, gang });
        slot
    }

    /// Stop one of the run's replicas, unless it was already told to stop.
    pub(super) fn stop(&mut self, replica: &ReplicaRecord, cause: StopCause) {
        if !replica.stopping {
            self.change.add_stop(replica.fence, cause);
        }
    }

    /// Stop a replica that has no tasks. If its worker is shutting down, record that as the cause,
    /// because the shutdown may have interrupted the replica's last task.
    pub(super) fn stop_idle(&mut self, replica: &ReplicaRecord) {
        let shuts_down = self.around.view.shutting_down.contains(&replica.grant.node);
        self.stop(replica, if shuts_down { StopCause::WorkerShutdown } else { StopCause::Idle });
    }

    /// Return why one of the run's replicas has to stop without finishing its task; `None` if it
    /// may finish.
    pub(super) fn interruption(&self, replica: &ReplicaRecord) -> Option<StopCause> {
        let view = self.around.view;
        let node = replica.grant.node;
        if self.run.halt == Some(Halt::Cancelled) {
            let is_removed = self.service.intent == Intent::Remove;
            Some(if is_removed { StopCause::Removed } else { StopCause::Cancelled })
        } else if replica
            .lane
            .as_ref()
            .is_some_and(|lane| lane.kill || lane.runs_any(&self.run.cancelled))
        {
            Some(StopCause::Cancelled)
        } else if self.run.requeued.contains(&replica.fence) {
            Some(StopCause::Requeued)
        } else if view.reservations.preempted.contains(&replica.fence) {
            Some(StopCause::Preempted)
        } else if view.forced.contains(&node) {
            Some(StopCause::ForcedDrain)
        } else {
            view.evicts(self.service, replica.version, node).then_some(StopCause::VolumeCopy)
        }
    }
}
