//! The timeout of each request that an acquisition makes.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};
use zlayer_raft::{MembershipError, ProposeError};
use zlayer_requests::AdminError;

use super::lock_service::Answer;

/// Time between two tries.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Reports a request that takes too long, but never abandons it: only its response says whether a
/// lock was granted, and has to be released.
pub(super) struct RequestTimeout {
    limit: Option<Duration>,
    expired: Notify,
}

impl RequestTimeout {
    /// With `None`, requests have their default limits.
    pub(super) fn new(limit_ms: Option<u64>) -> Self {
        Self { limit: limit_ms.map(Duration::from_millis), expired: Notify::new() }
    }

    /// Wait until a request has exceeded the timeout.
    pub(super) async fn expired(&self) {
        self.expired.notified().await;
    }

    /// Make an idempotent request, and repeat it until the timeout while there is no leader.
    pub(super) async fn run<'a, T>(
        &self,
        request: impl Fn() -> BoxFuture<'a, Result<T, Answer>>,
    ) -> Result<T, Answer> {
        let Some(limit) = self.limit else { return request().await };
        let give_up = Instant::now() + limit;
        loop {
            let mut attempt = request();
            match timeout_at(give_up, &mut attempt).await {
                Ok(Err(Err(
                    AdminError::Log(ProposeError::NoLeader | ProposeError::NotLeader { .. })
                    | AdminError::Members(MembershipError::NoQuorum { .. }),
                ))) if Instant::now() + RETRY_INTERVAL < give_up => {}
                Ok(result) => return result,
                Err(_) => {
                    self.expired.notify_one();
                    return attempt.await;
                }
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}
