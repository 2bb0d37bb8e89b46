//! Invariant: a task that is recorded as succeeded has run to completion and exited with 0, and
//! never starts again.
//!
//! A restore forgets what was recorded since the backup, so lanes from before the restore are
//! ignored.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::job::RunRecord;
use zlayer_core::record::NodeId;
use zlayer_core::resources::ServiceId;
use zlayer_core::service::ServiceRecord;

use crate::services::invariants::invariant::{CheckResult, Context, Invariant};
use crate::services::jobs::{TaskFact, TaskId};

#[derive(Default)]
pub(super) struct RecordedSuccess {
    /// [`Context::first_fence`] of the history to which `recorded` belongs.
    history: u64,
    /// Tasks that the control state has shown as succeeded at any time.
    recorded: BTreeSet<TaskId>,
    /// Number of successes that each run had at the last check.
    counted: BTreeMap<(ServiceId, u64), u32>,
    /// Tasks that have succeeded on a machine.
    succeeded: BTreeSet<TaskId>,
}

impl RecordedSuccess {
    fn follow_restore(&mut self, context: &Context<'_>) {
        if self.history != context.first_fence() {
            self.history = context.first_fence();
            self.recorded.clear();
            self.counted.clear();
        }
    }
}

impl Invariant for RecordedSuccess {
    fn name(&self) -> &'static str {
        "recorded_success"
    }

    fn check_state(&mut self, context: &Context<'_>) -> CheckResult {
        self.follow_restore(context);
        for (service, number, run) in context.runs() {
            let name = &service.name;
            let job = service.id;
            let before = self.counted.insert((job, number), run.succeeded).unwrap_or(0);
            if run.succeeded < before {
                return Err(format!("run {number} of {name} has forgotten successes"));
            }
            if run.succeeded == before {
                continue;
            }
            for index in succeeded(service, number, run) {
                let task = TaskId { job, run: number, index };
                if self.recorded.insert(task) && !self.succeeded.contains(&task) {
                    return Err(format!("task {index} of run {number} of {name} never succeeded"));
                }
            }
        }
        Ok(())
    }

    fn check_task(&mut self, context: &Context<'_>, node: NodeId, fact: TaskFact) -> CheckResult {
        self.follow_restore(context);
        match fact {
            TaskFact::Succeeded(task) => self.succeeded.extend([task]),
            TaskFact::Started { task, fence, .. } => {
                if fence >= self.history && self.recorded.contains(&task) {
                    return Err(format!("{task:?} starts again in lane {fence} on node {node}"));
                }
            }
        }
        Ok(())
    }
}

/// Return the indexes of the succeeded tasks: those that are not pending, in a lane or failed.
fn succeeded(service: &ServiceRecord, number: u64, run: &RunRecord) -> impl Iterator<Item = u32> {
    let handed = service.lanes_of(number).flat_map(|(_, _, lane)| &lane.tasks);
    let unfinished = run.pending.all().chain(handed.map(|range| range.tasks()));
    let failed = run.failures.iter().flat_map(|group| group.tasks.ranges().iter().copied());
    let others: Vec<(u32, u32)> =
        unfinished.map(|tasks| (tasks.first, tasks.last())).chain(failed).collect();
    (0..run.count)
        .filter(move |index| others.iter().all(|(first, last)| index < first || index > last))
}
