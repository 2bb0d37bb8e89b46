//! Commands for locks. A lock has a queue of requests, each with a fence, and the first few hold it:
//! as many as each of them allows. The leader tracks the leases of holders and waiters in memory,
//! and proposes a release when a lease expires.

use std::collections::VecDeque;
use std::sync::Arc;

use super::work_queues::check_queue;
use crate::access::grant::ELECTION_PREFIX;
use crate::command::{HeldLock, Outcome, Refusal};
use crate::names::work_queues::queue_of_lock;
use crate::record::{Binding, LockMode, LockRecord, LockWaiter};
use crate::state::control_state::{Applied, State};
use crate::state::limits::{ITEM_ATTEMPTS_MAX, LOCK_TTL_MS_MAX, LOCK_TTL_MS_MIN, PERMITS_MAX};
use crate::state::rules;
use crate::state::shared_store::SharedStore;
use crate::state::value_limits::ValueLimits;

/// Maximum number of locks.
pub const LOCKS_MAX: usize = 10_000;

/// Maximum number of waiters for one lock.
pub const LOCK_WAITERS_MAX: usize = 10_000;

/// Maximum size in bytes of an owner's description.
const OWNER_BYTES_MAX: usize = 128;

/// Check the fields of a lock that its holder chooses.
fn check_holder(holder: &str, owner: &str, ttl_ms: u64) -> Result<(), Refusal> {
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

/// Check that a mode is within its limits, and that claims and only claims ask for a queue's lock.
fn check_mode(name: &str, mode: Option<LockMode>) -> Result<(), Refusal> {
    let check_count = |field: &str, count: u32, max: u32| {
        if (1..=max).contains(&count) {
            return Ok(());
        }
        Err(rules::invalid(field, format!("1 to {max}, got {count}")))
    };
    match (mode, queue_of_lock(name)) {
        (Some(LockMode::Claim { attempts }), Some(queue)) => {
            check_queue(queue)?;
            check_count("attempts", attempts, ITEM_ATTEMPTS_MAX)
        }
        (Some(LockMode::Claim { .. }), None) | (_, Some(_)) => {
            Err(rules::invalid("name", "`claims of NAME/` is for work queues, and only for them"))
        }
        (Some(LockMode::Semaphore { permits }), None) => {
            check_count("permits", permits, PERMITS_MAX)
        }
        (Some(LockMode::Shared {}) | None, None) => Ok(()),
    }
}

/// Return how many of these requests hold a lock together, from the first on.
fn count_holders(modes: impl Iterator<Item = Option<LockMode>>) -> usize {
    let mut allowed = usize::MAX;
    let fits = |(earlier, mode): &(usize, Option<LockMode>)| {
        allowed = allowed.min(match *mode {
            None => 1,
            Some(LockMode::Semaphore { permits }) => permits as usize,
            Some(LockMode::Shared {} | LockMode::Claim { .. }) => usize::MAX,
        });
        *earlier < allowed
    };
    modes.enumerate().take_while(fits).count()
}

fn modes(lock: &LockRecord) -> impl Iterator<Item = Option<LockMode>> + '_ {
    lock.requests().map(|(_, mode)| mode)
}

/// Check a lock's record by the rules of the commands that create locks.
pub(in crate::state) fn check_record(lock: &LockRecord) -> Result<(), Refusal> {
    ValueLimits::FULL.check_key("name", &lock.name)?;
    check_holder(&lock.holder, &lock.owner, lock.ttl_ms)?;
    check_waiters(lock.waiters.len())?;
    modes(lock).try_for_each(|mode| check_mode(&lock.name, mode))?;
    let allowed = count_holders(modes(lock));
    if lock.holders > allowed || lock.holders < allowed && queue_of_lock(&lock.name).is_none() {
        return Err(rules::invalid("holders", format!("{allowed}, got {}", lock.holders)));
    }
    let mut waiters = lock.waiters.iter();
    waiters.try_for_each(|waiter| check_holder(&waiter.holder, &waiter.owner, waiter.ttl_ms))
}

fn check_waiters(count: usize) -> Result<(), Refusal> {
    if count <= LOCK_WAITERS_MAX {
        return Ok(());
    }
    let what = "waiters for a lock".into();
    Err(Refusal::LimitReached { what, limit: LOCK_WAITERS_MAX as u64 })
}

impl State {
    /// Grant the lock to `request` if there is room; otherwise enqueue the request if `queue` is
    /// set. This function assigns the request's fence.
    pub(in crate::state) fn acquire_lock(
        &mut self,
        name: &str,
        mut request: LockWaiter,
        queue: bool,
    ) -> Applied {
        self.value_limits().check_key("name", name)?;
        check_holder(&request.holder, &request.owner, request.ttl_ms)?;
        check_mode(name, request.mode)?;
        let fence = if let Some(fence) = self.earlier_request(name, &request.holder) {
            if let Some(work_queue) = queue_of_lock(name) {
                self.accept_item(work_queue, fence);
            }
            fence
        } else {
            request.fence = self.applied_index;
            self.join_lock(name, request, queue)?;
            self.applied_index
        };
        let ahead = |lock: &LockRecord| lock.position_of(fence)?.checked_sub(lock.holders);
        Ok(match self.lock(name).and_then(ahead) {
            Some(ahead) => Outcome::Queued { fence, ahead: ahead as u64 },
            None => Outcome::Locked { fence },
        })
    }

    /// Return the fence of a holder's request, if it has made one.
    fn earlier_request(&self, name: &str, holder: &str) -> Option<u64> {
        let lock = self.lock(name)?;
        if lock.holder == holder {
            return Some(lock.fence);
        }
        lock.waiters.iter().find(|waiter| waiter.holder == holder).map(|waiter| waiter.fence)
    }

    /// Add a new request to a lock.
    fn join_lock(&mut self, name: &str, request: LockWaiter, queue: bool) -> Result<(), Refusal> {
        let lock = self.lock(name);
        let work_queue = queue_of_lock(name);
        let has_room = lock.is_none_or(|lock| {
            lock.waiter_count() == 0
                && count_holders(modes(lock).chain([request.mode])) > lock.holders
        }) && work_queue.is_none_or(|work_queue| self.has_ready_item(work_queue));
        if !has_room && !queue {
            let (owner, fence) = lock.map_or_default(|lock| (lock.owner.clone(), lock.fence));
            return Err(Refusal::LockHeld { name: name.to_owned(), owner, fence });
        }
        let fence = request.fence;
        if let Some(lock) = self.locks.get_mut(name) {
            check_waiters(lock.waiters.len() + 1)?;
            self.digest.fold(&(name, &request));
            Arc::make_mut(lock).waiters.push_back(request);
            self.locks_revision = self.applied_index;
        } else {
            self.check_lock_capacity(name)?;
            self.insert_lock(name, request, VecDeque::new(), 0);
        }
        match work_queue {
            Some(work_queue) if has_room => self.take_ready_item(work_queue, fence),
            _ => self.admit_waiters(name),
        }
        Ok(())
    }

    fn check_lock_capacity<'a>(&'a self, name: &'a str) -> Result<(), Refusal> {
        let project = |lock: &'a str| {
            let inner_name = lock.strip_prefix(ELECTION_PREFIX).or_else(|| queue_of_lock(lock));
            self.project_of_key(inner_name.unwrap_or(lock))
        };
        let own_project = project(name);
        let held = self.locks.keys().filter(|&lock| project(lock) == own_project).map(|_| 1);
        let store = SharedStore { what: "locks", limit: LOCKS_MAX, used: self.locks.len() };
        store.admit(self.feature_level, 1, held)
    }

    /// Store a lock whose requests are `first` and `waiters`, of which `holders` hold it already.
    fn insert_lock(
        &mut self,
        name: &str,
        first: LockWaiter,
        waiters: VecDeque<LockWaiter>,
        holders: usize,
    ) {
        let LockWaiter { holder, owner, ttl_ms, fence, mode } = first;
        let mut record = LockRecord {
            name: name.to_owned(),
            holder,
            owner,
            ttl_ms,
            fence,
            since_ms: self.now,
            waiters: VecDeque::new(),
            mode,
            // Only a claim can be first and still wait.
            holders: holders.max(usize::from(queue_of_lock(name).is_none())),
        };
        // Hash the record without its waiters, which were hashed when they joined the queue.
        self.digest.fold(&record);
        record.waiters = waiters;
        self.locks.insert(name.to_owned(), Arc::new(record));
        self.locks_revision = self.applied_index;
    }

    /// Grant a lock to the waiters that there is room for. Claims wait for items instead.
    fn admit_waiters(&mut self, name: &str) {
        let Some(lock) = self.lock(name).filter(|_| queue_of_lock(name).is_none()) else { return };
        let holders = count_holders(modes(lock));
        if holders > lock.holders {
            self.set_holders(name, holders);
        }
    }

    /// Grant a lock to its first requests, up to this number.
    pub(super) fn set_holders(&mut self, name: &str, holders: usize) {
        let Some(lock) = self.locks.get_mut(name).map(Arc::make_mut) else { return };
        if lock.holders == 0 {
            lock.since_ms = self.now;
        }
        lock.holders = holders;
        self.digest.fold(&(name, holders));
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
    pub(super) fn release_lock(&mut self, HeldLock { name, fence }: &HeldLock) -> bool {
        let Some(lock) = self.locks.get_mut(name) else { return false };
        let Some(position) = lock.position_of(*fence) else { return false };
        let lock = Arc::make_mut(lock);
        let was_held = position < lock.holders;
        lock.holders -= usize::from(was_held);
        let later = position.checked_sub(1).and_then(|index| lock.waiters.remove(index));
        let mode = later.map_or(lock.mode, |request| request.mode);
        let rest = (position == 0).then(|| (std::mem::take(&mut lock.waiters), lock.holders));
        self.digest.fold(&(name, fence));
        self.locks_revision = self.applied_index;
        if was_held {
            self.delete_bound(&Binding::Lock { name: name.clone(), fence: *fence });
        }
        if let Some((mut waiters, holders)) = rest {
            self.locks.remove(name);
            if let Some(next) = waiters.pop_front() {
                self.insert_lock(name, next, waiters, holders);
            }
        }
        if was_held {
            self.end_claim(name, *fence, mode);
        }
        self.admit_waiters(name);
        true
    }

    /// Return the item of a holder that is gone, if that holder was a claim.
    fn end_claim(&mut self, name: &str, fence: u64, mode: Option<LockMode>) {
        if let (Some(LockMode::Claim { attempts }), Some(queue)) = (mode, queue_of_lock(name)) {
            self.return_item(queue, fence, attempts);
        }
    }

    /// Remove all waiters, for a restore.
    pub(in crate::state) fn clear_lock_waiters(&mut self) {
        self.locks.retain(|_, lock| lock.holders > 0);
        for lock in self.locks.values_mut().map(Arc::make_mut) {
            lock.waiters.truncate(lock.holders - 1);
        }
    }

    /// Remove all locks, for a restore. Claimed items return to their queues.
    pub(in crate::state) fn clear_locks(&mut self) {
        for (name, lock) in std::mem::take(&mut self.locks) {
            for (fence, mode) in lock.requests().take(lock.holders) {
                self.end_claim(&name, fence, mode);
            }
        }
    }

    /// Return a lock's record, if it is held or waited for.
    pub fn lock(&self, name: &str) -> Option<&LockRecord> {
        self.locks.get(name).map(AsRef::as_ref)
    }

    /// Return the locks that are held or waited for, by name.
    pub fn locks(&self) -> impl Iterator<Item = &LockRecord> {
        self.locks.values().map(AsRef::as_ref)
    }

    /// Return the index of the last entry that changed the locks. After a restart, the result may
    /// be higher.
    pub fn locks_revision(&self) -> u64 {
        self.locks_revision
    }
}
