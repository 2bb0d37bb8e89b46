//! Applies workers' reports to the leader's view of the fleet.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::assignment::Assignment;
use zlayer_core::job::{Lane, TaskOutcome};
use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Cause, Exits, Stage};
use zlayer_core::service::Spec;
use zlayer_core::state::State;
use zlayer_core::time::MonoMs;

use super::{Failed, FleetState, is_below_history_level, names_of, services_on};
use crate::reconcile::{Observed, View};
use crate::scheduling::failure_cause::{cause_of, exit_count, lacks_program};
use crate::scheduling::report::{NodeReport, ReplicaCause, ReplicaState, ReplicaStatus};
use crate::scheduling::stopped_tasks::distrust_last_success;

impl FleetState {
    /// Mark a node as confirmed if its report shows no replica from before the restore. Singletons
    /// need not wait for a confirmed node.
    fn confirm(&mut self, state: &State, node: NodeId, report: &NodeReport) {
        if self.view.first_service_since_restore == 0 || self.confirmed.contains(&node) {
            return;
        }
        let assigned = state.assignments(node);
        let items = assigned.iter().flat_map(|assigned| assigned.items());
        let fences: BTreeSet<u64> = items.map(|item| item.fence).collect();
        let is_stray = |status: &ReplicaStatus| {
            status.state != ReplicaState::Ended && !fences.contains(&status.fence)
        };
        // If the worker reports any other revision, it may still start replicas that were assigned
        // before the restore.
        let is_current = report.revision == assigned.map_or(0, |assigned| assigned.revision());
        if is_current
            && !report.replicas.iter().any(is_stray)
            && report.healthy.iter().all(|fence| fences.contains(fence))
        {
            self.confirmed.insert(node);
            self.view.unconfirmed.remove(&node);
        }
    }

    /// Apply a worker's report. Return the services that it changes, and the replicas that failed.
    pub(in crate::scheduling) fn take_report(
        &mut self,
        state: &State,
        node: NodeId,
        report: &NodeReport,
        now: MonoMs,
    ) -> (BTreeSet<String>, Vec<Failed>) {
        if self.is_unheard(node) {
            self.restart_deadlines(state, node, now);
        }
        let mut concerns_all = self.awaited.remove(&node).is_some();
        concerns_all |= self.stale.remove(&node).is_some();
        let previous_revision = self.reported_revisions.insert(node, report.revision);
        concerns_all |= previous_revision.is_none();
        self.stalls.take_report(state, node, report, previous_revision);
        let has_guard_died = self.incidents.record_guard_death(node, report.guard_death);
        self.incidents.take_deletions(node, &report.deferred_deletions);
        let was_restarting = self.reachability.has_announced_restart(node);
        concerns_all |= self.reachability.record_report(node, report.restarting, now);
        self.view.neighbours.take_report(node, report.network.as_deref());
        if report.network.is_some() && (concerns_all || was_restarting != report.restarting) {
            self.view.neighbours.invalidate();
        }
        self.confirm(state, node, report);
        let was_leaving = self.view.shutting_down.contains(&node);
        if report.draining {
            self.view.shutting_down.insert(node);
        } else {
            self.view.shutting_down.remove(&node);
        }
        if was_leaving != report.draining {
            self.has_new_capacity |= self.refresh(state, node, now);
            concerns_all = true;
        }
        let mut failed = Vec::new();
        let Some(assigned) = state.assignments(node) else { return (BTreeSet::new(), failed) };
        let statuses: BTreeMap<u64, &ReplicaStatus> =
            report.replicas.iter().map(|status| (status.fence, status)).collect();
        let mut outcomes: BTreeMap<u64, Vec<TaskOutcome>> = BTreeMap::new();
        for outcome in &report.outcomes {
            outcomes.entry(outcome.fence).or_default().push(outcome.clone());
        }
        let healthy = report.all_healthy();
        let mut concerned = BTreeSet::new();
        let others = self.steady.others(node, assigned.fences(), &healthy);
        for item in others.into_iter().filter_map(|fence| assigned.get(fence)) {
            let packed = healthy.binary_search(&item.fence).ok();
            let packed = packed.map(|_| ReplicaStatus::healthy(item.fence));
            let status = statuses.get(&item.fence).copied().or(packed.as_ref());
            self.unmark_steady(node, item.fence);
            let before = self.replica_snapshot(item.fence);
            let is_repeated = status.is_none_or(|new| self.statuses.get(&item.fence) == Some(new));
            if let (Some(lane), Some(new)) = (&item.lane, outcomes.remove(&item.fence)) {
                let is_doubtful = status.is_none_or(|status| status.state == ReplicaState::Ended)
                    && state.node(node).is_some_and(is_below_history_level);
                self.record_outcomes(item.fence, lane, new, is_doubtful);
            }
            let is_current = report.revision >= assigned.revision();
            let has_ended = match status.map(|status| status.state) {
                // A replica that is missing from an up-to-date report has ended.
                None => is_current,
                // A stopping singleton counts as ended only once its worker has seen the stop,
                // because the worker could otherwise start it again.
                Some(ReplicaState::Ended) => {
                    is_current || !item.stopping || !is_singleton(state, item)
                }
                Some(_) => false,
            };
            if !self.view.ended.contains(&item.fence) {
                self.record_cause(state, item, status, has_ended);
            }
            if has_ended && self.view.ended.insert(item.fence) && !item.stopping {
                failed.push(Failed {
                    service: item.service,
                    slot: item.slot,
                    fence: item.fence,
                    node,
                });
            }
            if let Some(status) = status {
                self.record_exits(state, item, status, has_guard_died, now);
                self.observe(status, item.stopping, now);
            }
            if item.lane.is_some() || !is_repeated || before != self.replica_snapshot(item.fence) {
                concerned.insert(item.service);
            }
            if item.lane.is_none()
                && status.is_some_and(ReplicaStatus::is_just_healthy)
                && self.may_be_steady(item.fence)
            {
                self.statuses.remove(&item.fence);
                self.steady.insert(node, item.fence);
            }
        }
        (if concerns_all { services_on(state, node) } else { names_of(state, concerned) }, failed)
    }

    /// Return the parts of a replica's state that a report can change even if its status is
    /// unchanged or missing.
    fn replica_snapshot(&self, fence: u64) -> (Option<Observed>, bool, Option<Cause>) {
        let View { replicas, ended, causes, .. } = &self.view;
        (replicas.get(&fence).cloned(), ended.contains(&fence), causes.get(&fence).copied())
    }

    /// Whether a report that a replica is healthy would change nothing in the view.
    fn may_be_steady(&self, fence: u64) -> bool {
        let (observed, has_ended, cause) = self.replica_snapshot(fence);
        observed.is_some_and(|observed| matches!(observed.stage, Stage::Healthy { .. }))
            && !has_ended
            && cause.is_none()
            && !self.view.preparing.contains(&fence)
            && !self.view.failing_probes.contains(&fence)
            && !self.view.successors.contains_key(&fence)
    }

    /// Force full processing of the next report on a replica. Call this before changing the
    /// replica's observed state.
    pub(super) fn unmark_steady(&mut self, node: NodeId, fence: u64) {
        if self.steady.remove(node, fence) {
            self.statuses.insert(fence, ReplicaStatus::healthy(fence));
        }
    }

    /// Check that a healthy report could change the state of no steady replica. The leader skips
    /// such reports for steady replicas.
    pub(in crate::scheduling) fn check_steady(&self) -> Result<(), String> {
        let is_wrong = |fence| !self.may_be_steady(fence) || self.statuses.contains_key(&fence);
        self.steady.all().find(|(_, fence)| is_wrong(*fence)).map_or(Ok(()), |(node, fence)| {
            Err(format!(
                "replica {fence} on {node} counts as steady: {:?}",
                self.replica_snapshot(fence)
            ))
        })
    }

    /// Add reported task outcomes to those that are already known. A report that arrives late must
    /// not remove a known outcome, because its task would run again.
    fn record_outcomes(
        &mut self,
        fence: u64,
        lane: &Lane,
        mut new: Vec<TaskOutcome>,
        is_doubtful: bool,
    ) {
        let known = self.view.outcomes.entry(fence).or_default();
        if is_doubtful {
            distrust_last_success(known, &mut new);
        }
        known.extend(new);
        known.retain(|outcome| lane.awaits(outcome));
        known.sort_by_key(|outcome| (outcome.seq, Reverse(outcome.count)));
        known.dedup_by_key(|outcome| outcome.seq);
    }

    /// Record what is to blame if a replica does not run.
    fn record_cause(
        &mut self,
        state: &State,
        item: &Assignment,
        status: Option<&ReplicaStatus>,
        has_ended: bool,
    ) {
        let cause = match status {
            // The replica died with its machine, or with the guard (its parent process).
            None if has_ended => Cause::Node,
            Some(status) if status.cause.is_some() || !status.detail.is_empty() => {
                spec_of(state, item).map_or(Cause::Version, |spec| cause_of(status, &spec.place))
            }
            _ => Cause::Version,
        };
        if cause == Cause::Version {
            self.view.causes.remove(&item.fence);
        } else {
            self.view.causes.insert(item.fence, cause);
        }
    }

    /// Record the exits since the previous report. Exits caused by a guard crash do not count
    /// against the program.
    fn record_exits(
        &mut self,
        state: &State,
        item: &Assignment,
        status: &ReplicaStatus,
        has_guard_died: bool,
        now: MonoMs,
    ) {
        let new = match self.statuses.get(&item.fence) {
            Some(before) => exit_count(status).saturating_sub(exit_count(before)),
            None if status.state == ReplicaState::Healthy => 0,
            // A new leader does not know when the earlier exits happened, so it counts at most two,
            // and waits for one more.
            None => exit_count(status).min(2),
        };
        if new == 0 || item.lane.is_some() {
            return;
        }
        let earlier = spec_of(state, item)
            .and_then(|spec| self.view.exits_since_healthy(item.fence, spec, now));
        let (count, first) = earlier.map_or((0, now), |exits| (exits.count, exits.first));
        let count = count.saturating_add(new);
        let lacks_program = lacks_program(status);
        if !has_guard_died {
            self.view.exits.insert(item.fence, Exits { count, first, last: now, lacks_program });
        }
        // The replica has not been healthy throughout, even if it is healthy again now.
        if let Some(Observed { stage: Stage::Healthy { since }, .. }) =
            self.view.replicas.get_mut(&item.fence)
        {
            *since = now;
        }
    }

    /// Apply a replica's reported status.
    fn observe(&mut self, status: &ReplicaStatus, was_told_to_stop: bool, now: MonoMs) {
        let observed = self.view.replicas.entry(status.fence);
        let observed = observed.or_insert(Observed { placed: now, stage: Stage::Starting });
        observed.stage = match (status.state, observed.stage) {
            // A replica that was told to stop stays in the stopping stage.
            (_, stage @ Stage::Stopping { .. }) if was_told_to_stop => stage,
            (ReplicaState::Stopping, stage @ Stage::Stopping { .. })
            | (ReplicaState::Healthy, stage @ Stage::Healthy { .. })
            | (ReplicaState::Unhealthy, stage @ Stage::Unhealthy { .. }) => stage,
            (ReplicaState::Fetching | ReplicaState::Installing | ReplicaState::Starting, _) => {
                Stage::Starting
            }
            (ReplicaState::Healthy, _) => Stage::Healthy { since: now },
            (ReplicaState::Unhealthy, _) => Stage::Unhealthy { since: now },
            (ReplicaState::Stopping, _) => Stage::Stopping { since: now },
            (ReplicaState::Ended, _) => Stage::Failed,
        };
        if self.view.preparing.remove(&status.fence) {
            observed.placed = now;
        }
        let is_preparing =
            matches!(status.state, ReplicaState::Fetching | ReplicaState::Installing);
        if is_preparing && status.cause.is_none() {
            self.view.preparing.insert(status.fence);
        }
        match status.cause {
            Some(ReplicaCause::Probe) => self.view.failing_probes.insert(status.fence),
            _ => self.view.failing_probes.remove(&status.fence),
        };
        match status.successor {
            Some(next) => self.view.successors.insert(status.fence, (next.version, next.state)),
            None => self.view.successors.remove(&status.fence),
        };
        if let Some(before) = self.statuses.insert(status.fence, status.clone()) {
            let starts_again =
                before.state == ReplicaState::Healthy && observed.stage == Stage::Starting;
            if status.restarts > before.restarts {
                let restarts = status.restarts - before.restarts;
                self.view.crashes.record_restarts(status.fence, restarts, now);
            } else if starts_again || status.restarts < before.restarts {
                // After a reboot, the worker counts a replica's restarts from 0 again.
                self.view.crashes.record_reboot(status.fence);
            }
        }
    }

    /// Record that a replica should keep running. If it was told to stop, another leader has since
    /// reversed that.
    pub(super) fn cancel_stop(&mut self, fence: u64, now: MonoMs) {
        let Some(observed) = self.view.replicas.get_mut(&fence) else { return };
        if matches!(observed.stage, Stage::Stopping { .. }) {
            observed.stage = Stage::Starting;
            if let Some(status) = self.statuses.get(&fence).cloned() {
                self.observe(&status, false, now);
            }
        }
    }
}

fn is_singleton(state: &State, item: &Assignment) -> bool {
    spec_of(state, item).is_some_and(|spec| spec.singleton)
}

fn spec_of<'a>(state: &'a State, item: &Assignment) -> Option<&'a Spec> {
    state.service_by_id(item.service)?.spec(item.version).ok()
}
