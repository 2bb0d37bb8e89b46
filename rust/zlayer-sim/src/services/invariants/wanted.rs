//! Invariant: a worker never stops a replica that it is assigned to run, even after a restart or a
//! network cut.

use zlayer_core::record::NodeId;

use super::invariant::{CheckResult, Context, Invariant};

pub(super) struct Wanted;

impl Invariant for Wanted {
    fn name(&self) -> &'static str {
        "wanted"
    }

    fn check_stop(&mut self, context: &Context<'_>, node: NodeId, fence: u64) -> CheckResult {
        let Some(assigned) = context.state.assignments(node) else { return Ok(()) };
        match assigned.items().find(|assignment| assignment.fence == fence && !assignment.stopping)
        {
            Some(_) => Err(format!("node {node} stops replica {fence}, which it is to run")),
            None => Ok(()),
        }
    }
}
