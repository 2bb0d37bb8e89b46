//! Invariant: each start of a task has a higher fence than its previous start.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;

use crate::services::invariants::invariant::{CheckResult, Context, Invariant};
use crate::services::jobs::{TaskFact, TaskId};

#[derive(Default)]
pub(super) struct RisingFences {
    /// The fence of each task's last start.
    last: BTreeMap<TaskId, u64>,
}

impl Invariant for RisingFences {
    fn name(&self) -> &'static str {
        "rising_fences"
    }

    fn check_task(&mut self, context: &Context<'_>, node: NodeId, fact: TaskFact) -> CheckResult {
        let TaskFact::Started { task, fence, .. } = fact else { return Ok(()) };
        // A machine that has not learned of a restore keeps running lanes that the cluster does not
        // know.
        if fence < context.first_fence() {
            return Ok(());
        }
        match self.last.insert(task, fence) {
            Some(before) if before >= fence => {
                Err(format!("{task:?} starts on node {node} with fence {fence}, after {before}"))
            }
            _ => Ok(()),
        }
    }
}
