//! Keeps waits for jobs from using up the streams between a follower and the leader.
//!
//! A wait is a long poll at the leader, on the connection that also carries writes and the renewals
//! of locks. Waits beyond a limit therefore poll this server's own state.

use std::time::Duration;

use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, sleep_until};
use zlayer_requests::JobQuery;
use zlayer_server_admin::services::job_queries::WAIT_MAX;
use zlayer_server_admin::services::state::Services;

/// Interval at which a wait beyond the limit checks its job.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Return a permit to wait at the leader. If there is none, wait here, and make `query` one that
/// the leader answers at once.
pub(super) async fn admit<'a>(
    services: &'a Services,
    query: &mut JobQuery,
) -> Option<SemaphorePermit<'a>> {
    if let Ok(permit) = services.job_waits.try_acquire() {
        return Some(permit);
    }
    let wait = Duration::from_millis(std::mem::take(&mut query.wait_ms));
    let end = Instant::now() + wait.min(WAIT_MAX);
    loop {
        sleep_until(end.min(Instant::now() + POLL_INTERVAL)).await;
        let state = &services.common.state;
        let revision = state.with_state(|state| Some(state.service(&query.name)?.revision));
        if revision != Some(query.after_revision) || Instant::now() >= end {
            return None;
        }
    }
}
