//! Decides when a service must be reconciled again even though no report or event concerns it.
//!
//! A reconciliation costs a pass over all replicas. The lease of a dead machine grows with the
//! fleet, and so does the number of services that wait for one: reconciling those frequently would
//! cost the square of the fleet's size.

use zlayer_core::rollout::{Wait, WaitFor};
use zlayer_core::service::ServiceRecord;
use zlayer_core::time::MonoMs;

use crate::reconcile::Change;

use super::fleet_state::FleetState;

/// Reconcile interval for a service that is waiting for something, in milliseconds. It is well
/// below what users notice.
pub(super) const POLL_MS: u64 = 200;

/// Interval for retrying placement, in case other work has freed capacity, in milliseconds. Each
/// retry scans all nodes.
pub(super) const PLACEMENT_RETRY_MS: u64 = 2_000;

/// Maximum reconcile interval for a service that waits only for nodes or deadlines, in
/// milliseconds.
const SLOW_POLL_MS: u64 = 10_000;

/// Minimum number of times that a waiting service is reconciled within `healthy_within_ms`. Each
/// reconciliation renews the deadline by which a slot has to find a node.
const SLOW_POLLS_MIN: u64 = 10;

/// Number of replicas from which a service batches its reports between reconciliations. With fewer
/// replicas, a reconciliation takes under 0.2 ms.
const BATCH_REPLICAS_MIN: usize = 200;

/// Upper limit of the pause between two reconciliations that reports trigger, in milliseconds.
const PAUSE_MS_MAX: u64 = 500;

/// Return the minimum time between two report-triggered reconciliations of a service, in
/// milliseconds.
///
/// The pause is about a hundred times as long as a reconciliation. With many `waits` it is longer,
/// since no single report matters much then.
pub(super) fn pause_ms(service: &ServiceRecord, waits: usize) -> u64 {
    match service.slots.len() {
        ..BATCH_REPLICAS_MIN => 0,
        slots => ((slots / 10).max(waits / 2) as u64).min(PAUSE_MS_MAX),
    }
}

/// Return when to reconcile a service again after this change; none if only a report, an event or
/// a person can change anything.
pub(super) fn next_reconcile_at(
    fleet: &FleetState,
    service: &ServiceRecord,
    change: &Change,
    now: MonoMs,
) -> Option<MonoMs> {
    let spec = service.spec(change.rollout.target());
    let slow_ms = spec.map_or(0, |spec| spec.update.healthy_within_ms / SLOW_POLLS_MIN);
    let slow_ms = slow_ms.clamp(POLL_MS, SLOW_POLL_MS);
    let at_deadline = |wait: &Wait| {
        wait.deadline.map_or(slow_ms, |at| at.since(now).saturating_add(1).clamp(POLL_MS, slow_ms))
    };
    let interval_ms = |wait: &Wait| match wait.what {
        WaitFor::Node { .. } | WaitFor::Settled { .. } | WaitFor::OtherDestination { .. } => {
            Some(at_deadline(wait))
        }
        // No frequent polling is needed: both the worker's return and the node's loss cause an
        // event.
        WaitFor::Health { node, .. } | WaitFor::Stop { node, .. } if fleet.is_silent(node) => {
            Some(at_deadline(wait))
        }
        WaitFor::OtherReplicas { .. }
        | WaitFor::OtherWork { .. }
        | WaitFor::Remaining { .. }
        | WaitFor::Report { .. }
        | WaitFor::Network { .. } => Some(at_deadline(wait).min(PLACEMENT_RETRY_MS)),
        WaitFor::Restore { .. } => Some(POLL_MS),
        _ => wait.deadline.map(|_| POLL_MS),
    };
    let interval_ms = change.waits.iter().filter_map(interval_ms).min();
    let interval_ms = if change.pending.is_empty() {
        interval_ms
    } else {
        // No event reports capacity that another service frees.
        Some(interval_ms.map_or(PLACEMENT_RETRY_MS, |_| POLL_MS))
    };
    interval_ms.map(|ms| now.plus(ms.max(pause_ms(service, change.waits.len()))))
}
