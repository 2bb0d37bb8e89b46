//! Limits the requests of one kind that are in flight, so that a burst of them delays no other call.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use zlayer_raft::ProposeError;

use super::lock_service::Answer;

/// Maximum number of requests in flight: half of a connection's calls.
const IN_FLIGHT_MAX: usize = 64;

/// Time without any response after which the queued requests fail, as those in flight do.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// Admits requests in the order of their arrival.
pub(super) struct RequestGate {
    permits: Semaphore,
    responses: AtomicU64,
}

/// Counts a request as in flight.
pub(super) struct InFlight<'a> {
    responses: &'a AtomicU64,
    _permit: SemaphorePermit<'a>,
}

impl Default for RequestGate {
    fn default() -> Self {
        Self { permits: Semaphore::new(IN_FLIGHT_MAX), responses: AtomicU64::new(0) }
    }
}

impl RequestGate {
    /// Wait until a request may be sent.
    ///
    /// # Errors
    /// `NoLeader`, if the requests ahead get no responses.
    pub(super) async fn enter(&self) -> Result<InFlight<'_>, Answer> {
        let responses = &self.responses;
        let mut turn = pin!(self.permits.acquire());
        loop {
            let before = responses.load(Ordering::Relaxed);
            match timeout(SILENCE_MAX, turn.as_mut()).await {
                Ok(Ok(permit)) => return Ok(InFlight { responses, _permit: permit }),
                Err(_) if responses.load(Ordering::Relaxed) != before => {}
                _ => return Err(Err(ProposeError::NoLeader.into())),
            }
        }
    }
}

impl InFlight<'_> {
    /// Let the next request in.
    pub(super) fn finish(self, answer: &Answer) {
        self.responses.fetch_add(u64::from(answer.is_ok()), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::{Instant, sleep};
    use zlayer_core::command::Outcome;

    use super::*;

    /// Send twenty rounds of requests that take 3 s each; return how many were admitted.
    async fn admitted(answer: Answer) -> usize {
        let gate = RequestGate::default();
        let requests = (0..20 * IN_FLIGHT_MAX).map(|_| async {
            let request = gate.enter().await.ok()?;
            sleep(Duration::from_secs(3)).await;
            request.finish(&answer);
            Some(())
        });
        join_all(requests).await.into_iter().flatten().count()
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_queue_fails_only_if_nothing_is_answered() {
        assert_eq!(admitted(Ok(Outcome::Done.into())).await, 20 * IN_FLIGHT_MAX);
        let began = Instant::now();
        assert_eq!(admitted(Err(ProposeError::NoLeader.into())).await, 4 * IN_FLIGHT_MAX);
        assert!(began.elapsed() < 2 * SILENCE_MAX);
    }
}
