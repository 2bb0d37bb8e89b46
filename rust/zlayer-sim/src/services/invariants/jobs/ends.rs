//! Invariant: every run makes progress, or waits for a real reason. After a quiet period all runs
//! have ended, except the run that can never fit.

use std::collections::BTreeMap;

use zlayer_core::job::RunRecord;
use zlayer_core::resources::ServiceId;
use zlayer_core::service::ServiceRecord;
use zlayer_core::time::MonoMs;
use zlayer_scheduler::placement::PlacementReason;
use zlayer_scheduler::reconcile::QueuePosition;

use crate::Ms;
use crate::services::invariants::convergence::is_settled;
use crate::services::invariants::invariant::{CheckResult, Context, Invariant, has_turn};
use crate::services::jobs::Lane;
use crate::services::jobs::specs::OVERSIZED;

/// Interval between checks.
const INTERVAL_MS: Ms = 1_000;

/// Longest time without progress and without a reason. It allows for one lane to stop and another
/// to start, on slow machines and across elections.
const STALL_MS: Ms = 45_000;

/// A run's numbers of successes, retries and permanent failures.
type Progress = (u32, u64, u32);

#[derive(Default)]
pub(super) struct Ends {
    /// Runs that had no reason to wait at the last check, by [`Context::first_fence`], job and
    /// number: their progress, and the time since which it has not changed.
    stalled: BTreeMap<(u64, ServiceId, u64), (Progress, Ms)>,
}

impl Invariant for Ends {
    fn name(&self) -> &'static str {
        "ends"
    }

    fn check_state(&mut self, context: &Context<'_>) -> CheckResult {
        if !context.now.is_multiple_of(INTERVAL_MS) {
            return Ok(());
        }
        let before = std::mem::take(&mut self.stalled);
        for (service, number, run) in context.runs() {
            let fail = |message: &str| {
                let lanes: Vec<_> =
                    service.lanes_of(number).map(|(_, replica, _)| replica).collect();
                let name = &service.name;
                let pending = &run.pending;
                Err(format!("run {number} of {name} {message}: {pending:?}, lanes {lanes:?}"))
            };
            let has_ended = run.ended_ms.is_some();
            let has_lanes = service.lanes_of(number).next().is_some();
            if is_settled(context) && (has_lanes || !has_ended && service.name != OVERSIZED) {
                return fail("is not over");
            }
            if has_ended && run.halt.is_none() && run.succeeded + run.failed() != run.count {
                return fail("has ended with tasks that have not");
            }
            if has_ended || has_reason(context, service, number, run) {
                continue;
            }
            let key = (context.first_fence(), service.id, number);
            let progress = (run.succeeded, run.retried, run.failed());
            let unchanged = before.get(&key).filter(|(old, _)| *old == progress);
            let since = unchanged.map_or(context.now, |(_, since)| *since);
            if context.now > since + STALL_MS {
                return fail("stands still without a reason");
            }
            self.stalled.insert(key, (progress, since));
        }
        Ok(())
    }
}

/// Whether a run waits for an earlier one, a running task, a silent node, the end of a back-off, or
/// room.
fn has_reason(
    context: &Context<'_>,
    service: &ServiceRecord,
    number: u64,
    run: &RunRecord,
) -> bool {
    if !has_turn(service, number) {
        return true;
    }
    let mut lanes = service.lanes_of(number).peekable();
    if lanes.peek().is_some() {
        return lanes.any(|(_, replica, _)| {
            context.hosts.get(&replica.grant.node).is_none_or(|host| {
                let lane = host.guard.lanes.get(&replica.fence);
                !host.is_connected(context.now) || lane.is_some_and(Lane::is_busy)
            })
        });
    }
    let Some(time) = context.time().filter(|_| run.halt.is_none()) else { return false };
    match run.pending.ready(time) {
        0 => run.pending.next_ready(time).is_some(),
        _ => lacks_room(context, service, number, run),
    }
}

/// Whether the leader reports that a run lacks capacity, and too few nodes are indeed free for it.
fn lacks_room(
    context: &Context<'_>,
    service: &ServiceRecord,
    number: u64,
    run: &RunRecord,
) -> bool {
    let (Some(planner), Ok(spec)) = (context.planner, service.spec(run.version)) else {
        return false;
    };
    let Some(memory) = planner.memory(&service.name) else { return false };
    let fleet = planner.fleet();
    let avoid = memory.avoid(number, MonoMs(context.now));
    let ahead = fleet.view.reservations.ahead_of(QueuePosition::of(service, number));
    let reserved: Vec<_> =
        ahead.filter(|_| spec.place.reserves_capacity()).map(|(id, _)| id).collect();
    let reasons = fleet.fleet.explain(service.id, &spec.demand(), None, &avoid);
    let free = reasons
        .iter()
        .filter(|(node, reason)| *reason == PlacementReason::NotChosen && !reserved.contains(node));
    let needed = if spec.job.as_ref().is_some_and(|job| job.gang) { run.count } else { 1 };
    memory.runs.iter().any(|(run_number, missing)| *run_number == number && *missing > 0)
        && free.count() < needed as usize
}
