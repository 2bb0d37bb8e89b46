//! Acquires locks, renews their leases, and reports when one is lost.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use zlayer_core::command::{HeldLock, Outcome, Refusal};
use zlayer_raft::ProposeError;

use super::hold_clock::HoldClock;
use super::lock_renewals::LockRenewals;
use super::lock_request::LockRequest;
use super::lock_service::{Answer, LockService};
use crate::answers::coordination::LockEnd;
use crate::completions::PendingCompletion;
use crate::requests::AdminResponse;

/// Time between two tries to renew. Several fit into the rest of a lease.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// A lease is renewed after the TTL divided by this.
const RENEW_DIVISOR: u32 = 3;

/// The holder gives up its lock early by the TTL divided by this, to allow for clock drift.
const MARGIN_DIVISOR: u32 = 10;

/// Number of consecutive grants that arrive too late before an acquisition fails.
const LATE_MAX: u32 = 3;

/// The locks that this process holds, and the requests that wait for one.
pub(crate) struct LockClient {
    service: Arc<dyn LockService>,
    /// Cancelled when a lock is released.
    held: Mutex<HashMap<HeldLock, CancellationToken>>,
    /// Cancelled when the caller gives up waiting, by ticket.
    waiting: Mutex<HashMap<u64, CancellationToken>>,
    renewals: LockRenewals,
    /// The clock that lease times refer to.
    clock: Arc<HoldClock>,
}

/// The lease of a lock that is held or waited for, as its holder counts it.
struct Lease {
    lock: HeldLock,
    ttl: Duration,
    /// When the lease expires unless it is renewed.
    ends: Duration,
    /// When the next renewal is due.
    next: Duration,
}

impl Lease {
    /// The lease that was granted to a request sent at `sent`.
    fn new(lock: HeldLock, ttl: Duration, sent: Duration) -> Self {
        let mut lease = Self { lock, ttl, ends: sent, next: sent };
        lease.renewed(sent);
        lease
    }

    fn renewed(&mut self, sent: Duration) {
        self.ends = lease_end(sent, self.ttl);
        self.next = sent + self.ttl / RENEW_DIVISOR;
    }
}

/// The answer to one request for a lock.
enum Acquisition {
    Granted(Lease),
    Queued(Lease),
    /// The lock is held, and the cluster's feature level has no queues yet.
    Busy,
}

/// When a lease that was requested at `sent` ends for its holder.
fn lease_end(sent: Duration, ttl: Duration) -> Duration {
    (sent + ttl).saturating_sub(ttl / MARGIN_DIVISOR)
}

impl LockClient {
    /// Make the client, and the task that renews its leases, which runs for ever.
    pub(crate) fn new(
        service: Arc<dyn LockService>,
        clock: Arc<HoldClock>,
    ) -> (Arc<Self>, impl Future<Output = ()> + Send + 'static) {
        let (renewals, sending) = LockRenewals::new(Arc::clone(&service));
        let suspends = Arc::clone(&clock).watch();
        let held = Mutex::default();
        let waiting = Mutex::default();
        let client = Arc::new(Self { service, held, waiting, renewals, clock });
        (client, join(sending, suspends).map(|((), ())| ()))
    }

    fn held(&self) -> MutexGuard<'_, HashMap<HeldLock, CancellationToken>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn waiting(&self) -> MutexGuard<'_, HashMap<u64, CancellationToken>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Register a request, so that it can be cancelled from now on.
    pub(crate) fn register(&self, ticket: u64) -> CancellationToken {
        let cancelled = CancellationToken::new();
        self.waiting().insert(ticket, cancelled.clone());
        cancelled
    }

    /// Cancel the request with this ticket. A lock that is held already stays held.
    pub(crate) fn cancel(&self, ticket: u64) {
        if let Some(cancelled) = self.waiting().get(&ticket) {
            cancelled.cancel();
        }
    }

    /// Acquire a lock and hold it until it is released or lost. `acquired` is completed with
    /// [`Outcome::Locked`] or with the failure; then `ended`, once the lock is no longer held, with
    /// a document: `lost` is the reason, or null if the lock was released.
    pub(crate) async fn hold(
        self: Arc<Self>,
        request: LockRequest,
        cancelled: CancellationToken,
        acquired: PendingCompletion,
        ended: PendingCompletion,
    ) {
        let granted = self.acquire(&request, &cancelled).await;
        self.waiting().remove(&acquired.ticket());
        let mut lease = match granted {
            Ok(granted) => granted,
            Err(result) => {
                acquired.complete(result);
                return ended.complete(Ok(AdminResponse::document(&LockEnd { lost: None })));
            }
        };
        let lock = lease.lock.clone();
        if cancelled.is_cancelled() {
            acquired.complete(self.release(lock).await);
            return ended.complete(Ok(AdminResponse::document(&LockEnd { lost: None })));
        }
        let released = CancellationToken::new();
        self.held().insert(lock.clone(), released.clone());
        acquired.complete(Ok(Outcome::Locked { fence: lock.fence }.into()));
        let lost = tokio::select! {
            () = released.cancelled() => None,
            reason = self.keep_renewing(&mut lease) => Some(reason),
        };
        self.held().remove(&lock);
        ended.complete(Ok(AdminResponse::document(&LockEnd { lost })));
    }

    /// Acquire a lock, and wait for it as long as the request says. Fails with the answer to the
    /// last request.
    async fn acquire(
        &self,
        request: &LockRequest,
        cancelled: &CancellationToken,
    ) -> Result<Lease, Answer> {
        let give_up = async {
            let waited = async {
                match request.wait_ms {
                    Some(wait_ms) => sleep(Duration::from_millis(wait_ms)).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = waited => {}
                () = cancelled.cancelled() => {}
            }
        };
        tokio::pin!(give_up);
        let mut queue = request.wait_ms != Some(0);
        loop {
            match self.request_lock(request, queue).await? {
                Acquisition::Granted(lease) => return Ok(lease),
                Acquisition::Queued(mut lease) => {
                    let lock = lease.lock.clone();
                    let is_held = tokio::select! {
                        biased;
                        () = &mut give_up => None,
                        is_granted = self.service.is_granted(&lock) => Some(is_granted),
                        why = self.keep_renewing(&mut lease) => {
                            tracing::debug!(lock = lock.name, why, "the place in a queue was lost");
                            Some(false)
                        }
                    };
                    match is_held {
                        Some(true) if self.clock.now() < lease.ends => return Ok(lease),
                        // Release first: the request may still have its place in the queue, and a
                        // new request would get the same place.
                        Some(_) => drop(self.release(lock).await.map_err(Err)?),
                        None => {
                            self.release(lock).await.map_err(Err)?;
                            // Ask once more without queueing, so that the final response says who
                            // holds the lock.
                            queue = false;
                        }
                    }
                }
                Acquisition::Busy => {
                    tokio::select! {
                        biased;
                        () = &mut give_up => queue = false,
                        () = sleep(RETRY_INTERVAL) => {}
                    }
                }
            }
        }
    }

    /// Ask for a lock. If it is granted too late to be of use, release it and ask again.
    async fn request_lock(
        &self,
        request: &LockRequest,
        queue: bool,
    ) -> Result<Acquisition, Answer> {
        let ttl = Duration::from_millis(request.ttl_ms);
        for _ in 0..LATE_MAX {
            let sent = self.clock.now();
            let answer = self.service.acquire(request, queue).await;
            let lease = |fence: &u64| {
                Lease::new(HeldLock { name: request.name.clone(), fence: *fence }, ttl, sent)
            };
            let (lease, acquisition): (_, fn(Lease) -> Acquisition) = match &answer {
                Ok(AdminResponse::Outcome(Outcome::Locked { fence })) => {
                    (lease(fence), Acquisition::Granted)
                }
                Ok(AdminResponse::Outcome(Outcome::Queued { fence, .. })) => {
                    (lease(fence), Acquisition::Queued)
                }
                // A server is too old for lock queues, so poll for the lock instead.
                Ok(AdminResponse::Outcome(Outcome::Refused {
                    refusal: Refusal::FeatureLevelTooLow { .. },
                })) if queue => return self.request_without_queue(request).await,
                _ => return Err(answer),
            };
            if self.clock.now() < lease.ends {
                return Ok(acquisition(lease));
            }
            let HeldLock { name, fence } = &lease.lock;
            tracing::warn!(lock = name, fence, "releasing a lock that was granted too late");
            self.release(lease.lock).await.map_err(Err)?;
        }
        Err(Err(ProposeError::NoLeader.into()))
    }

    async fn request_without_queue(&self, request: &LockRequest) -> Result<Acquisition, Answer> {
        match Box::pin(self.request_lock(request, false)).await {
            Err(Ok(AdminResponse::Outcome(Outcome::Refused {
                refusal: Refusal::LockHeld { .. },
            }))) => Ok(Acquisition::Busy),
            result => result,
        }
    }

    /// Renew a lease until that is no longer possible; return the reason.
    async fn keep_renewing(&self, lease: &mut Lease) -> String {
        let _holder = self.clock.hold();
        let mut last_error = "no server answered".to_owned();
        loop {
            self.clock.wait_until(lease.next.min(lease.ends)).await;
            let sent = self.clock.now();
            if sent >= lease.ends {
                return format!("it could not be renewed in time: {last_error}");
            }
            let answer = tokio::select! {
                biased;
                () = self.clock.wait_until(lease.ends) => None,
                answer = self.renewals.renew(lease.lock.clone()) => Some(answer),
            };
            match answer {
                Some(Ok(true)) => lease.renewed(sent),
                Some(Ok(false)) => return "the cluster released it".into(),
                Some(Err(error)) => {
                    last_error = error;
                    lease.next = self.clock.now() + RETRY_INTERVAL;
                }
                None => lease.next = lease.ends,
            }
        }
    }

    /// Release a lock, or leave its queue. It is not renewed any more from here on.
    pub(crate) async fn release(&self, lock: HeldLock) -> Answer {
        if let Some(released) = self.held().remove(&lock) {
            released.cancel();
        }
        self.service.release(lock).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_ends_for_its_holder_before_it_ends_for_the_leader() {
        // The leader counts the TTL from the arrival of the request.
        for ttl_ms in [1_000, 15_000, 3_600_000] {
            let sent = Duration::from_secs(7);
            let ttl = Duration::from_millis(ttl_ms);
            assert!(lease_end(sent, ttl) + ttl / 100 < sent + ttl, "{ttl:?}");
            assert!(lease_end(sent, ttl) > sent + ttl / 2, "{ttl:?}");
        }
    }
}
