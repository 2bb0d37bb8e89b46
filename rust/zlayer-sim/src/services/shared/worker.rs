//! Model of a worker that is always connected. Its lanes follow the guard's real rules.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_scheduler::scheduling::{NodeReport, ReplicaState, ReplicaStatus};

use crate::Ms;
use crate::services::jobs::{Lane, TaskFact};

/// The environment variable that sets how long a job's lanes take to prepare.
pub(super) const PREPARE: &str = "PREPARE_MS";

/// Longest time from the stop signal to the end of a task.
const STOP_MS: Ms = 1_500;

/// A replica or a lane on its machine.
pub(super) struct Process {
    /// Qualified name of its service or job.
    pub(super) name: String,
    pub(super) cpu_millicores: u32,
    pub(super) ready_at: Ms,
    /// Time at which the process exits, once it has been told to stop.
    pub(super) ends_at: Option<Ms>,
    pub(super) lane: Option<Lane>,
}

#[derive(Default)]
pub(super) struct Worker {
    /// Processes by fence.
    pub(super) processes: BTreeMap<u64, Process>,
    /// The last report that the leader has received.
    pub(super) last_report: Option<NodeReport>,
}

impl Worker {
    /// Apply the assignments; return a report if it has changed. The fence of each interrupted task
    /// is appended to `interrupted`.
    pub(super) fn step(
        &mut self,
        (state, node, now): (&State, NodeId, Ms),
        facts: &mut Vec<TaskFact>,
        interrupted: &mut Vec<u64>,
    ) -> Option<NodeReport> {
        let assigned = state.assignments(node)?;
        let mut report = NodeReport { revision: assigned.revision(), ..NodeReport::default() };
        self.processes
            .retain(|fence, _| assigned.items().any(|assignment| assignment.fence == *fence));
        for assignment in assigned.items() {
            let fence = assignment.fence;
            let service = state.service_by_id(assignment.service)?;
            let spec = service.spec(assignment.version).ok()?;
            let process = self.processes.entry(fence).or_insert_with(|| Process {
                name: service.name.clone(),
                cpu_millicores: spec.place.cpu_millicores,
                ready_at: now + spec.env.get(PREPARE).and_then(|ms| ms.parse().ok()).unwrap_or(0),
                ends_at: None,
                lane: Lane::from_assignment(assignment, spec, None),
            });
            if assignment.stopping && process.ends_at.is_none() {
                let is_busy = process.lane.as_ref().is_some_and(Lane::is_busy);
                interrupted.extend(is_busy.then_some(fence));
                process.ends_at = Some(now + if is_busy { fence * 397 % STOP_MS } else { 0 });
            }
            let state = match process.ends_at {
                Some(at) if at <= now => ReplicaState::Ended,
                Some(_) => ReplicaState::Stopping,
                None if process.ready_at > now => ReplicaState::Installing,
                None => ReplicaState::Healthy,
            };
            if let (Some(lane), Some(handed)) = (&mut process.lane, &assignment.lane) {
                lane.assign(handed);
                match state {
                    ReplicaState::Ended => lane.stop(),
                    ReplicaState::Stopping => {}
                    _ => lane.step((now, now + 1), process.ready_at <= now, facts),
                }
                report.outcomes.extend(lane.outcomes());
            }
            let detail = String::new();
            let cause = None;
            let successor = None;
            report.replicas.push(ReplicaStatus {
                fence,
                state,
                restarts: 0,
                detail,
                cause,
                successor,
            });
        }
        (self.last_report.as_ref() != Some(&report))
            .then(|| self.last_report.insert(report).clone())
    }
}
