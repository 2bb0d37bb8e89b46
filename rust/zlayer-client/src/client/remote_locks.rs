//! Lock operations over the network, for workers and clients.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::{join_all, select_all};
use tokio::sync::{Notify, oneshot};
use tokio::time::sleep;
use zlayer_core::command::{HeldLock, Outcome, Refusal};
use zlayer_core::names::keys::STORE_LEVEL;
use zlayer_core::record::LockMode;
use zlayer_wire::v1;

use super::calls::{Calls, Failed, Repeat, unless_unimplemented};
use crate::locks::{Answer, LOCKS_PER_CALL, LockRequest, LockService};
use crate::value_messages::mode_message;

/// Maximum wait of one long poll for locks. It is well below the idle timeout of a connection.
const AWAIT_MS: u64 = 30_000;

/// Time for other waiters to join a call that is about to be made.
const BATCH_DELAY: Duration = Duration::from_millis(2);

/// Time between two tries.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The waiters for locks. One call polls for all of them.
#[derive(Default)]
struct Waiters {
    waiting: Mutex<HashMap<HeldLock, oneshot::Sender<bool>>>,
    changed: Notify,
}

/// The [`LockService`] that calls one of the servers.
pub(super) struct RemoteLocks {
    calls: Calls,
    waiters: Arc<Waiters>,
}

impl Waiters {
    fn waiting(&self) -> MutexGuard<'_, HashMap<HeldLock, oneshot::Sender<bool>>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Tell a waiter whether it holds its lock.
    fn notify_waiter(&self, lock: &HeldLock, is_held: bool) {
        if let Some(waiter) = self.waiting().remove(lock) {
            // The waiter may have given up.
            let _ = waiter.send(is_held);
        }
    }

    /// Poll the cluster for the state of all awaited locks; runs for ever.
    async fn run(self: Arc<Self>, calls: Calls) {
        loop {
            sleep(BATCH_DELAY).await;
            let locks: Vec<v1::HeldLock> = {
                let mut waiting = self.waiting();
                waiting.retain(|_, waiter| !waiter.is_closed());
                waiting.keys().cloned().map(message).collect()
            };
            if locks.is_empty() {
                self.changed.notified().await;
                continue;
            }
            // Poll without waiting first, so that new waiters can interrupt only the long poll, and
            // delay no result.
            let answered = match self.poll_once(&calls, &locks, 0).await {
                Some(false) => tokio::select! {
                    () = self.changed.notified() => continue,
                    answered = self.poll_once(&calls, &locks, AWAIT_MS) => answered,
                },
                answered => answered,
            };
            if answered.is_none() {
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Poll once, for at most `wait_ms`; return whether any lock was granted or lost. `None` if no
    /// server responded.
    async fn poll_once(&self, calls: &Calls, locks: &[v1::HeldLock], wait_ms: u64) -> Option<bool> {
        let (number, client) = calls.channel.connection().await?;
        let parts = locks.chunks(LOCKS_PER_CALL).map(|part| {
            let mut client = client.clone();
            let locks = part.to_vec();
            Box::pin(
                async move { client.await_locks(v1::AwaitLocksRequest { locks, wait_ms }).await },
            )
        });
        let answers = async {
            if wait_ms == 0 { join_all(parts).await } else { vec![select_all(parts).await.0] }
        };
        let answers = tokio::select! {
            answers = answers => answers,
            // A renewal found that the server is silent.
            () = calls.channel.replaced(number) => return None,
        };
        let mut has_changes = false;
        for answer in answers {
            let v1::AwaitLocksResponse { held, gone } = answer.ok()?.into_inner();
            has_changes |= !(held.is_empty() && gone.is_empty());
            for lock in held {
                self.notify_waiter(&lock_from_wire(lock), true);
            }
            for lock in gone {
                self.notify_waiter(&lock_from_wire(lock), false);
            }
        }
        Some(has_changes)
    }
}

impl RemoteLocks {
    /// Make the service, and its task, which runs for ever.
    pub(super) fn new(calls: Calls) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let waiters = Arc::<Waiters>::default();
        let task = Arc::clone(&waiters).run(calls.clone());
        (Self { calls, waiters }, task)
    }

    async fn acquire_exclusive(
        &self,
        request: v1::AcquireLockRequest,
    ) -> Result<v1::AcquireLockResponse, Failed> {
        let acquired = self.calls.call(Repeat::Idempotent, |mut client| {
            let request = request.clone();
            async move { client.acquire_lock(request).await }
        });
        acquired.await
    }

    async fn acquire_in_mode(
        &self,
        lock: v1::AcquireLockRequest,
        mode: LockMode,
    ) -> Result<v1::AcquireLockResponse, Failed> {
        let request = v1::AcquireInModeRequest { lock: Some(lock), mode: Some(mode_message(mode)) };
        let acquired = self.calls.call(Repeat::Idempotent, |mut client| {
            let request = request.clone();
            async move { unless_unimplemented(client.acquire_in_mode(request).await) }
        });
        acquired.await?.and_then(|response| response.lock).ok_or_else(|| {
            // A server without this call can't be in a cluster at that level.
            let command = "acquire_in_mode".into();
            let refusal = Refusal::FeatureLevelTooLow {
                command,
                needed: STORE_LEVEL,
                level: STORE_LEVEL - 1,
            };
            Ok(Outcome::Refused { refusal }.into())
        })
    }
}

fn message(HeldLock { name, fence }: HeldLock) -> v1::HeldLock {
    v1::HeldLock { name, fence }
}

fn lock_from_wire(v1::HeldLock { name, fence }: v1::HeldLock) -> HeldLock {
    HeldLock { name, fence }
}

#[tonic::async_trait]
impl LockService for RemoteLocks {
    async fn acquire(&self, request: &LockRequest, queue: bool) -> Answer {
        let LockRequest { name, holder, owner, ttl_ms, mode, .. } = request.clone();
        let request = v1::AcquireLockRequest { name, holder, owner, ttl_ms, queue };
        let acquired = match mode {
            Some(mode) => self.acquire_in_mode(request, mode).await,
            None => self.acquire_exclusive(request).await,
        };
        match acquired {
            Ok(v1::AcquireLockResponse { fence, queued: false, .. }) => {
                Ok(Outcome::Locked { fence }.into())
            }
            Ok(v1::AcquireLockResponse { fence, ahead, .. }) => {
                Ok(Outcome::Queued { fence, ahead }.into())
            }
            Err(failed) => failed,
        }
    }

    async fn release(&self, lock: HeldLock) -> Answer {
        let request = v1::ReleaseLockRequest { lock: Some(message(lock)) };
        let released = self.calls.call(Repeat::Idempotent, |mut client| {
            let request = request.clone();
            async move { client.release_lock(request).await }
        });
        released.await.map_or_else(|failed| failed, |_| Ok(Outcome::Done.into()))
    }

    async fn renew(&self, locks: Vec<HeldLock>) -> Result<Vec<HeldLock>, String> {
        let request = v1::RenewLocksRequest { locks: locks.into_iter().map(message).collect() };
        let renewed = self.calls.call(Repeat::Idempotent, |mut client| {
            let request = request.clone();
            async move { client.renew_locks(request).await }
        });
        match renewed.await {
            Ok(v1::RenewLocksResponse { gone }) => {
                Ok(gone.into_iter().map(lock_from_wire).collect())
            }
            Err(Ok(refused)) => Err(format!("{refused:?}")),
            Err(Err(error)) => Err(error.to_string()),
        }
    }

    async fn is_granted(&self, lock: &HeldLock) -> bool {
        let (sender, turn) = oneshot::channel();
        self.waiters.waiting().insert(lock.clone(), sender);
        self.waiters.changed.notify_one();
        // An error means that the client has stopped.
        turn.await.unwrap_or(false)
    }

    fn hurry(&self) {
        self.calls.hurry();
    }
}
