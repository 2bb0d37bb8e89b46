//! Invariant: after a quiet period, exactly the declared replicas run and are healthy, and the
//! planner makes no more changes.

use std::collections::BTreeSet;

use zlayer_core::rollout::Phase;
use zlayer_core::service::{Kind, ServiceRecord, ServiceStep};

use super::invariant::{CheckResult, Context, Invariant};
use crate::Ms;
use crate::services::specs::NAMES;

/// Time that the cluster has to reach its declared state.
pub(in crate::services) const SETTLE_MS: Ms = 240_000;

pub(in crate::services) struct Convergence;

impl Invariant for Convergence {
    fn name(&self) -> &'static str {
        "convergence"
    }

    fn check_state(&mut self, context: &Context<'_>) -> CheckResult {
        if !is_settled(context) {
            return Ok(());
        }
        let mut assigned = BTreeSet::new();
        for name in NAMES {
            let service = context.state.service(name).ok_or_else(|| format!("{name} is gone"))?;
            let replicas =
                check(context, service).map_err(|message| format!("{name}: {message}"))?;
            assigned.extend(replicas);
        }
        for (node, host) in context.hosts {
            let mut running = host.guard.processes.iter().filter(|(_, process)| process.is_alive());
            if let Some((fence, _)) =
                running.find(|(fence, _)| !assigned.contains(&(*node, **fence)))
            {
                return Err(format!("replica {fence} runs on node {node}, and is not assigned"));
            }
        }
        Ok(())
    }

    fn check_decision(
        &mut self,
        context: &Context<'_>,
        service: &ServiceRecord,
        _step: &ServiceStep,
    ) -> CheckResult {
        if is_settled(context) {
            return Err(format!("{} changes without a cause", service.name));
        }
        Ok(())
    }
}

/// Whether the cluster has had enough time to reach its declared state.
pub(super) fn is_settled(context: &Context<'_>) -> bool {
    context.quiet_since.is_some_and(|since| context.now > since + SETTLE_MS)
}

/// Check one service; return the node and the fence of each replica.
fn check(context: &Context<'_>, service: &ServiceRecord) -> Result<BTreeSet<(u64, u64)>, String> {
    if service.rollout.phase != Phase::Done {
        return Err(format!("its rollout is {:?}", service.rollout.phase));
    }
    let kind = service.spec(service.rollout.target()).map_err(|error| error.to_string())?.kind;
    let wanted = match kind {
        Kind::Service | Kind::Job => service.wanted as usize,
        Kind::PerNode => context.hosts.len(),
    };
    let target = service.rollout.target();
    let assigned =
        service.replicas().filter(|(_, replica)| !replica.stopping && replica.version == target);
    let assigned: BTreeSet<(u64, u64)> =
        assigned.map(|(_, replica)| (replica.grant.node, replica.fence)).collect();
    if assigned.len() != wanted {
        return Err(format!("{wanted} wanted, {assigned:?} assigned"));
    }
    let is_healthy = |(node, fence): &&(u64, u64)| {
        let process = context.hosts.get(node).and_then(|host| host.guard.processes.get(fence));
        process.is_some_and(|process| process.is_healthy(context.now))
    };
    match assigned.iter().find(|placement| !is_healthy(placement)) {
        Some(placement) => Err(format!("the replica (node, fence) {placement:?} is not healthy")),
        None => Ok(assigned),
    }
}
