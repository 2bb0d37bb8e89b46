//! The lease deadlines of locks' holders and waiters, kept only in the leader's memory. The log
//! records who holds each lock, and who waits for it.
//!
//! A holder counts its TTL from when it sent its renewal, and this table counts from when the
//! renewal arrived. So a lease expires later here than for its holder. A renewal is acknowledged
//! only once a quorum has confirmed the leader *after* its arrival, and a new leader gives every
//! lock its full TTL again. So two holders never believe that they hold the same lock.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use zlayer_core::command::HeldLock;
use zlayer_core::state::State;
use zlayer_core::time::MonoMs;

/// A gap between two checks above this many milliseconds (three ticks) means that the leader itself
/// was stalled, and renewals with it. All deadlines are then extended by the gap.
const LATE_MS: u64 = 300;

/// Milliseconds after which the release of an expired lock is proposed again, if it has not been
/// applied.
const RETRY_MS: u64 = 2_000;

/// Maximum number of leases that expire in one entry. With the longest names, the entry stays below
/// the log's record size limit.
const DUE_MAX: usize = 1_500;

/// The table of lock leases; empty while another server leads.
#[derive(Debug, Default)]
pub struct LockLeases(Mutex<Option<Table>>);

#[derive(Debug)]
struct Table {
    /// Deadline of each holder and waiter.
    leases: HashMap<HeldLock, MonoMs>,
    /// The state's `locks_revision` when the table was last synchronized.
    revision: Option<u64>,
    /// When deadlines were last checked.
    checked: MonoMs,
}

impl LockLeases {
    fn table(&self) -> MutexGuard<'_, Option<Table>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begin a leadership: every lock has its whole TTL from now on.
    pub fn begin(&self, now: MonoMs) {
        *self.table() = Some(Table { leases: HashMap::new(), revision: None, checked: now });
    }

    /// End a leadership: forget all deadlines.
    pub fn end(&self) {
        *self.table() = None;
    }

    /// Renew these leases, and return the locks that are no longer held or awaited under their
    /// fences; `None` if this server is not the leader. The result is valid only if a quorum
    /// confirms the leader after the renewals arrived.
    pub fn renew(&self, items: &[HeldLock], state: &State, now: MonoMs) -> Option<Vec<HeldLock>> {
        let mut table = self.table();
        let table = table.as_mut()?;
        let mut gone = Vec::new();
        for item in items {
            match state.lock(&item.name).and_then(|lock| lock.ttl_of(item.fence)) {
                Some(ttl_ms) => drop(table.leases.insert(item.clone(), now.plus(ttl_ms))),
                None => gone.push(item.clone()),
            }
        }
        Some(gone)
    }

    /// Locks whose leases have expired; none where this server does not lead. A lock is returned
    /// again only after [`RETRY_MS`].
    pub fn due(&self, state: &State, now: MonoMs) -> Vec<HeldLock> {
        let mut table = self.table();
        let Some(table) = table.as_mut() else { return Vec::new() };
        let late = now.0.saturating_sub(table.checked.0);
        table.checked = now;
        if late > LATE_MS {
            for deadline in table.leases.values_mut() {
                *deadline = deadline.plus(late);
            }
        }
        if table.revision != Some(state.locks_revision()) {
            table.update(state, now);
        }
        let due = table.leases.iter_mut().filter(|(_, deadline)| **deadline <= now);
        let due = due.take(DUE_MAX).map(|(lock, deadline)| {
            *deadline = now.plus(RETRY_MS);
            lock.clone()
        });
        let mut due: Vec<_> = due.collect();
        due.sort_unstable();
        due
    }
}

impl Table {
    /// Synchronize the table with the holders and waiters in the state.
    fn update(&mut self, state: &State, now: MonoMs) {
        let ttl_of = |held: &HeldLock| state.lock(&held.name)?.ttl_of(held.fence);
        self.leases.retain(|held, _| ttl_of(held).is_some());
        for lock in state.locks() {
            for (fence, ttl_ms) in lock.leases() {
                let held = HeldLock { name: lock.name.clone(), fence };
                self.leases.entry(held).or_insert_with(|| now.plus(ttl_ms));
            }
        }
        self.revision = Some(state.locks_revision());
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;
    use zlayer_core::command::{Command, Entry, Outcome};
    use zlayer_core::time::UnixMs;

    struct LockState {
        state: State,
        index: u64,
    }

    impl LockState {
        fn new() -> Self {
            Self { state: State::new("zl".into()), index: 0 }
        }

        fn apply(&mut self, command: Command) -> Outcome {
            self.index += 1;
            self.state.apply(self.index, &Entry { stamp_ms: UnixMs(1), command })
        }

        fn acquire(&mut self, name: &str, ttl_ms: u64) -> HeldLock {
            let holder = format!("{:032x}", self.index);
            let name = name.to_owned();
            let owner = String::new();
            let command =
                Command::AcquireLock { name: name.clone(), holder, owner, ttl_ms, queue: false };
            match self.apply(command) {
                Outcome::Locked { fence } => HeldLock { name, fence },
                other => panic!("{other:?}"),
            }
        }
    }

    /// Check every 100 ms up to `until`.
    fn check_between(
        leases: &LockLeases,
        held: &LockState,
        from: u64,
        until: u64,
    ) -> Vec<HeldLock> {
        let times = (from..=until).step_by(100);
        times.flat_map(|now_ms| leases.due(&held.state, MonoMs(now_ms))).collect()
    }

    #[test]
    fn a_lock_expires_one_ttl_after_its_last_renewal() {
        let leases = LockLeases::default();
        let mut held = LockState::new();
        leases.begin(MonoMs(0));
        let lock = held.acquire("a", 1_000);
        assert_eq!(check_between(&leases, &held, 0, 900), []);
        let renewed = leases.renew(std::slice::from_ref(&lock), &held.state, MonoMs(950));
        assert_eq!(renewed, Some(Vec::new()));
        assert_eq!(check_between(&leases, &held, 1_000, 1_900), []);
        let due = check_between(&leases, &held, 2_000, 3_900);
        assert_eq!(due, std::slice::from_ref(&lock), "not again within RETRY_MS");
        held.apply(Command::ReleaseLocks { items: vec![lock.clone()] });
        assert_eq!(check_between(&leases, &held, 4_000, 9_000), []);
        assert_eq!(
            leases.renew(std::slice::from_ref(&lock), &held.state, MonoMs(9_000)),
            Some(vec![lock])
        );
    }

    #[test]
    fn a_new_leader_restarts_the_ttl_and_a_follower_expires_nothing() {
        let leases = LockLeases::default();
        let mut held = LockState::new();
        let lock = held.acquire("a", 1_000);
        assert_eq!(leases.renew(std::slice::from_ref(&lock), &held.state, MonoMs(0)), None);
        assert_eq!(check_between(&leases, &held, 0, 5_000), []);
        leases.begin(MonoMs(5_000));
        assert_eq!(check_between(&leases, &held, 5_000, 5_900), []);
        leases.end();
        assert_eq!(check_between(&leases, &held, 6_000, 9_000), []);
        leases.begin(MonoMs(9_000));
        assert_eq!(check_between(&leases, &held, 9_000, 9_900), []);
        assert_eq!(check_between(&leases, &held, 10_000, 10_000), [lock]);
    }

    #[test]
    fn a_stall_of_the_leader_extends_all_leases() {
        let leases = LockLeases::default();
        let mut held = LockState::new();
        leases.begin(MonoMs(0));
        let lock = held.acquire("a", 1_000);
        assert_eq!(check_between(&leases, &held, 0, 500), []);
        // A minute passes between two checks.
        assert_eq!(check_between(&leases, &held, 60_500, 60_900), []);
        assert_eq!(check_between(&leases, &held, 61_000, 61_000), [lock]);
    }

    #[test]
    fn many_expired_leases_are_released_in_several_batches() {
        let leases = LockLeases::default();
        let mut held = LockState::new();
        leases.begin(MonoMs(0));
        for number in 0..=DUE_MAX {
            held.acquire(&number.to_string(), 1_000);
        }
        assert_eq!(check_between(&leases, &held, 0, 900), []);
        let counts = [1_000, 1_100].map(|now| leases.due(&held.state, MonoMs(now)).len());
        assert_eq!(counts, [DUE_MAX, 1]);
    }

    #[test]
    fn a_lock_with_a_new_holder_uses_that_holders_ttl() {
        let leases = LockLeases::default();
        let mut held = LockState::new();
        leases.begin(MonoMs(0));
        let first = held.acquire("a", 1_000);
        assert_eq!(check_between(&leases, &held, 0, 900), []);
        held.apply(Command::ReleaseLocks { items: vec![first.clone()] });
        let second = held.acquire("a", 5_000);
        assert_eq!(check_between(&leases, &held, 1_000, 5_900), []);
        let both = [first.clone(), second.clone()];
        assert_eq!(leases.renew(&both, &held.state, MonoMs(5_900)), Some(vec![first]));
        assert_eq!(check_between(&leases, &held, 6_000, 10_800), []);
        assert_eq!(check_between(&leases, &held, 10_900, 10_900), [second]);
    }
}
