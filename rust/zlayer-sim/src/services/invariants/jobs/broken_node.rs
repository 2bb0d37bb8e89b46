//! Invariant: a run avoids a node on which its program cannot work. Once the log shows three
//! different tasks that failed there, and one that succeeded on a schedulable node, the broken node
//! gets no more tasks and its failures use up no task's last attempt. Without retries, a failed
//! task never runs again.
//!
//! The program tells which nodes are broken. The outcomes are counted here, independently of the
//! run's history.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::job::{JobRecord, JobStep, TaskEnd};
use zlayer_core::record::{Liveness, NodeId};
use zlayer_core::resources::ServiceId;
use zlayer_core::service::{ServiceRecord, ServiceStep};

use crate::Ms;
use crate::services::invariants::invariant::{CheckResult, Context, Invariant};
use crate::services::jobs::Program;

/// Time for which a node must have been open to new tasks before this check expects the leader to
/// have known that. A log entry is committed some time after the leader has decided it.
const OPEN_MS: Ms = 10_000;

/// The outcomes that the log has recorded for a run since it was last opened.
#[derive(Default)]
struct Recorded {
    failed: BTreeMap<NodeId, BTreeSet<u32>>,
    succeeded_on: BTreeSet<NodeId>,
    /// Tasks that have run and failed.
    spent: BTreeSet<u32>,
}

#[derive(Default)]
pub(super) struct BrokenNode {
    /// The recorded outcomes of each run. The key is [`Context::first_fence`], the job, the run's
    /// number, and the time at which the run was last opened.
    runs: BTreeMap<(u64, ServiceId, u64, u64), Recorded>,
    /// Time since which each node has continuously been schedulable.
    open_since: BTreeMap<NodeId, Ms>,
}

impl Invariant for BrokenNode {
    fn name(&self) -> &'static str {
        "broken_node"
    }

    fn check_state(&mut self, context: &Context<'_>) -> CheckResult {
        let nodes = context.state.nodes();
        let open = nodes
            .filter(|node| node.liveness == Liveness::Ready && !node.draining && !node.cordoned);
        let since = |id| self.open_since.get(&id).copied().unwrap_or(context.now);
        self.open_since = open.map(|node| (node.id, since(node.id))).collect();
        Ok(())
    }

    fn check_decision(
        &mut self,
        context: &Context<'_>,
        service: &ServiceRecord,
        step: &ServiceStep,
    ) -> CheckResult {
        // A step that gives up a node is refused if the node is back.
        let Some(job_step) = step.job.as_ref().filter(|_| step.lost.is_empty()) else {
            return Ok(());
        };
        let mut after = service.clone();
        if after.take_step(step, &mut context.state.last_fence()).is_err() {
            return Ok(());
        }
        let before = service.job.iter().flat_map(JobRecord::unfinished);
        for (number, run) in before {
            let Ok(spec) = service.spec(run.version) else { continue };
            let Some(declared) = spec.job.as_ref().filter(|job| !job.gang) else { continue };
            let key = (context.first_fence(), service.id, number, run.created_ms.0);
            let recorded = self.runs.entry(key).or_default();
            recorded.count(service, number, job_step);
            let is_open =
                |node| self.open_since.get(node).is_some_and(|at| at + OPEN_MS < context.now);
            let has_other = recorded.succeeded_on.iter().any(is_open);
            let is_blamed = |node: NodeId| {
                let failed = recorded.failed.get(&node).map_or(0, BTreeSet::len);
                has_other && failed >= 3 && Program::from_spec(spec).is_broken_on(node)
            };
            let fail =
                |message: String| Err(format!("run {number} of {}: {message}", service.name));
            for (slot, replica, _) in after.lanes_of(number) {
                let node = replica.grant.node;
                for &(_, first, count) in
                    job_step.assign.iter().filter(|assignment| assignment.0 == slot)
                {
                    if is_blamed(node) {
                        return fail(format!("task {first} goes to the broken node {node}"));
                    }
                    let repeated = recorded.spent.range(first..first + count).next();
                    if let Some(task) = repeated.filter(|_| declared.retries == 0) {
                        return fail(format!("task {task} is repeated without a retry"));
                    }
                }
            }
            let run = after.job.as_ref().and_then(|job| job.runs.get(&number));
            let run = run.filter(|run| run.halt.is_none() && declared.retries > 0);
            let mut lost = run.iter().flat_map(|run| &run.failures).map(|group| &group.first);
            if let Some(last) = lost.find(|last| is_blamed(last.node)) {
                return fail(format!("{last:?} was the last attempt, and on a broken node"));
            }
        }
        Ok(())
    }
}

impl Recorded {
    fn count(&mut self, service: &ServiceRecord, number: u64, step: &JobStep) {
        for (slot, replica, lane) in service.lanes_of(number) {
            let node = replica.grant.node;
            let mut lane = lane.clone();
            for (_, outcome) in
                step.outcomes.iter().filter(|(outcome_slot, _)| *outcome_slot == slot)
            {
                let tasks =
                    lane.take(outcome).into_iter().flat_map(|range| range.first..=range.last());
                let tasks: Vec<u32> = tasks.collect();
                match &outcome.end {
                    TaskEnd::Succeeded => self.succeeded_on.extend([node]),
                    end if end.is_failure() => {
                        self.failed.entry(node).or_default().extend(&tasks);
                        self.spent.extend(tasks.iter().filter(|_| end.has_run()));
                    }
                    _ => {}
                }
            }
        }
    }
}
