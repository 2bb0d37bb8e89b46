//! Model of a worker's daemon, based on `zlayer_native/replicas/runner.py`.

use std::collections::BTreeSet;

use zlayer_core::assignment::{Assignment, Desired, Update};
use zlayer_core::state::State;
use zlayer_scheduler::scheduling::{NodeReport, ReplicaState, ReplicaStatus};

use super::bug::ServiceBug;
use super::guard::{Guard, Process};
use super::jobs::Lane;
use crate::Ms;
use crate::rng::SimRng;

/// A worker's daemon.
#[derive(Debug, Default)]
pub(super) struct Daemon {
    /// The assignments; `None` until the first update from the cluster.
    desired: Option<Desired>,
    /// Fences of replicas that wait for a lease, or for a predecessor to exit.
    unstarted: BTreeSet<u64>,
    /// The most recent report.
    pub(super) reported: Option<NodeReport>,
    /// For a planted bug: the replicas that a restarted daemon has not adopted.
    unseen: BTreeSet<u64>,
    /// For a planted bug: the last known replicas of a guard that has died.
    pub(super) stale_replicas: Vec<ReplicaStatus>,
}

/// The starts and stops of one daemon step, for the invariants and the failure report.
#[derive(Debug, Default)]
pub(super) struct Actions {
    /// Fences of the replicas that were told to stop.
    pub(super) stopped: Vec<u64>,
    /// Fences of the replicas that were started.
    pub(super) started: Vec<u64>,
}

impl Daemon {
    /// Start a daemon on a machine whose guard may run replicas.
    pub(super) fn start(guard: &Guard, bug: Option<ServiceBug>) -> Self {
        let mut daemon = Self::default();
        match bug {
            Some(ServiceBug::NothingAdopted) => {
                daemon.unseen = guard.processes.keys().copied().collect();
            }
            Some(ServiceBug::StoppedOnAGuess) => daemon.desired = Some(Desired::default()),
            _ => {}
        }
        daemon
    }

    /// Receive the node's assignments. `skips` drops the update's contents, for a planted bug.
    pub(super) fn watch(&mut self, state: &State, node: u64, skips: bool) {
        let known_revision = self.desired.as_ref().map_or(0, Desired::revision);
        let update = match (state.assignments(node), &self.desired) {
            (Some(assigned), None) => Some(assigned.snapshot()),
            (Some(assigned), Some(_)) => assigned.since(known_revision),
            (None, None) => Some(Update::Snapshot { to: 0, set: Vec::new() }),
            (None, Some(_)) => None,
        };
        let Some(mut update) = update else { return };
        if skips && let Update::Delta { set, removed, .. } = &mut update {
            set.clear();
            removed.clear();
        }
        // An update that does not follow the current revision is requested again.
        let _ = self.desired.get_or_insert_default().apply(update);
    }

    /// Apply the assignments and build a report. Returns the starts and stops, and whether the
    /// report has changed.
    pub(super) fn step(
        &mut self,
        now: Ms,
        state: &State,
        guard: &mut Guard,
        bug: Option<ServiceBug>,
        rng: &mut SimRng,
    ) -> (Actions, bool) {
        let mut actions = Actions::default();
        let Some(desired) = &self.desired else { return (actions, false) };
        let is_seen = |fence: &u64| !self.unseen.contains(fence);
        let local_fences: BTreeSet<u64> = guard.processes.keys().copied().filter(is_seen).collect();
        let plan = desired.plan(&local_fences);
        for fence in &plan.stop {
            let is_running = guard
                .processes
                .get(fence)
                .is_some_and(|process| process.is_alive() && !process.is_stopping());
            if is_running {
                guard.stop(now, *fence, rng);
                actions.stopped.push(*fence);
            }
        }
        let assigned: BTreeSet<u64> = desired.items().map(|assignment| assignment.fence).collect();
        guard.processes.retain(|fence, process| process.is_alive() || assigned.contains(fence));
        self.unstarted.clear();
        for assignment in &plan.start {
            let Some(spec) = assigned_spec(state, assignment) else { continue };
            let must_wait = guard.processes.iter().any(|(fence, other)| {
                let is_stray_of_slot = !assigned.contains(fence) && other.slot == assignment.slot;
                let is_live = other.is_alive() && !self.unseen.contains(fence);
                is_live
                    && other.service == assignment.service
                    && (spec.singleton || is_stray_of_slot)
            });
            let may_start = !must_wait || bug == Some(ServiceBug::PredecessorIgnored);
            if may_start && guard.start(now, assignment, &spec, rng) {
                self.unseen.remove(&assignment.fence);
                actions.started.push(assignment.fence);
            } else {
                self.unstarted.insert(assignment.fence);
            }
        }
        guard.assign_tasks(desired);
        let revision = desired.revision();
        let stop: BTreeSet<u64> = plan.stop.into_iter().collect();
        let report = self.report(now, revision, guard, &stop, bug);
        let is_new = self.reported.as_ref() != Some(&report);
        self.reported = Some(report);
        (actions, is_new)
    }

    fn report(
        &self,
        now: Ms,
        revision: u64,
        guard: &Guard,
        stop: &BTreeSet<u64>,
        bug: Option<ServiceBug>,
    ) -> NodeReport {
        let reports_end_early = bug == Some(ServiceBug::EndForetold);
        let visible = guard.processes.iter().filter(|(fence, _)| !self.unseen.contains(fence));
        let replica_state = |fence: &u64, process: &Process| match process {
            _ if !process.is_alive() => ReplicaState::Ended,
            _ if stop.contains(fence) && reports_end_early => ReplicaState::Ended,
            _ if stop.contains(fence) || process.is_stopping() => ReplicaState::Stopping,
            _ if process.is_healthy(now) => ReplicaState::Healthy,
            _ => ReplicaState::Starting,
        };
        let replica_status = |(fence, process): (&u64, &Process)| {
            let mut status = status(*fence, replica_state(fence, process));
            if process.never_ran() && guard.lanes.contains_key(fence) {
                status.detail.push_str("no such program");
            }
            status
        };
        let mut replicas: Vec<ReplicaStatus> = visible.map(replica_status).collect();
        replicas.extend(self.unstarted.iter().map(|fence| status(*fence, ReplicaState::Starting)));
        replicas.extend(self.stale_replicas.iter().cloned());
        let outcomes = guard.lanes.values().flat_map(Lane::outcomes).collect();
        NodeReport { revision, replicas, outcomes, ..NodeReport::default() }
    }
}

fn status(fence: u64, state: ReplicaState) -> ReplicaStatus {
    ReplicaStatus { fence, state, restarts: 0, detail: String::new(), cause: None, successor: None }
}

fn assigned_spec(state: &State, assignment: &Assignment) -> Option<zlayer_core::service::Spec> {
    // The spec comes with the assignment, and is retained for as long as a replica needs it.
    state.service_by_id(assignment.service)?.spec(assignment.version).ok().cloned()
}
