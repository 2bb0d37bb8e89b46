//! When a service has to be looked at again, though no report or event concerns it.
//!
//! A look costs a pass over all replicas. The lease of a dead machine grows with the fleet, and so does the number of services
//! that wait for one: frequent looks at those would cost the square of the fleet's size.

use zlayer_core::rollout::{Wait, WaitFor};
use zlayer_core::service::ServiceRecord;
use zlayer_core::time::MonoMs;

use crate::reconcile::Change;

use super::fleet_state::FleetState;

/// Time after which a service is looked at again that waits for something, milliseconds. Chosen: well below what people
/// notice.
pub(super) const LOOK_MS: u64 = 200;

/// Time after which room is looked for again that others may have left, milliseconds. Chosen: it costs a look at all nodes.
pub(super) const ROOM_LOOK_MS: u64 = 2_000;

/// Longest time between two looks at a service that waits only for nodes or deadlines, milliseconds. Chosen.
const RARE_LOOK_MS: u64 = 10_000;

/// Fewest such looks within `healthy_within_ms`: each renews the time that a slot has to find a place. Chosen.
const RARE_LOOKS_MIN: u64 = 10;

/// Replicas from which on a service gathers its reports between two looks. Chosen: a look at fewer takes under 0.2 ms.
const PAUSED_FROM: usize = 200;

/// Longest pause, milliseconds. Chosen.
const PAUSE_MS_MAX: u64 = 500;

/// Return the least time between two looks at a service that reports ask for, milliseconds.
///
/// It is about a hundred times what a look takes. With many `waits` it is longer, since no single report matters much then.
pub(super) fn pause_ms(service: &ServiceRecord, waits: usize) -> u64 {
    match service.slots.len() {
        ..PAUSED_FROM => 0,
        slots => ((slots / 10).max(waits / 2) as u64).min(PAUSE_MS_MAX),
    }
}

/// Return when to look at a service again after this change; none if only a report, an event or a person can change anything.
pub(super) fn next_reconcile_at(
    fleet: &FleetState,
    service: &ServiceRecord,
    change: &Change,
    now: MonoMs,
) -> Option<MonoMs> {
    let spec = service.spec(change.rollout.target());
    let rare_ms = spec.map_or(0, |spec| spec.update.healthy_within_ms / RARE_LOOKS_MIN);
    let rare_ms = rare_ms.clamp(LOOK_MS, RARE_LOOK_MS);
    let at_deadline = |wait: &Wait| {
        wait.deadline.map_or(rare_ms, |at| at.since(now).saturating_add(1).clamp(LOOK_MS, rare_ms))
    };
    let look_ms = |wait: &Wait| match wait.what {
        WaitFor::Node { .. } | WaitFor::Settled { .. } => Some(at_deadline(wait)),
        // The worker's return and the node's loss are events.
        WaitFor::Health { node, .. } | WaitFor::Stop { node, .. } if fleet.is_silent(node) => {
            Some(at_deadline(wait))
        }
        WaitFor::OtherReplicas { .. } | WaitFor::Remaining { .. } | WaitFor::Report { .. } => {
            Some(at_deadline(wait).min(ROOM_LOOK_MS))
        }
        WaitFor::Restore { .. } => Some(LOOK_MS),
        _ => wait.deadline.map(|_| LOOK_MS),
    };
    let look_ms = change.waits.iter().filter_map(look_ms).min();
    let look_ms = if change.pending.is_empty() {
        look_ms
    } else {
        // No event tells of room that another service leaves.
        Some(look_ms.map_or(ROOM_LOOK_MS, |_| LOOK_MS))
    };
    look_ms.map(|ms| now.plus(ms.max(pause_ms(service, change.waits.len()))))
}
