//! Holds the answer to a retry back until the runs that it revives are queued again.

use std::time::Duration;

use tokio::time::timeout;
use zlayer_core::names::qualified::sibling;

use super::resuming::LISTED_MAX;
use super::state::Services;
use crate::answers::services::{RevivedRun, ServiceChanged};

/// Time for which the answer to a retry waits for the revived runs. Chosen: each step of a pipeline takes one commit.
const REVIVAL_LIMIT: Duration = Duration::from_secs(5);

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
