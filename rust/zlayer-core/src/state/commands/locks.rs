//! Commands for locks, each with a holder, a fence and a queue. The leader tracks the leases of
//! holders and waiters in memory, and proposes a release when a lease expires.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::access::grant::ELECTION_PREFIX;
use crate::command::{HeldLock, Outcome, Refusal};
use crate::record::{Binding, LockRecord, LockWaiter};
use crate::state::control_state::{Applied, State};
use crate::state::rules;
use crate::state::shared_store::SharedStore;
use crate::state::value_store::check_key;

/// Maximum number of locks.
pub const LOCKS_MAX: usize = 10_000;

/// Maximum number of waiters for one lock.
pub const LOCK_WAITERS_MAX: usize = 10_000;

/// Shortest lease of a lock, milliseconds. This is somewhat longer than an election.
pub const LOCK_TTL_MS_MIN: u64 = 1_000;

/// Longest lease of a lock, milliseconds: an hour.
pub const LOCK_TTL_MS_MAX: u64 = 3_600_000;

/// Maximum size in bytes of an owner's description.
const OWNER_BYTES_MAX: usize = 128;

/// Check the fields of a lock that its holder chooses.
pub(in crate::state) fn check_lock(
    name: &str,
    holder: &str,
    owner: &str,
    ttl_ms: u64,
) -> Result<(), Refusal> {
    check_key("name", name)?;
    rules::check_jti(holder).map_err(|_| rules::invalid("holder", "32 lower-case hex digits"))?;
    if owner.len() > OWNER_BYTES_MAX || owner.chars().any(char::is_control) {
        let reason = format!("at most {OWNER_BYTES_MAX} bytes, no control characters");
        return Err(rules::invalid("owner", reason));
    }
    if !(LOCK_TTL_MS_MIN..=LOCK_TTL_MS_MAX).contains(&ttl_ms) {
        let reason = format!("{LOCK_TTL_MS_MIN} to {LOCK_TTL_MS_MAX}, got {ttl_ms}");
        return Err(rules::invalid("ttl_ms", reason));
    }
    Ok(())
}

/// Check a lock's record by the rules of the commands that create locks.
pub(in crate::state) fn check_record(lock: &LockRecord) -> Result<(), Refusal> {
    check_lock(&lock.name, &lock.holder, &lock.owner, lock.ttl_ms)?;
    check_waiters(lock.waiters.len())?;
    let mut waiters = lock.waiters.iter();
    waiters
        .try_for_each(|waiter| check_lock(&lock.name, &waiter.holder, &waiter.owner, waiter.ttl_ms))
}

fn check_waiters(count: usize) -> Result<(), Refusal> {
    if count <= LOCK_WAITERS_MAX {
        return Ok(());
    }
    let what = "waiters for a lock".into();
    Err(Refusal::LimitReached { what, limit: LOCK_WAITERS_MAX as u64 })
}

impl State {
    /// Grant the lock to `request` if it is free; otherwise enqueue the request if `queue` is set.
    /// This function assigns the request's fence.
    pub(in crate::state) fn acquire_lock(
        &mut self,
        name: &str,
        mut request: LockWaiter,
        queue: bool,
    ) -> Applied {
        check_lock(name, &request.holder, &request.owner, request.ttl_ms)?;
        request.fence = self.applied_index;
        let fence = request.fence;
        let Some(lock) = self.locks.get_mut(name) else {
            self.check_lock_capacity(name)?;
            self.grant_lock(name, request, VecDeque::new());
            return Ok(Outcome::Locked { fence });
        };
        if lock.holder == request.holder {
            return Ok(Outcome::Locked { fence: lock.fence });
        }
        if let Some(position) =
            lock.waiters.iter().position(|waiter| waiter.holder == request.holder)
        {
            return Ok(Outcome::Queued {
                fence: lock.waiters[position].fence,
                ahead: position as u64,
            });
        }
        if !queue {
            let owner = lock.owner.clone();
            let fence = lock.fence;
            return Err(Refusal::LockHeld { name: name.to_owned(), owner, fence });
        }
        let ahead = lock.waiters.len();
        check_waiters(ahead + 1)?;
        self.digest.fold(&(name, &request));
        Arc::make_mut(lock).waiters.push_back(request);
        self.locks_revision = self.applied_index;
        Ok(Outcome::Queued { fence, ahead: ahead as u64 })
    }

    fn check_lock_capacity<'a>(&'a self, name: &'a str) -> Result<(), Refusal> {
        let project =
            |lock: &'a str| self.project_of_key(lock.strip_prefix(ELECTION_PREFIX).unwrap_or(lock));
        let own_project = project(name);
        let held = self.locks.keys().filter(|&lock| project(lock) == own_project).map(|_| 1);
        let store = SharedStore { what: "locks", limit: LOCKS_MAX, used: self.locks.len() };
        store.admit(self.feature_level, 1, held)
    }

    /// Grant a free lock to `next`, with `waiters` as its queue.
    fn grant_lock(&mut self, name: &str, next: LockWaiter, waiters: VecDeque<LockWaiter>) {
        let LockWaiter { holder, owner, ttl_ms, fence } = next;
        let name = name.to_owned();
        let since_ms = self.now;
        let mut record = LockRecord {
            name: name.clone(),
            holder,
            owner,
            ttl_ms,
            fence,
            since_ms,
            waiters: VecDeque::new(),
        };
        // Hash the record without its waiters, which were hashed when they joined the queue.
        self.digest.fold(&record);
        record.waiters = waiters;
        self.locks.insert(name, Arc::new(record));
        self.locks_revision = self.applied_index;
    }

    pub(in crate::state) fn release_locks(&mut self, items: &[HeldLock]) -> Applied {
        if items.len() > LOCKS_MAX {
            let reason = format!("at most {LOCKS_MAX}, got {}", items.len());
            return Err(rules::invalid("items", reason));
        }
        let count = items.iter().filter(|item| self.release_lock(item)).count();
        Ok(Outcome::Released { count: count as u64 })
    }

    /// Release a holder's lock, or remove a waiter from the queue. Returns false if the fence
    /// matches neither.
    fn release_lock(&mut self, HeldLock { name, fence }: &HeldLock) -> bool {
        let Some(lock) = self.locks.get_mut(name) else { return false };
        if lock.fence != *fence {
            // Waiters are sorted by fence, because they queue in order of request.
            let Ok(position) = lock.waiters.binary_search_by_key(fence, |waiter| waiter.fence)
            else {
                return false;
            };
            Arc::make_mut(lock).waiters.remove(position);
            self.digest.fold(&(name, fence));
            self.locks_revision = self.applied_index;
            return true;
        }
        let mut waiters = std::mem::take(&mut Arc::make_mut(lock).waiters);
        self.locks.remove(name);
        self.digest.fold(&(name, fence));
        self.locks_revision = self.applied_index;
        self.delete_bound(&Binding::Lock { name: name.clone(), fence: *fence });
        if let Some(next) = waiters.pop_front() {
            self.grant_lock(name, next, waiters);
        }
        true
    }

    /// Return a lock's record, if it is held.
    pub fn lock(&self, name: &str) -> Option<&LockRecord> {
        self.locks.get(name).map(AsRef::as_ref)
    }

    /// Return the locks that are held, by name.
    pub fn locks(&self) -> impl Iterator<Item = &LockRecord> {
        self.locks.values().map(AsRef::as_ref)
    }

    /// Return the index of the last entry that changed the locks. After a restart, the result may
    /// be higher.
    pub fn locks_revision(&self) -> u64 {
        self.locks_revision
    }
}

impl LockRecord {
    /// Return the TTL of the holder or waiter with this fence.
    pub fn ttl_of(&self, fence: u64) -> Option<u64> {
        if self.fence == fence {
            return Some(self.ttl_ms);
        }
        let position = self.waiters.binary_search_by_key(&fence, |waiter| waiter.fence).ok()?;
        Some(self.waiters[position].ttl_ms)
    }

    /// Return the fence and the TTL of the holder and of each waiter.
    pub fn leases(&self) -> impl Iterator<Item = (u64, u64)> + '_ {
        let waiters = self.waiters.iter().map(|waiter| (waiter.fence, waiter.ttl_ms));
        std::iter::once((self.fence, self.ttl_ms)).chain(waiters)
    }
}
