//! Invariant: each scheduled time (*instant*) gets exactly one run, which is not early, or is
//! counted as missed or skipped.
//!
//! The instants are computed here, independently of the core's calendar. A restore rewinds a
//! schedule to the time of the backup.

use std::collections::BTreeMap;

use zlayer_core::job::JobRecord;
use zlayer_core::resources::ServiceId;
use zlayer_core::service::Intent;

use crate::Ms;
use crate::journal::EPOCH_MS;
use crate::services::invariants::invariant::{CheckResult, Context, Invariant};
use crate::services::jobs::specs::{CLOCK_OFF_MS, PERIOD_MS};

/// Longest time for which a schedule may not advance: its period, a few elections and slow commits.
const STILL_MS: Ms = PERIOD_MS + 30_000;

/// The state of a schedule at the last check.
#[derive(Clone, Copy)]
struct Position {
    next: Option<u64>,
    /// Time since which `next` has not changed.
    since: Ms,
    last_run: u64,
    /// Instants that were missed or skipped.
    left_out: u64,
}

#[derive(Default)]
pub(super) struct Instants {
    /// The last known state of each schedule, keyed by [`Context::first_fence`] and the job.
    positions: BTreeMap<(u64, ServiceId), Position>,
}

impl Invariant for Instants {
    fn name(&self) -> &'static str {
        "instants"
    }

    fn check_state(&mut self, context: &Context<'_>) -> CheckResult {
        for service in context.state.services_after("") {
            let has_schedule = service.job_spec().is_some_and(|spec| spec.schedule.is_some());
            let Some(job) = service.job.as_ref().filter(|_| has_schedule) else { continue };
            let mut position = Position {
                next: job.next_run_ms.map(|at| at.0),
                since: context.now,
                last_run: job.last_run,
                left_out: job.totals.missed + job.totals.skipped,
            };
            let before =
                self.positions.entry((context.first_fence(), service.id)).or_insert(position);
            check(job, before, &position, context.now)
                .map_err(|message| format!("{}: {message}", service.name))?;
            if position.next == before.next {
                position.since = before.since;
            }
            *before = position;
            if service.intent == Intent::Run && context.now > position.since + STILL_MS {
                return Err(format!(
                    "the schedule of {} stands at {:?}",
                    service.name, position.next
                ));
            }
        }
        Ok(())
    }
}

fn check(job: &JobRecord, before: &Position, after: &Position, now: Ms) -> CheckResult {
    let (Some(from), Some(to)) = (before.next, after.next) else { return Ok(()) };
    let passed = from..to.min(EPOCH_MS + now + CLOCK_OFF_MS + 1);
    let new = job.runs.range(before.last_run + 1..);
    let instants: Vec<u64> = new.filter_map(|(_, run)| Some(run.scheduled_ms?.0)).collect();
    let is_instant = |at: &u64| at.is_multiple_of(PERIOD_MS) && passed.contains(at);
    let left_out = after.left_out - before.left_out;
    let is_complete = from + (instants.len() as u64 + left_out) * PERIOD_MS == to;
    if is_complete && instants.iter().all(is_instant) && instants.is_sorted_by(|a, b| a < b) {
        return Ok(());
    }
    Err(format!("from {from} to before {to} it has runs for {instants:?}, and left out {left_out}"))
}
