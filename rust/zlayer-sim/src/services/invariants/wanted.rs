//! A worker stops nothing that is assigned to it: not when it starts, not when it was cut off.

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
