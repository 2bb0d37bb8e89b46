//! Model of a worker that is always connected, and reports start failures with the same messages as
//! a real worker.

use std::collections::BTreeMap;

use zlayer_core::assignment::Assignment;
use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_scheduler::scheduling::{NodeReport, ReplicaCause, ReplicaState, ReplicaStatus};

use super::scenario::Fault;
use crate::Ms;
use crate::rng::SimRng;

const DISK_FULL: &str = "disk full";

/// A replica on its node.
#[derive(Debug)]
struct Process {
    state: ReplicaState,
    detail: String,
    /// Time at which the replica becomes healthy or, if it is stopping, exits.
    due: Ms,
}

/// A worker with its replicas, by fence.
#[derive(Debug, Default)]
pub(super) struct Worker {
    processes: BTreeMap<u64, Process>,
}

impl Worker {
    /// Apply the assignments and return a report. A one-time fault is cleared once it has occurred.
    pub(super) fn step(
        &mut self,
        now: Ms,
        node: NodeId,
        state: &State,
        fault: &mut Fault,
        rng: &mut SimRng,
    ) -> NodeReport {
        let Some(assigned) = state.assignments(node) else {
            self.processes.clear();
            return NodeReport::default();
        };
        self.processes
            .retain(|fence, _| assigned.items().any(|assignment| assignment.fence == *fence));
        let mut replicas = Vec::new();
        for assignment in assigned.items() {
            let process = self.processes.entry(assignment.fence);
            let process = process.or_insert_with(|| Process::start(now, assignment, fault, rng));
            process.step(now, assignment.stopping, *fault, rng);
            let state = process.state;
            let detail = process.detail.clone();
            // A replica that died with its guard is not listed.
            if state != ReplicaState::Ended || !detail.is_empty() {
                // The other failures model workers that report no cause.
                let cause = (detail == DISK_FULL).then_some(ReplicaCause::Node);
                replicas.push(ReplicaStatus {
                    fence: assignment.fence,
                    state,
                    restarts: 0,
                    detail,
                    cause,
                    successor: None,
                });
            }
        }
        NodeReport { revision: assigned.revision(), replicas, ..NodeReport::default() }
    }

    pub(super) fn serves(&self, fence: u64) -> bool {
        self.processes.get(&fence).is_some_and(|process| process.state == ReplicaState::Healthy)
    }
}

impl Process {
    fn start(now: Ms, assignment: &Assignment, fault: &mut Fault, rng: &mut SimRng) -> Self {
        let port = assignment.grant.ports[0];
        let (state, detail, due) = match *fault {
            Fault::PortsTaken if port.is_multiple_of(3) => {
                (ReplicaState::Ended, format!("port {port} is in use by another process"), now)
            }
            Fault::GuardDies => (ReplicaState::Ended, String::new(), now),
            Fault::DiskFull => (ReplicaState::Starting, DISK_FULL.to_owned(), Ms::MAX),
            _ => (ReplicaState::Starting, String::new(), now + rng.between(100, 3_000)),
        };
        if matches!(fault, Fault::GuardDies | Fault::DiskFull) {
            *fault = Fault::None;
        }
        Self { state, detail, due }
    }

    fn step(&mut self, now: Ms, is_told_to_stop: bool, fault: Fault, rng: &mut SimRng) {
        self.state = match self.state {
            ReplicaState::Stopping if now >= self.due => ReplicaState::Ended,
            state @ (ReplicaState::Stopping | ReplicaState::Ended) => state,
            _ if is_told_to_stop => {
                self.due = now + rng.skewed(100, 5_000);
                ReplicaState::Stopping
            }
            _ if now < self.due => ReplicaState::Starting,
            _ if fault == Fault::Unhealthy => ReplicaState::Unhealthy,
            _ => ReplicaState::Healthy,
        };
    }
}
