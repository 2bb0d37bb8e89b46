//! Invariant: the log forgets a replica, and frees its resources, only after the replica has exited
//! or its node was lost.

use zlayer_core::record::Liveness;
use zlayer_core::service::{ServiceRecord, ServiceStep};

use super::invariant::{CheckResult, Context, Invariant};

pub(super) struct Forgotten;

impl Invariant for Forgotten {
    fn name(&self) -> &'static str {
        "forgotten"
    }

    fn check_decision(
        &mut self,
        context: &Context<'_>,
        service: &ServiceRecord,
        step: &ServiceStep,
    ) -> CheckResult {
        for fence in &step.forget {
            let Some((_, replica)) = service.replica(*fence) else { continue };
            let node = replica.grant.node;
            let process = context.hosts.get(&node).and_then(|host| host.guard.processes.get(fence));
            // A worker that returns fetches its assignments, and stops all other replicas.
            let was_lost = context.state.node(node).is_some_and(|record| {
                record.liveness == Liveness::Unreachable || context.has_just_returned(node)
            });
            if !was_lost && process.is_some_and(super::super::guard::Process::is_alive) {
                return Err(format!("replica {fence} runs on node {node}"));
            }
        }
        Ok(())
    }
}
