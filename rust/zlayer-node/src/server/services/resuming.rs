//! What the answer to a change says about work that goes on: tasks that carry over, and runs that a retry revives.

use std::time::Duration;

use tokio::time::timeout;
use zlayer_core::advice::{Advice, AdviceVerb};
use zlayer_core::job::{JobVerb, Only};
use zlayer_core::qualified_name::{local_name, sibling};
use zlayer_core::scheduling::{cancelled_for, revives_runs};
use zlayer_core::service::{ServiceRecord, ServiceVerb};
use zlayer_core::state::State;

use super::state::Services;
use crate::answers::services::{RevivedRun, ServiceChanged};

/// Runs that an answer lists, and runs that its notes name. Chosen: an answer stays small.
const LISTED_MAX: (usize, usize) = (1_000, 10);

/// Time for which the answer to a retry waits for the revived runs. Chosen: each step of a pipeline takes one commit.
const REVIVAL_LIMIT: Duration = Duration::from_secs(5);

/// Add to the answer what a change takes over or brings back. `after` is the job with the change, which `state` does not have yet.
pub(super) fn describe(
    state: &State,
    after: &ServiceRecord,
    verb: &ServiceVerb,
    answer: &mut ServiceChanged,
) {
    match (verb, answer.run) {
        (ServiceVerb::Job(JobVerb::Retry { .. }), Some(number)) => {
            let cancelled = cancelled_for(state, after, number).into_iter();
            if revives_runs(state) {
                let named = |(job, run): (&ServiceRecord, u64)| RevivedRun {
                    job: local_name(&job.name).to_owned(),
                    run,
                };
                answer.revived = cancelled.take(LISTED_MAX.0).map(named).collect();
            } else {
                answer.notes.extend(cancelled.take(LISTED_MAX.1).map(|(job, run)| {
                    let retry = Advice::new(AdviceVerb::JobRetry, &job.name).with(run);
                    let name = local_name(&job.name);
                    format!("run {run} of {name} stays cancelled, because the cluster is not fully upgraded; {retry} queues it again")
                }));
            }
        }
        (ServiceVerb::Apply { spec, .. }, _) => {
            let notes = spec.only().and_then(|only| carried_over(state, after, only));
            answer.notes.extend(notes.into_iter().flatten());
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
        let (some, all) = (chosen.count(), run.count);
        notes.push(format!(
            "running {some} of {all} tasks; the others carry over from run {number}"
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

/// Wait until the runs that a committed retry is expected to revive are reopened, and leave out those that are not.
///
/// Otherwise a caller that goes on to wait for the last step of its pipeline could still find it cancelled.
pub(super) async fn confirm_revivals(services: &Services, answer: &mut ServiceChanged) {
    if answer.revived.is_empty() {
        return;
    }
    let retried = answer.name.clone();
    let is_back = |one: &RevivedRun| {
        services.common.state.with_state(|state| {
            let job = state.service(&sibling(&retried, &one.job)).and_then(|one| one.job.as_ref());
            let run = job.and_then(|job| job.runs.get(&one.run));
            let retry = state.service(&retried).and_then(|one| one.job.as_ref());
            let retry = retry.and_then(|job| job.runs.get(&answer.run?));
            // The retry may have failed already, and cancelled it once more.
            run.zip(retry)
                .is_some_and(|(run, retry)| run.revives && run.created_ms >= retry.created_ms)
        })
    };
    let mut decisions = services.decisions.subscribe();
    let all_back =
        async { while !answer.revived.iter().all(is_back) && decisions.changed().await.is_ok() {} };
    // The leader goes on with those that are late.
    let _ = timeout(REVIVAL_LIMIT, all_back).await;
    let back: Vec<RevivedRun> = answer.revived.iter().filter(|one| is_back(one)).cloned().collect();
    let first = back.iter().take(LISTED_MAX.1).map(|one| format!("{} (run {})", one.job, one.run));
    let more = if back.len() > LISTED_MAX.1 { " and others" } else { "" };
    let names = first.collect::<Vec<_>>().join(", ");
    if !back.is_empty() {
        answer
            .notes
            .push(format!("the runs that were cancelled for it are queued again: {names}{more}"));
    }
    answer.revived = back;
}
