//! Invariant: the planner explains a service's placement with exactly one reason per node.

use super::invariant::{CheckResult, Context, Invariant};
use crate::Ms;

/// Interval between checks.
const INTERVAL_MS: Ms = 10_000;

pub(super) struct Reasons;

impl Invariant for Reasons {
    fn name(&self) -> &'static str {
        "reasons"
    }

    fn check_state(&mut self, context: &Context<'_>) -> CheckResult {
        let Some(planner) = context.planner.filter(|_| context.now.is_multiple_of(INTERVAL_MS))
        else {
            return Ok(());
        };
        for service in context.state.services_after("") {
            let (Ok(spec), Some(memory)) =
                (service.spec(service.rollout.target()), planner.memory(&service.name))
            else {
                continue;
            };
            let avoid = memory.failures.avoided(zlayer_core::time::MonoMs(context.now));
            let reasons = planner.fleet().fleet.explain(service.id, &spec.place, None, &avoid);
            let nodes: Vec<u64> = reasons.iter().map(|(node, _)| *node).collect();
            if !nodes.iter().eq(context.hosts.keys()) {
                return Err(format!("{} has reasons for the nodes {nodes:?}", service.name));
            }
        }
        Ok(())
    }
}
