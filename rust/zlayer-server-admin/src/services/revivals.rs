//! Delays the response to a retry until the runs that it revives are queued again.

use std::time::Duration;

use tokio::time::timeout;
use zlayer_core::names::qualified::sibling;
use zlayer_requests::answers::services::{RevivedRun, ServiceChanged};

use super::resuming::NAMED_MAX;
use super::state::Services;

/// Maximum time to wait for the revived runs. Each step of a pipeline takes one commit.
const REVIVAL_LIMIT: Duration = Duration::from_secs(5);

/// Wait until the runs that a committed retry should revive are queued again, and remove the others
/// from the response.
///
/// Otherwise a caller that next waits for the last step of its pipeline could still find that step
/// cancelled.
pub(super) async fn confirm_revivals(services: &Services, response: &mut ServiceChanged) {
    if response.revived.is_empty() {
        return;
    }
    let retried = response.name.clone();
    let is_revived = |candidate: &RevivedRun| {
        services.common.state.with_state(|state| {
            let job = state
                .service(&sibling(&retried, &candidate.job))
                .and_then(|record| record.job.as_ref());
            let run = job.and_then(|job| job.runs.get(&candidate.run));
            let retry = state.service(&retried).and_then(|record| record.job.as_ref());
            let retry = retry.and_then(|job| job.runs.get(&response.run?));
            // Compare timestamps and not states: the retry may have failed already, and cancelled
            // the run again.
            run.zip(retry)
                .is_some_and(|(run, retry)| run.revives && run.created_ms >= retry.created_ms)
        })
    };
    let mut decisions = services.decisions.subscribe();
    let all_revived = async {
        while !response.revived.iter().all(is_revived) && decisions.changed().await.is_ok() {}
    };
    // The leader still revives the runs that are late.
    let _ = timeout(REVIVAL_LIMIT, all_revived).await;
    let revived: Vec<RevivedRun> =
        response.revived.iter().filter(|run| is_revived(run)).cloned().collect();
    let first = revived.iter().take(NAMED_MAX).map(|run| format!("{} (run {})", run.job, run.run));
    let more = if revived.len() > NAMED_MAX { " and others" } else { "" };
    let names = first.collect::<Vec<_>>().join(", ");
    if !revived.is_empty() {
        response
            .notes
            .push(format!("the runs that were cancelled for it are queued again: {names}{more}"));
    }
    response.revived = revived;
}
