//! Plans an array run, whose tasks are independent of each other: which lanes start and stop, and
//! which tasks each gets. A lane is a replica of a job that runs tasks one after another.

use std::collections::BTreeSet;

use zlayer_core::job::{AttemptHistory, JobSpec, LANE_TASKS_MAX, Lane, PARALLEL_MAX, Tasks};
use zlayer_core::record::NodeId;
use zlayer_core::resources::Allocation;
use zlayer_core::rollout::Stage;
use zlayer_core::service::ReplicaRecord;

use crate::reconcile::planted_bug::PlanBug;

use super::lanes::RunPlan;
use super::ready::{Alternatives, Ready};

/// Run time of the tasks that a lane (a replica that runs tasks) is given in advance, in
/// microseconds. This lasts for several reports of the worker, yet is cheap to take back.
const PREFETCH_MICROS: u64 = 500_000;

/// Minimum interval between replacing busy lanes (replicas that run tasks) to make way for retries,
/// in milliseconds. The interval is multiplied by the run's number of former lanes, because a run
/// can track the logs of only a limited number of lanes.
const REPLACE_EVERY_MS: u64 = 1_000;

/// Maximum number of failed placement searches for retries in one decision.
const SEARCHES_MAX: usize = 16;

/// A lane (a replica that runs a job's tasks one after another) that may get more tasks.
struct OpenLane<'a> {
    slot: u32,
    node: NodeId,
    /// The lane's replica; `None` if this change is only now starting it.
    replica: Option<&'a ReplicaRecord>,
    tasks: u32,
    /// Number of tasks that were assigned here in advance, and that an idle lane could take over.
    movable: u32,
    can_recall: bool,
}

impl OpenLane<'_> {
    /// Return the lane's node and fence. A lane that is about to start gets a higher fence than any
    /// so far.
    fn node_and_fence(&self) -> (NodeId, u64) {
        (self.node, self.replica.map_or(u64::MAX, |replica| replica.fence))
    }
}

impl<'a> RunPlan<'a> {
    /// Decide which lanes (replicas that run tasks) the run has, and which tasks each gets. Return
    /// the number of lanes for which there is no capacity.
    pub(super) fn plan_array(&mut self, spec: &JobSpec) -> u32 {
        let no_history = AttemptHistory::default();
        let alternatives = self.alternatives();
        let uses_history = !self.around.view.planted.is(PlanBug::PastIgnored);
        let pasts =
            self.history().filter(|_| uses_history).map_or(&no_history, |history| &history.pasts);
        let (mut open, closing) = self.close_unwanted_lanes(&alternatives, pasts);
        if self.run.halt.is_some() {
            return 0;
        }
        let mut ready = Ready::new(&self.run.pending, pasts, &alternatives);
        let limit = self.parallel(spec).saturating_sub(closing);
        let assigned: u32 = open.iter().map(|lane| lane.tasks.min(1) + lane.movable).sum();
        let wanted = limit.min(assigned + ready.retry_count() + ready.other_count());
        if self.awaits_reservations() {
            return wanted.saturating_sub(open.len() as u32);
        }
        for lane in open.iter_mut().filter(|lane| lane.tasks == 0) {
            let retry = ready.take_retries(lane.node_and_fence(), 1);
            self.assign(lane, retry);
        }
        self.start_for_retries(&mut open, &mut ready, limit);
        let mut replaced = u32::from(self.replace_busy_lane(&mut open, &ready, &alternatives));
        for lane in open.iter_mut().filter(|lane| lane.tasks == 0) {
            self.assign(lane, ready.take_others(1));
        }
        replaced += self.replace_idle_lanes(&mut open, &ready);
        let idle = open.iter().filter(|lane| lane.tasks == 0).count() as u32;
        let work = ready.other_count() + open.iter().map(|lane| lane.movable).sum::<u32>();
        let free = limit.saturating_sub(open.len() as u32 + replaced);
        for grant in self.place(work.saturating_sub(idle).min(free), &[], false) {
            let mut lane = self.open(grant);
            self.assign(&mut lane, ready.take_others(1));
            open.push(lane);
        }
        // If a node is lost, nobody knows which of the tasks that it got in advance have started.
        if spec.requeue {
            self.prefetch_tasks(&mut open, &mut ready);
        }
        self.balance(&open);
        wanted.saturating_sub(open.len() as u32)
    }

    fn alternatives(&self) -> Alternatives {
        let nodes = self.service.lanes_of(self.number).map(|(_, replica, _)| replica.grant.node);
        Alternatives {
            time: self.around.time,
            nodes: nodes.filter(|node| self.is_usable(*node)).collect(),
            frees_room: !self.change.give_up.is_empty(),
        }
    }

    fn is_usable(&self, node: NodeId) -> bool {
        self.fleet.is_available(node)
            && self.fleet.suits(node, self.demand)
            && !self.avoided.contains(&node)
            && !self.fleet.is_passed_over(node, self.demand)
    }

    /// Wind down the lanes (replicas that run tasks) that must get no further task. Return the
    /// lanes that stay open, and the number of closing lanes that still have tasks.
    fn close_unwanted_lanes(
        &mut self,
        alternatives: &Alternatives,
        pasts: &AttemptHistory,
    ) -> (Vec<OpenLane<'a>>, u32) {
        let mut open = Vec::new();
        let mut closing = 0;
        let service = self.service;
        for (slot, replica, lane) in service.lanes_of(self.number) {
            let node = replica.grant.node;
            let tasks = lane.task_count();
            let interruption = self.interruption(replica);
            let is_unwanted = self.run.halt.is_some() || !self.is_usable(node);
            let yields = self.around.view.reservations.yielding.contains(&replica.fence)
                && !self.around.view.planted.is(PlanBug::LanesNeverYield);
            let must_close = is_unwanted || yields;
            let is_late = self.around.view.reservations.late.contains(&replica.fence);
            let keeps_tasks = yields && !is_unwanted && !is_late && self.is_unused(replica, lane);
            let can_recall = lane.can_recall() && !keeps_tasks;
            let movable = alternatives.movable(lane, pasts);
            let lane = OpenLane { slot, node, replica: Some(replica), tasks, movable, can_recall };
            if !replica.stopping && interruption.is_none() && !must_close {
                open.push(lane);
                continue;
            }
            closing += u32::from(tasks > 0);
            if let Some(cause) = interruption {
                self.stop(replica, cause);
            } else if !replica.stopping {
                self.close(&lane);
            }
        }
        (open, closing)
    }

    /// Whether a lane (a replica that runs tasks) has yet to start its first task. Such a lane must
    /// not give up its capacity to a waiting run: owners whose lanes are slow to prepare would pass
    /// the capacity back and forth without running anything.
    fn is_unused(&self, replica: &ReplicaRecord, lane: &Lane) -> bool {
        let view = self.around.view;
        lane.tasks.first().is_some_and(|range| range.seq == 0)
            && view
                .replicas
                .get(&replica.fence)
                .is_none_or(|observed| observed.stage == Stage::Starting)
            && !view.causes.contains_key(&replica.fence)
            && !view.planted.is(PlanBug::UnusedLanesYield)
    }

    /// Stop a lane (a replica that runs tasks) if it is idle; otherwise take back the tasks that it
    /// has not started.
    fn close(&mut self, lane: &OpenLane<'_>) {
        match lane.replica {
            Some(replica) if lane.tasks == 0 => self.stop_idle(replica),
            _ => self.step.recall.extend(lane.can_recall.then_some(lane.slot)),
        }
    }

    fn open(&mut self, grant: Allocation) -> OpenLane<'a> {
        let node = grant.node;
        let slot = self.start(grant, None);
        OpenLane { slot, node, replica: None, tasks: 0, movable: 0, can_recall: false }
    }

    fn assign(&mut self, lane: &mut OpenLane<'_>, tasks: Option<Tasks>) {
        let Some(Tasks { first, count, .. }) = tasks else { return };
        self.step.assign.push((lane.slot, first, count));
        lane.tasks += count;
    }

    fn parallel(&self, spec: &JobSpec) -> u32 {
        match spec.parallel {
            0 if self.demand.has_resources() => PARALLEL_MAX,
            0 => self.fleet.cores_for(self.demand).clamp(1, PARALLEL_MAX),
            parallel => parallel,
        }
    }

    /// Start a lane (a replica that runs tasks) for each task to retry, until `limit` lanes are
    /// open. Prefer nodes on which the task has not failed.
    fn start_for_retries(&mut self, open: &mut Vec<OpenLane<'a>>, ready: &mut Ready, limit: u32) {
        let mut position = 0;
        let mut without_room = BTreeSet::new();
        while let Some(retry) = ready.retries.get(position)
            && open.len() < limit as usize
            && without_room.len() < SEARCHES_MAX
        {
            let failed_on = retry.failed_on.clone();
            let waits = retry.waits_for_others;
            if retry.tasks.count == 0 || waits && without_room.contains(&failed_on) {
                position += 1;
                continue;
            }
            // If the first task gets a lane on another node, the other tasks wait for that lane.
            let max_lanes = if retry.would_wait && !waits { 1 } else { limit - open.len() as u32 };
            let grants = self.place(retry.tasks.count.min(max_lanes), &failed_on, waits);
            match (grants.is_empty(), waits) {
                (false, _) => {}
                (true, true) => drop(without_room.insert(failed_on)),
                (true, false) => break,
            }
            for grant in grants {
                let mut lane = self.open(grant);
                self.assign(&mut lane, Some(ready.retries[position].tasks.take(1)));
                ready.record_new_lane(lane.node);
                open.push(lane);
            }
        }
        ready.retries.retain(|retry| retry.tasks.count > 0);
    }

    /// Close one lane (a replica that runs tasks) if a retry can use none of the open lanes. A
    /// retry needs a higher fence than its previous attempt, so a newer lane must replace the
    /// closed one. Return whether a place has to stay free for the new lane.
    fn replace_busy_lane(
        &mut self,
        open: &mut Vec<OpenLane<'a>>,
        ready: &Ready,
        alternatives: &Alternatives,
    ) -> bool {
        let mut retries = ready.retries.iter();
        let Some(retry) =
            retries.find(|retry| !open.iter().any(|lane| retry.fits(lane.node_and_fence())))
        else {
            return false;
        };
        let lanes = || self.service.lanes_of(self.number).map(|(_, replica, _)| replica);
        if alternatives.frees_room
            || lanes().any(|replica| replica.stopping && self.is_usable(replica.grant.node))
        {
            return true;
        }
        let newest = lanes().map(|replica| replica.fence).max();
        let observed = newest.and_then(|fence| self.around.view.replicas.get(&fence));
        let age_ms = observed.map_or(0, |observed| self.around.now.since(observed.placed));
        let former = self.run.traces.len().saturating_sub(lanes().count()) as u64;
        let allowed = open.iter().enumerate().filter(|(_, lane)| retry.allows(lane.node));
        // Each decision picks the same lane, until that lane's task has ended.
        match allowed.min_by_key(|(_, lane)| (lane.tasks > 0, lane.node_and_fence().1)) {
            Some((position, _)) if age_ms >= former * REPLACE_EVERY_MS => {
                let mut lane = open.remove(position);
                // Do not take back a lane's only task. A slow worker would return that task before
                // starting it, and the lane, now idle, would be given the same task again.
                lane.can_recall &= lane.tasks > 1;
                self.close(&lane);
                true
            }
            _ => false,
        }
    }

    /// Stop the idle lanes that are too old to run a retry, so that newer lanes can replace them. A
    /// retry needs a higher fence than the task's previous attempt. Return the number of stopped
    /// lanes.
    fn replace_idle_lanes(&mut self, open: &mut Vec<OpenLane<'a>>, ready: &Ready) -> u32 {
        let retry_count = ready.retry_count();
        let mut stopped = 0;
        open.retain(|lane| {
            let is_replaced = lane.tasks == 0
                && stopped < retry_count
                && ready.retries.iter().any(|retry| retry.allows(lane.node));
            if is_replaced {
                self.close(lane);
                stopped += 1;
            }
            !is_replaced
        });
        stopped
    }

    /// Give more tasks to each lane (a replica that runs tasks) that has worked through half of its
    /// supply. No lane gets more than an even share of the remaining tasks.
    fn prefetch_tasks(&mut self, open: &mut [OpenLane<'_>], ready: &mut Ready) {
        let prefetch_count = self.run.mean_micros().map_or(1, |mean| PREFETCH_MICROS / mean.max(1));
        let full = 1 + prefetch_count.clamp(1, u64::from(LANE_TASKS_MAX - 1)) as u32;
        let remaining = ready.retry_count() + ready.other_count();
        let share = remaining.checked_div(open.len() as u32).unwrap_or(0);
        // If this change writes a log entry anyway, give all lanes a full supply of tasks.
        let writes_entry = !self.step.outcomes.is_empty();
        // Give no tasks in advance to nodes with failures, if the run has other nodes. A node on
        // which everything fails immediately would otherwise take most tasks before it is found to
        // be broken.
        let history = self.history();
        let has_trouble =
            |node| history.is_some_and(|history| history.troubles.contains_key(&node));
        let has_healthy_node = open.iter().any(|lane| !has_trouble(lane.node));
        let open = open.iter_mut().filter(|lane| !has_healthy_node || !has_trouble(lane.node));
        for lane in open.filter(|lane| writes_entry || lane.tasks <= full / 2) {
            let goal = full.min(lane.tasks + share);
            while lane.tasks < goal {
                let missing = goal - lane.tasks;
                let retries = ready.take_retries(lane.node_and_fence(), missing);
                let Some(tasks) = retries.or_else(|| ready.take_others(missing)) else { break };
                self.assign(lane, Some(tasks));
            }
        }
    }

    /// Take unstarted tasks back from busy lanes (replicas that run tasks), so that idle lanes can
    /// get them. Stop the idle lanes for which there is no work.
    fn balance(&mut self, open: &[OpenLane<'_>]) {
        let idle = open.iter().filter(|lane| lane.tasks == 0);
        if idle.clone().next().is_none() {
            return;
        }
        let with_prefetched = open.iter().filter(|lane| lane.movable > 0);
        let spare: u32 = with_prefetched.clone().map(|lane| lane.movable).sum();
        self.step
            .recall
            .extend(with_prefetched.filter(|lane| lane.can_recall).map(|lane| lane.slot));
        for replica in idle.rev().skip(spare as usize).filter_map(|lane| lane.replica) {
            self.stop_idle(replica);
        }
    }
}
