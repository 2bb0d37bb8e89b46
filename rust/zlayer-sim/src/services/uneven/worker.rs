//! Model of a worker whose guard restarts programs with the default backoff, and reports them as a
//! real worker does.

use std::collections::BTreeMap;

use zlayer_core::assignment::Assignment;
use zlayer_core::record::NodeId;
use zlayer_core::resources::ServiceId;
use zlayer_core::service::Restart;
use zlayer_core::state::State;
use zlayer_scheduler::scheduling::{NodeReport, ReplicaCause, ReplicaState, ReplicaStatus};

use crate::Ms;
use crate::rng::SimRng;

/// Time until the probe of a working program succeeds.
const PROBE_MS: Ms = 500;

/// How a program fails, and where.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Fault {
    /// The affected version; 0 for none.
    pub(super) version: u64,
    /// Only in this service.
    pub(super) service: Option<ServiceId>,
    /// Only on this node.
    pub(super) node: Option<NodeId>,
    /// Only in this slot.
    pub(super) slot: Option<u32>,
    /// Only before this time.
    pub(super) until: Option<Ms>,
    /// Only in this many first runs of each replica.
    pub(super) runs: Option<u32>,
    /// Time from a start to the exit; `None` if the program is missing.
    pub(super) run_ms: Option<Ms>,
    /// Whether the service has a probe. Without one, a program is healthy until it exits.
    pub(super) has_probe: bool,
}

#[derive(Debug)]
struct Process {
    restarts: u32,
    /// Start of the current run or, while the process is down, of the next run.
    started: Ms,
    /// The process has exited, and is restarted at `started`.
    is_down: bool,
    state: ReplicaState,
}

/// A worker with its replicas, by fence.
#[derive(Debug, Default)]
pub(super) struct Worker {
    processes: BTreeMap<u64, Process>,
    /// Fences of the replicas whose program actually works.
    pub(super) working: Vec<u64>,
}

impl Worker {
    /// Apply the assignments and return a report.
    pub(super) fn step(
        &mut self,
        now: Ms,
        node: NodeId,
        state: &State,
        fault: &Fault,
        rng: &mut SimRng,
    ) -> NodeReport {
        self.working.clear();
        let Some(assigned) = state.assignments(node) else { return NodeReport::default() };
        let mut report = NodeReport { revision: assigned.revision(), ..NodeReport::default() };
        for assignment in assigned.items() {
            let new = Process {
                restarts: 0,
                started: now,
                is_down: false,
                state: ReplicaState::Starting,
            };
            let process = self.processes.entry(assignment.fence).or_insert(new);
            if process.is_down && now >= process.started {
                process.restarts += 1;
                process.is_down = false;
            }
            let fails = fault.affects(now, node, assignment, process.restarts);
            process.step(now, assignment.stopping, fails.then_some(fault), fault.has_probe, rng);
            self.working.extend(
                (process.state == ReplicaState::Healthy && !fails).then_some(assignment.fence),
            );
            let detail = match (process.state, fault.run_ms) {
                (ReplicaState::Unhealthy, Some(_)) => "exit code 1",
                (ReplicaState::Unhealthy, None) => "could not start: No such file or directory",
                _ => "",
            };
            report.replicas.push(ReplicaStatus {
                fence: assignment.fence,
                state: process.state,
                restarts: process.restarts,
                detail: detail.to_owned(),
                cause: (!detail.is_empty()).then_some(ReplicaCause::Version),
                successor: None,
            });
        }
        report
    }
}

impl Fault {
    fn affects(&self, now: Ms, node: NodeId, assignment: &Assignment, restarts: u32) -> bool {
        assignment.version == self.version
            && self.service.is_none_or(|only| only == assignment.service)
            && self.node.is_none_or(|only| only == node)
            && self.slot.is_none_or(|only| only == assignment.slot)
            && self.until.is_none_or(|until| now < until)
            && self.runs.is_none_or(|runs| restarts < runs)
    }
}

impl Process {
    fn step(
        &mut self,
        now: Ms,
        stops: bool,
        fault: Option<&Fault>,
        has_probe: bool,
        rng: &mut SimRng,
    ) {
        let exits = fault.is_some_and(|fault| now >= self.started + fault.run_ms.unwrap_or(0));
        if exits && !self.is_down {
            let Restart { delay_ms, max_delay_ms, .. } = Restart::default();
            let delay_ms = (delay_ms << self.restarts.min(10)).min(max_delay_ms);
            self.started = now + delay_ms * rng.between(80, 120) / 100;
            self.is_down = true;
        }
        self.state = match () {
            () if stops => ReplicaState::Ended,
            () if self.is_down => ReplicaState::Unhealthy,
            () if has_probe && (fault.is_some() || now < self.started + PROBE_MS) => {
                ReplicaState::Starting
            }
            () => ReplicaState::Healthy,
        };
    }
}
