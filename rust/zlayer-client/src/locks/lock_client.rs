//! Acquires locks, renews their leases, reports when one is lost, and releases all of them when the
//! program closes.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{FutureExt, TryFutureExt};
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use zlayer_core::command::{HeldLock, Outcome, Refusal};
use zlayer_core::record::LockMode;
use zlayer_raft::ProposeError;
use zlayer_requests::AdminResponse;
use zlayer_requests::answers::coordination::LockEnd;

use super::held_locks::{HeldLocks, Removal};
use super::hold_clock::HoldClock;
use super::lease::Lease;
use super::lock_renewals::LockRenewals;
use super::lock_request::LockRequest;
use super::lock_service::{Answer, LockService};
use super::lock_tasks::LockTasks;
use super::request_gate::RequestGate;
use super::request_timeout::RequestTimeout;
use crate::completions::{Completions, PendingCompletion};

/// Time without a response after which a closing program stops releasing its locks. It leaves time
/// for the rest of a `close` that must return within 2 s.
pub const CLOSE_PATIENCE: Duration = Duration::from_millis(1_500);

/// Maximum number of acquisitions that wait for a lock.
const WAITING_MAX: usize = 4_096;

/// Time between two tries to renew. Several fit into the rest of a lease.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Number of consecutive grants that arrive too late before an acquisition fails.
const LATE_MAX: u32 = 3;

/// Why a lock is lost when its deadline passes.
const EXPIRED: &str = "it could not be renewed in time";

/// Why a lock is lost, or a wait ends, when the program closes.
const CLOSED: &str = "this program has closed the cluster or client meanwhile";

/// The locks that this process holds, and the requests that wait for one.
pub struct LockClient {
    service: Arc<dyn LockService>,
    held: HeldLocks,
    /// Cancelled when the caller no longer wants its lock, by ticket. Children of `closing`.
    wanted: Mutex<HashMap<u64, CancellationToken>>,
    /// Permits for acquisitions that may wait.
    waiting: Arc<Semaphore>,
    /// Paces the requests of those acquisitions.
    acquiring: RequestGate,
    releasing: RequestGate,
    renewals: LockRenewals,
    /// The clock that lease times refer to.
    clock: Arc<HoldClock>,
    closing: CancellationToken,
    tasks: Arc<LockTasks>,
}

/// The answer to one request for a lock.
enum Acquisition {
    Granted(Lease),
    Queued(Lease),
}

fn report_end(ended: PendingCompletion, lost: Option<String>) {
    ended.complete(Ok(AdminResponse::document(&LockEnd { lost })));
}

impl LockClient {
    /// Make the client, and the task that renews its leases, which runs for ever.
    pub fn new(
        service: Arc<dyn LockService>,
        clock: Arc<HoldClock>,
    ) -> (Arc<Self>, impl Future<Output = ()> + Send + 'static) {
        let (renewals, sending) = LockRenewals::new(Arc::clone(&service));
        let suspends = Arc::clone(&clock).watch();
        let client = Arc::new(Self {
            service,
            held: HeldLocks::default(),
            wanted: Mutex::default(),
            waiting: Arc::new(Semaphore::new(WAITING_MAX)),
            acquiring: RequestGate::default(),
            releasing: RequestGate::default(),
            renewals,
            clock,
            closing: CancellationToken::new(),
            tasks: Arc::default(),
        });
        let cleaning_up = Arc::clone(&client).release_abandoned_at_close();
        (client, async {
            tokio::join!(sending, suspends, cleaning_up);
        })
    }

    fn wanted(&self) -> MutexGuard<'_, HashMap<u64, CancellationToken>> {
        self.wanted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Return the task that acquires a lock, and holds it until it is released or lost; `None` if
    /// the request was refused at a limit.
    ///
    /// `ticket` is completed with [`Outcome::Locked`] or with the failure. `ended` is completed
    /// once the lock is no longer held, with a document: `lost` is the reason, or null if the lock
    /// was released or never held.
    pub fn hold(
        self: &Arc<Self>,
        completions: &Arc<Completions>,
        ticket: u64,
        ended: u64,
        request: LockRequest,
    ) -> Option<impl Future<Output = ()> + Send + use<>> {
        // A waiter has a limit of its own, so that it takes no capacity from short calls.
        let (acquired, place) = if request.wait_ms == Some(0) {
            (completions.begin(ticket)?, None)
        } else {
            let acquired = completions.begin_uncounted(ticket);
            let Ok(place) = Arc::clone(&self.waiting).try_acquire_owned() else {
                let what = "locks and elections that one client waits for".into();
                let refusal = Refusal::LimitReached { what, limit: WAITING_MAX as u64 };
                acquired.complete(Ok(Outcome::Refused { refusal }.into()));
                return None;
            };
            (acquired, Some(place))
        };
        let ended = completions.begin_uncounted(ended);
        let task = self.tasks.begin();
        let cancelled = self.closing.child_token();
        self.wanted().insert(ticket, cancelled.clone());
        let client = Arc::clone(self);
        Some(async move {
            let timeout = RequestTimeout::new(request.timeout_ms);
            let mut acquiring = pin!(client.acquire(&request, &cancelled, &timeout));
            let granted = tokio::select! {
                biased;
                granted = &mut acquiring => Some(granted),
                () = timeout.expired() => None,
            };
            drop(place);
            match granted {
                None => {
                    cancelled.cancel();
                    acquired.complete(Err(ProposeError::NoLeader.into()));
                    if let Ok(lease) = acquiring.await {
                        drop(client.send_release(lease.lock).await);
                    }
                    report_end(ended, None);
                }
                Some(Ok(lease)) if !cancelled.is_cancelled() => {
                    client.keep(lease, &cancelled, acquired, ended).await;
                }
                Some(Ok(lease)) => {
                    drop(client.send_release(lease.lock).await);
                    acquired.complete(client.answer_to_cancelled());
                    report_end(ended, None);
                }
                Some(Err(answer)) => {
                    acquired.complete(answer);
                    report_end(ended, None);
                }
            }
            client.wanted().remove(&ticket);
            drop(task);
        })
    }

    /// Withdraw the request with this ticket: leave the queue, or release the lock if it has been
    /// granted. The request's `ended` is completed once that is done.
    pub fn cancel(&self, ticket: u64) {
        if let Some(cancelled) = self.wanted().get(&ticket) {
            cancelled.cancel();
        }
    }

    fn answer_to_cancelled(&self) -> Answer {
        if self.is_closing() {
            return Err(ProposeError::stopped(&CLOSED).into());
        }
        Ok(Outcome::Done.into())
    }

    /// Whether a lock is still held, by the clock. Once this is false, it stays false.
    pub fn is_held(&self, lock: &HeldLock) -> bool {
        !self.is_closing() && self.held.is_held(lock, self.clock.now())
    }

    /// Report a grant, and renew the lock until it is released, lost or no longer wanted.
    async fn keep(
        &self,
        mut lease: Lease,
        cancelled: &CancellationToken,
        acquired: PendingCompletion,
        ended: PendingCompletion,
    ) {
        let lock = lease.lock.clone();
        let removed = self.held.insert(&lease);
        acquired.complete(Ok(Outcome::Locked { fence: lock.fence }.into()));
        let lost = tokio::select! {
            biased;
            removal = removed => match removal {
                Ok(Removal::Expired) => Some(EXPIRED.to_owned()),
                Ok(Removal::Forgotten) => return ended.discard(),
                _ => return report_end(ended, None),
            },
            () = cancelled.cancelled() => None,
            reason = self.keep_renewing(&mut lease) => Some(reason),
        };
        self.held.remove(&lock, Removal::Released);
        if self.is_closing() {
            // The holder is told first, since another process may get the lock right after.
            report_end(ended, lost.or_else(|| Some(CLOSED.into())));
            drop(self.send_release(lock).await);
        } else if lost.is_some() {
            self.held.abandon(lock);
            report_end(ended, lost);
        } else {
            drop(self.send_release(lock).await);
            report_end(ended, None);
        }
    }

    /// Acquire a lock, and wait for it as long as the request says. Fails with the answer to the
    /// last request.
    async fn acquire(
        &self,
        request: &LockRequest,
        cancelled: &CancellationToken,
        timeout: &RequestTimeout,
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
            match timeout.run(|| self.request_lock(request, queue, cancelled).boxed()).await? {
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
                    let leave_queue = || self.send_release(lock.clone()).map_err(Err).boxed();
                    match is_held {
                        Some(true) if self.clock.now() < lease.ends => {
                            if timeout.run(|| self.accept(request, &lock).boxed()).await? {
                                return Ok(lease);
                            }
                        }
                        // Release first: the request may still have its place in the queue, and a
                        // new request would get the same place.
                        Some(_) => drop(timeout.run(leave_queue).await?),
                        None => {
                            timeout.run(leave_queue).await?;
                            // Ask once more without queueing, so that the final response says who
                            // holds the lock.
                            queue = false;
                        }
                    }
                }
            }
        }
    }

    /// Accept a lock that was granted after a wait; return false if it has ended meanwhile.
    ///
    /// Only a claim tells the servers, so that an offer to a dead waiter uses up none of the item's
    /// attempts.
    async fn accept(&self, request: &LockRequest, lock: &HeldLock) -> Result<bool, Answer> {
        if !matches!(request.mode, Some(LockMode::Claim { .. })) {
            return Ok(true);
        }
        match self.service.acquire(request, false).await {
            Ok(AdminResponse::Outcome(Outcome::Locked { fence })) if fence == lock.fence => {
                Ok(true)
            }
            Ok(AdminResponse::Outcome(Outcome::Locked { fence })) => {
                self.send_release(HeldLock { fence, ..lock.clone() }).await.map_err(Err)?;
                Ok(false)
            }
            Ok(AdminResponse::Outcome(Outcome::Refused { refusal: Refusal::LockHeld { .. } })) => {
                Ok(false)
            }
            failed => {
                self.held.abandon(lock.clone());
                Err(failed)
            }
        }
    }

    /// Ask for a lock. If it is granted too late to be of use, release it and ask again.
    async fn request_lock(
        &self,
        request: &LockRequest,
        queue: bool,
        cancelled: &CancellationToken,
    ) -> Result<Acquisition, Answer> {
        let ttl = Duration::from_millis(request.ttl_ms);
        for _ in 0..LATE_MAX {
            let permit = tokio::select! {
                biased;
                () = cancelled.cancelled() => return Err(self.answer_to_cancelled()),
                // An acquisition that does not wait is a short call, and passes the waiters.
                () = std::future::ready(()), if request.wait_ms == Some(0) => None,
                permit = self.acquiring.enter() => Some(permit?),
            };
            let sent = self.clock.now();
            // This is not cancelled, because only the response says what has to be released.
            let answer = self.service.acquire(request, queue).await;
            if let Some(permit) = permit {
                permit.finish(&answer);
            }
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
                _ => return Err(answer),
            };
            if self.clock.now() < lease.ends {
                return Ok(acquisition(lease));
            }
            let HeldLock { name, fence } = &lease.lock;
            tracing::warn!(lock = name, fence, "releasing a lock that was granted too late");
            self.send_release(lease.lock).await.map_err(Err)?;
        }
        Err(Err(ProposeError::NoLeader.into()))
    }

    /// Renew a lease until that is no longer possible; return the reason.
    async fn keep_renewing(&self, lease: &mut Lease) -> String {
        let _holder = self.clock.hold();
        let mut last_error = "no server answered".to_owned();
        loop {
            self.clock.wait_until(lease.next.min(lease.ends)).await;
            let sent = self.clock.now();
            if sent >= lease.ends {
                return format!("{EXPIRED}: {last_error}");
            }
            let answer = tokio::select! {
                biased;
                () = self.clock.wait_until(lease.ends) => None,
                answer = self.renewals.renew(lease.lock.clone()) => Some(answer),
            };
            match answer {
                Some(Ok(true)) => {
                    lease.renewed(sent);
                    self.held.extend(lease);
                }
                Some(Ok(false)) => return "the cluster released it".into(),
                Some(Err(error)) => {
                    last_error = error;
                    lease.next = self.clock.now() + RETRY_INTERVAL;
                }
                None => lease.next = lease.ends,
            }
        }
    }

    /// Stop renewing a lock that a write has released, as the completion of an item does. Unless
    /// `reports_end`, the request's `ended` is not completed, which would wake an event loop.
    pub fn forget(&self, lock: &HeldLock, reports_end: bool) {
        self.held.remove(lock, if reports_end { Removal::Released } else { Removal::Forgotten });
    }

    /// Stop renewing a lock, and return the task that releases it.
    ///
    /// # Errors
    /// The task fails if the cluster does not confirm the release.
    pub fn release(
        self: &Arc<Self>,
        lock: HeldLock,
    ) -> impl Future<Output = Answer> + Send + use<> {
        let task = self.tasks.begin();
        self.held.remove(&lock, Removal::Released);
        let client = Arc::clone(self);
        async move {
            let answer = client.send_release(lock).await;
            drop(task);
            answer
        }
    }

    /// Ask the servers to release a lock, or to remove a waiter from its queue.
    async fn send_release(&self, lock: HeldLock) -> Answer {
        let answer = match self.releasing.enter().await {
            Ok(permit) => {
                let answer = self.service.release(lock.clone()).await;
                permit.finish(&answer);
                answer
            }
            Err(answer) => answer,
        };
        match answer {
            Ok(_) => self.tasks.record_response(),
            Err(_) => self.held.abandon(lock),
        }
        answer
    }

    fn release_abandoned_at_close(self: Arc<Self>) -> impl Future<Output = ()> {
        let task = self.tasks.begin();
        async move {
            self.closing.cancelled().await;
            let abandoned = self.held.take_abandoned().into_iter();
            join_all(abandoned.map(|lock| self.send_release(lock))).await;
            drop(task);
        }
    }

    /// Whether the program has begun to close.
    pub fn is_closing(&self) -> bool {
        self.closing.is_cancelled()
    }

    /// Start to release every lock and to leave every queue. Holders lose their locks, and
    /// acquisitions fail from now on.
    pub(crate) fn begin_closing(&self) {
        self.service.hurry();
        self.tasks.begin_closing();
        self.closing.cancel();
    }

    /// As [`LockClient::begin_closing`], and block until the servers have confirmed everything.
    /// Returns false once no server has responded for `patience`; the rest expires with its TTL.
    pub fn close(&self, patience: Duration) -> bool {
        self.begin_closing();
        self.tasks.wait(patience)
    }
}
