//! The first start of a singleton after a restore.
//!
//! A backup does not record where the singleton ran last. So the singleton starts only when each
//! node has reported that it runs no replica from before the restore, has been removed, or has been
//! lost for longer than the service's `disconnect` policy allows.

use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Wait, WaitFor};
use zlayer_core::service::{Intent, Spec};
use zlayer_core::time::MonoMs;

use super::observed::Unconfirmed;
use super::planted_bug::PlanBug;
use super::slots::Plan;

/// Extra time beyond its recorded TTL for which a lost node may hold a lease from before the
/// restore, in milliseconds. This is several times the default grace period.
const OLD_LEASE_MS: u64 = 60_000;

/// Return what a restored singleton waits for; none if it may start, and for all other services.
pub(super) fn wait_after_restore(plan: &Plan<'_>) -> Option<Wait> {
    let Plan { service, view, now, .. } = *plan;
    let is_held = service.id < view.first_service_since_restore
        && service.highest_fence == 0
        && service.intent == Intent::Run
        && service.wanted > 0
        && service.current_specs().any(|spec| spec.singleton);
    if !is_held || view.planted.is(PlanBug::BackupTrusted) {
        return None;
    }
    let awaited: Vec<(NodeId, MonoMs, Option<MonoMs>)> = view
        .unconfirmed
        .iter()
        .map(|(node, unconfirmed)| {
            (*node, unconfirmed.since, presumed_stopped_at(plan, *node, *unconfirmed))
        })
        .filter(|(_, _, deadline)| deadline.is_none_or(|at| now < at))
        .collect();
    // Name the node with the latest deadline, preferring a lost node, which may need an operator.
    let rank = |(node, _, deadline): &&(NodeId, MonoMs, Option<MonoMs>)| {
        (deadline.is_none(), *deadline, view.lost.contains_key(node))
    };
    let (node, since, deadline) = *awaited.iter().max_by_key(rank)?;
    Some(Wait { what: WaitFor::Restore { node, others: awaited.len() - 1 }, since, deadline })
}

/// Return when a lost node's worker will have stopped the singleton on its own; none if the node
/// is not lost, or may never do so.
fn presumed_stopped_at(plan: &Plan<'_>, node: NodeId, unconfirmed: Unconfirmed) -> Option<MonoMs> {
    let loss = plan.view.lost.get(&node)?;
    let mut times = plan.service.current_specs().map(Spec::given_up_after_ms);
    let longest = times.try_fold(0, |longest: u64, time| Some(longest.max(time?)))?;
    Some(loss.since.plus(unconfirmed.ttl_ms).plus(OLD_LEASE_MS).plus(longest))
}
