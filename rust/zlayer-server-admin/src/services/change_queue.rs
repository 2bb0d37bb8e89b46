//! Serialises the requested changes of each service, in the order of their arrival.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{Mutex as Turn, OwnedMutexGuard, Semaphore, SemaphorePermit};

/// Maximum number of waiting changes for one service. Each takes a disk write, and the last must
/// still finish within its time limit.
const WAITING_MAX: usize = 2_000;

/// Maximum number of changes in flight from this server to the leader: half of a connection's
/// streams, so that lock renewals still get through.
const FORWARDED_MAX: usize = 512;

/// Limits the number of changes in flight to the leader.
#[derive(Debug)]
pub struct ForwardedChanges(Semaphore);

impl Default for ForwardedChanges {
    fn default() -> Self {
        Self(Semaphore::new(FORWARDED_MAX))
    }
}

impl ForwardedChanges {
    /// Wait for a permit, which is released when it is dropped.
    pub async fn enter(&self) -> Option<SemaphorePermit<'_>> {
        // The semaphore is never closed.
        self.0.acquire().await.ok()
    }
}

/// The running and waiting changes of each service.
#[derive(Debug, Default)]
pub(crate) struct ChangeQueue(Mutex<BTreeMap<String, Entry>>);

#[derive(Debug, Default)]
struct Entry {
    /// Number of changes, including the running one.
    changes: usize,
    turn: Arc<Turn<()>>,
}

/// Permission to change a service, until it is dropped.
#[derive(Debug)]
pub(crate) struct ChangePermit<'a> {
    _turn: OwnedMutexGuard<()>,
    _place: Place<'a>,
}

/// A change's place in the count of its [`Entry`]. Dropping it decrements the count.
#[derive(Debug)]
struct Place<'a> {
    queue: &'a ChangeQueue,
    service: &'a str,
}

impl ChangeQueue {
    fn entries(&self) -> MutexGuard<'_, BTreeMap<String, Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Wait until all earlier changes of the service have finished; `None` if too many are waiting
    /// already.
    pub(crate) async fn enter<'a>(&'a self, service: &'a str) -> Option<ChangePermit<'a>> {
        let turn = {
            let mut entries = self.entries();
            let entry = entries.entry(service.to_owned()).or_default();
            if entry.changes > WAITING_MAX {
                return None;
            }
            entry.changes += 1;
            Arc::clone(&entry.turn)
        };
        // From here on the count is decremented on drop, even if the caller is cancelled while
        // waiting.
        let place = Place { queue: self, service };
        Some(ChangePermit { _turn: turn.lock_owned().await, _place: place })
    }

    /// Number of changes of a service that are waiting for the running one.
    pub(crate) fn waiting(&self, service: &str) -> usize {
        self.entries().get(service).map_or(0, |entry| entry.changes.saturating_sub(1))
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut entries = self.queue.entries();
        if let Some(entry) = entries.get_mut(self.service) {
            entry.changes -= 1;
            if entry.changes == 0 {
                entries.remove(self.service);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use tokio::task::unconstrained;

    use super::*;

    #[tokio::test]
    async fn changes_of_one_service_are_made_in_order_and_one_too_many_is_refused() {
        let queue = ChangeQueue::default();
        let first = queue.enter("web").await;
        assert!(
            first.is_some() && queue.enter("mail").await.is_some(),
            "services don't wait for others"
        );
        let mut cx = Context::from_waker(Waker::noop());
        let mut waiting: Vec<_> =
            (0..WAITING_MAX).map(|_| Box::pin(unconstrained(queue.enter("web")))).collect();
        for change in &mut waiting {
            assert!(change.as_mut().poll(&mut cx).is_pending());
        }
        assert_eq!(queue.waiting("web"), WAITING_MAX);
        assert!(queue.enter("web").await.is_none());
        drop(first);
        assert!(waiting[1].as_mut().poll(&mut cx).is_pending(), "it is not its turn");
        assert!(waiting[0].as_mut().poll(&mut cx).is_ready());
        assert_eq!(queue.waiting("web"), WAITING_MAX - 1 - 1);
        drop(waiting);
        assert_eq!(queue.waiting("web"), 0);
        assert!(queue.entries().is_empty());
        assert!(pin!(queue.enter("web")).poll(&mut cx).is_ready());
    }
}
