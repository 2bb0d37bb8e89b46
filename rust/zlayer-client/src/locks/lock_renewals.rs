//! Renews the leases of locks in batches: renewals that arrive while a request is in flight go with
//! the next one.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use zlayer_core::command::HeldLock;

use super::lock_service::{LOCKS_PER_CALL, LockService};

/// Timeout of one request; its locks are then retried with the next one. It covers several
/// elections, and the time that a client needs to detect a silent server.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(2_500);

/// Whether the lock is still held, or why that is not known.
pub(crate) type Renewed = Result<bool, String>;

type Waiting = (HeldLock, oneshot::Sender<Renewed>);

/// The handle through which holders request renewals.
pub(crate) struct LockRenewals(mpsc::UnboundedSender<Waiting>);

impl LockRenewals {
    /// Make the sending end, and the task that sends the requests.
    pub(crate) fn new(
        service: Arc<dyn LockService>,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        // Bounded by the locks that are held: each has one renewal at a time.
        let (sender, receiver) = mpsc::unbounded_channel();
        (Self(sender), run(service, receiver))
    }

    /// Renew one lock.
    pub(crate) async fn renew(&self, lock: HeldLock) -> Renewed {
        let (answer, answered) = oneshot::channel();
        // Sending fails only if the server is stopping, and then the wait for the response fails
        // too.
        let _ = self.0.send((lock, answer));
        answered.await.unwrap_or_else(|_| Err("the server is shutting down".into()))
    }
}

async fn run(service: Arc<dyn LockService>, mut receiver: mpsc::UnboundedReceiver<Waiting>) {
    let mut batch = Vec::new();
    while receiver.recv_many(&mut batch, LOCKS_PER_CALL).await > 0 {
        let items: Vec<HeldLock> = batch.iter().map(|(lock, _)| lock.clone()).collect();
        let renewed = timeout(REQUEST_TIMEOUT, service.renew(items)).await;
        let gone = renewed.unwrap_or_else(|_| Err("no server answered".into()));
        for (lock, answer) in batch.drain(..) {
            let renewed = gone.as_ref().map(|gone| !gone.contains(&lock)).map_err(Clone::clone);
            // The holder may have gone.
            let _ = answer.send(renewed);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use std::sync::Mutex;

    use futures_util::future::join_all;

    use super::*;
    use crate::locks::LockRequest;
    use crate::locks::lock_service::Answer;

    /// Records the number of locks in each renewal, and reports the first lock as gone.
    #[derive(Default)]
    struct Counting(Mutex<Vec<usize>>);

    #[tonic::async_trait]
    impl LockService for Counting {
        async fn acquire(&self, _: &LockRequest, _: bool) -> Answer {
            unreachable!()
        }

        async fn release(&self, _: HeldLock) -> Answer {
            unreachable!()
        }

        async fn renew(&self, locks: Vec<HeldLock>) -> Result<Vec<HeldLock>, String> {
            self.0.lock().unwrap().push(locks.len());
            Ok(locks[..1].to_vec())
        }

        async fn is_granted(&self, _: &HeldLock) -> bool {
            unreachable!()
        }
    }

    #[tokio::test]
    async fn locks_that_are_due_together_are_renewed_by_one_request() {
        let service = Arc::new(Counting::default());
        let (renewals, task) = LockRenewals::new(service.clone());
        tokio::spawn(task);
        let locks = (0..100).map(|fence| HeldLock { name: format!("{fence}"), fence });
        let renewed = join_all(locks.map(|lock| renewals.renew(lock))).await;
        assert_eq!(*service.0.lock().unwrap(), [100]);
        assert_eq!(renewed[0], Ok(false));
        assert!(renewed[1..].iter().all(|result| *result == Ok(true)), "{renewed:?}");
    }
}
