//! Notes on work that a change continues: tasks that carry over, and runs that a retry queues
//! again.

use zlayer_core::advice::{Advice, AdviceVerb};
use zlayer_core::job::{JobVerb, Only};
use zlayer_core::names::qualified::local_name;
use zlayer_core::service::{ServiceRecord, ServiceVerb};
use zlayer_core::state::State;
use zlayer_requests::answers::services::{RevivedRun, ServiceChanged};
use zlayer_scheduler::scheduling::cancelled_for;

/// Maximum number of revived runs that a response lists. It keeps responses small.
const LISTED_MAX: usize = 1_000;

/// Maximum number of runs that the notes name.
pub(super) const NAMED_MAX: usize = 10;

/// Add to the response what a change carries over or revives. `after` is the changed job, which
/// `state` does not have yet.
pub(super) fn describe(
    state: &State,
    after: &ServiceRecord,
    verb: &ServiceVerb,
    response: &mut ServiceChanged,
) {
    match (verb, response.run) {
        (ServiceVerb::Job(JobVerb::Retry { .. }), Some(number)) => {
            let cancelled = cancelled_for(state, after, number).into_iter();
            let named = |(job, run): (&ServiceRecord, u64)| RevivedRun {
                job: local_name(&job.name).to_owned(),
                run,
            };
            response.revived = cancelled.take(LISTED_MAX).map(named).collect();
        }
        (ServiceVerb::Apply { spec, .. }, _) => {
            let notes = spec.only().and_then(|only| carried_over(state, after, only));
            response.notes.extend(notes.into_iter().flatten());
        }
        _ => {}
    }
}

fn carried_over(state: &State, after: &ServiceRecord, only: &Only) -> Option<Vec<String>> {
    let before = state.service(&after.name)?;
    let (&number, earlier) = before.job.as_ref()?.runs.last_key_value()?;
    let (_, run) = after.job.as_ref()?.runs.last_key_value()?;
    let chosen = only.tasks_after(earlier);
    let mut notes = Vec::new();
    if chosen.count() < run.count {
        let chosen_count = chosen.count();
        let total = run.count;
        notes.push(format!(
            "running {chosen_count} of {total} tasks; the others carry over from run {number}"
        ));
        let inputs = |service: &ServiceRecord, version| {
            service.spec(version).ok()?.job.as_ref()?.each.clone()
        };
        if inputs(before, earlier.version) != inputs(after, run.version) {
            notes.push(format!(
                "the lines of `each` have changed; the tasks that carry over ran with those of run {number}"
            ));
        }
    }
    if run.failed() > 0 {
        let failed = run.failed();
        notes.push(format!("{failed} of the others did not succeed, so this run will fail too"));
    }
    let mut saved = earlier.history.iter().flat_map(|history| history.checkpoints.keys());
    if saved.any(|index| chosen.contains(*index)) {
        let retry = Advice::new(AdviceVerb::JobRetry, &after.name).with(number);
        notes.push(format!(
            "the tasks start without the checkpoints of run {number}; {retry} goes on from those, with that run's code"
        ));
    }
    Some(notes)
}
