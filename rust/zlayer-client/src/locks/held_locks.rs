//! The locks that a process holds, with their deadlines, so that any thread can check a lock.

use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;
use zlayer_core::command::HeldLock;

use super::lease::Lease;

/// Number of abandoned locks that are remembered. Older ones expire with their TTL.
const ABANDONED_MAX: usize = 256;

/// Why a lock was taken out of [`HeldLocks`].
pub(super) enum Removal {
    Released,
    /// As `Released`, and nobody waits for a report of the end.
    Forgotten,
    /// A check found that the lease's deadline had passed.
    Expired,
}

struct Held {
    ends: Duration,
    /// Notifies the task that renews the lease.
    removal: oneshot::Sender<Removal>,
}

/// The held locks, and those that the servers may still record although they are not held.
#[derive(Default)]
pub(super) struct HeldLocks(Mutex<Locks>);

#[derive(Default)]
struct Locks {
    held: HashMap<HeldLock, Held>,
    abandoned: VecDeque<HeldLock>,
}

impl HeldLocks {
    fn locks(&self) -> MutexGuard<'_, Locks> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Add a lock; the receiver is told when the lock is removed.
    pub(super) fn insert(&self, lease: &Lease) -> oneshot::Receiver<Removal> {
        let (removal, removed) = oneshot::channel();
        self.locks().held.insert(lease.lock.clone(), Held { ends: lease.ends, removal });
        removed
    }

    /// Record the new deadline of a lease, if its lock is held.
    pub(super) fn extend(&self, lease: &Lease) {
        if let Some(held) = self.locks().held.get_mut(&lease.lock) {
            held.ends = lease.ends;
        }
    }

    /// Whether a lock is held at `now`. An expired lock is removed, so that a late renewal can't
    /// bring it back.
    pub(super) fn is_held(&self, lock: &HeldLock, now: Duration) -> bool {
        let mut locks = self.locks();
        // The receiver is gone if the core has stopped.
        let is_held =
            locks.held.get(lock).is_some_and(|held| now < held.ends && !held.removal.is_closed());
        if !is_held {
            locks.remove(lock, Removal::Expired);
        }
        is_held
    }

    /// Remove a lock, if it is held.
    pub(super) fn remove(&self, lock: &HeldLock, reason: Removal) {
        self.locks().remove(lock, reason);
    }

    /// Remember a lock that was lost, or whose release failed. The servers may keep it for another
    /// TTL, because a new leader restarts all leases.
    pub(super) fn abandon(&self, lock: HeldLock) {
        let abandoned = &mut self.locks().abandoned;
        if abandoned.len() == ABANDONED_MAX {
            abandoned.pop_front();
        }
        abandoned.push_back(lock);
    }

    /// Take the abandoned locks.
    pub(super) fn take_abandoned(&self) -> VecDeque<HeldLock> {
        std::mem::take(&mut self.locks().abandoned)
    }
}

impl Locks {
    fn remove(&mut self, lock: &HeldLock, reason: Removal) {
        if let Some(held) = self.held.remove(lock) {
            // The task may have ended.
            let _ = held.removal.send(reason);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_that_was_seen_expired_stays_lost() {
        let at = Duration::from_secs;
        let lock = HeldLock { name: "a".into(), fence: 7 };
        let mut lease = Lease::new(lock.clone(), at(10), at(0));
        let locks = HeldLocks::default();
        let mut removed = locks.insert(&lease);
        lease.renewed(at(3));
        locks.extend(&lease);
        assert!(locks.is_held(&lock, at(11)));
        assert!(!locks.is_held(&lock, at(13)));
        assert!(matches!(removed.try_recv(), Ok(Removal::Expired)));
        lease.renewed(at(11));
        locks.extend(&lease);
        assert!(!locks.is_held(&lock, at(13)));
    }
}
