//! The lease deadlines of locks' holders and waiters, which only the leader keeps. The log records
//! who holds each lock, and who waits for it.
//!
//! A holder counts its TTL from when it sent its renewal, and this table counts from when the
//! renewal arrived. So a lease expires later here than for its holder. A renewal is acknowledged
//! only once a quorum has confirmed the leader *after* its arrival. A new leader gives every lock
//! its full TTL again, unless it has all renewals of the leader before it. So two holders never
//! believe that they hold the same lock.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;
use zlayer_core::command::HeldLock;
use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_core::time::{MonoMs, UnixMs};
use zlayer_raft::LeaderId;
use zlayer_requests::answers::coordination::LastRenewals;

use super::renewal_file::{RenewalFile, boot_ms};

/// A gap between two checks above this many milliseconds (three ticks) means that the leader itself
/// was stalled, and renewals with it. All deadlines are then extended by the gap.
const LATE_MS: u64 = 300;

/// Milliseconds after which the release of an expired lock is proposed again, if it has not been
/// applied.
const RETRY_MS: u64 = 2_000;

/// Maximum number of leases that expire in one entry. With the longest names, the entry stays below
/// the log's record size limit.
const DUE_MAX: usize = 1_500;

/// The leases of locks. The default records no renewals.
#[derive(Debug, Default)]
pub struct LockLeases {
    inner: Mutex<Inner>,
    begun: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    /// `None` while another server leads.
    table: Option<Table>,
    file: RenewalFile,
}

#[derive(Debug)]
struct Table {
    leader: LeaderId,
    /// The lease of each holder and waiter.
    leases: HashMap<HeldLock, Lease>,
    /// The state's `locks_revision` when the table was last synchronized.
    revision: Option<u64>,
    /// When deadlines were last checked.
    checked: MonoMs,
    /// What this server had recorded when this leadership began.
    own_renewals: Option<LastRenewals>,
}

#[derive(Debug)]
struct Lease {
    deadline: MonoMs,
    /// The latest time at which the last renewal may have arrived, by [`boot_ms`].
    renewed: u64,
    /// Whether that renewal reached an earlier leader.
    is_inherited: bool,
}

/// Whether `renewals` are certain to be those of the last leader before `leader`. `silent` are the
/// servers that have not said when they last led.
pub fn is_predecessor(renewals: &LastRenewals, leader: LeaderId, silent: &[NodeId]) -> bool {
    let earlier = LeaderId { term: renewals.term, node: renewals.node };
    // A term may have several leaders, in the order of their ids.
    let may_have_led_between = |&node: &NodeId| {
        let leaderships = [earlier.term, leader.term].map(|term| LeaderId { term, node });
        leaderships.iter().any(|other| earlier < *other && *other < leader)
    };
    earlier <= leader && leader.term - earlier.term <= 1 && !silent.iter().any(may_have_led_between)
}

impl LockLeases {
    /// Create the leases of a server, which records its renewals in the folder of its log.
    pub fn new(control_dir: &Path) -> Self {
        let inner = Inner { table: None, file: RenewalFile::open(control_dir) };
        Self { inner: Mutex::new(inner), begun: Notify::new() }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begin a leadership: every lock has its whole TTL from now on, until [`LockLeases::inherit`].
    pub fn begin(&self, leader: LeaderId, state: &State, now: MonoMs) {
        let Inner { table, file } = &mut *self.inner();
        let table = table.insert(Table {
            leader,
            leases: HashMap::new(),
            revision: None,
            checked: now,
            own_renewals: file.read(),
        });
        file.rewrite(leader, &table.update(state, now));
        for lease in table.leases.values_mut() {
            lease.is_inherited = true;
        }
        self.begun.notify_one();
    }

    /// Wait until a leadership has begun since the last call.
    pub async fn begun(&self) {
        self.begun.notified().await;
    }

    /// Return the present leadership, and take what this server had recorded before it.
    pub fn take_own_renewals(&self) -> Option<(LeaderId, Option<LastRenewals>)> {
        self.inner().table.as_mut().map(|table| (table.leader, table.own_renewals.take()))
    }

    /// Return what this server has recorded during its last leadership.
    pub fn last_renewals(&self) -> Option<LastRenewals> {
        self.inner().file.read()
    }

    /// Count each lease that `leader` has not renewed from its last renewal before that leadership.
    /// The caller has checked `renewals` with [`is_predecessor`].
    pub fn inherit(
        &self,
        leader: LeaderId,
        renewals: &LastRenewals,
        state: &State,
        (now, cluster_time): (MonoMs, UnixMs),
    ) {
        let Inner { table, file } = &mut *self.inner();
        let Some(table) = table.as_mut().filter(|table| table.leader == leader) else { return };
        let mut ages = HashMap::new();
        for &(fence, age_ms) in &renewals.ages_ms {
            let known = ages.entry(fence).or_insert(age_ms);
            *known = age_ms.min(*known);
        }
        let record_age_ms = ages.values().copied().min().unwrap_or(0);
        for (held, lease) in table.leases.iter_mut().filter(|(_, lease)| lease.is_inherited) {
            let Some(lock) = state.lock(&held.name) else { continue };
            let Some(ttl_ms) = lock.ttl_of(held.fence) else { continue };
            let age_ms = match ages.get(&held.fence) {
                Some(age_ms) => *age_ms,
                // The lock was granted within the leader's last tick, and never renewed.
                None if lock.fence == held.fence => {
                    cluster_time.0.saturating_sub(lock.since_ms.0).min(record_age_ms)
                }
                None => continue,
            };
            lease.deadline = lease.deadline.min(now.plus(ttl_ms.saturating_sub(age_ms)));
            lease.renewed = lease.renewed.min(boot_ms().saturating_sub(age_ms));
        }
        file.rewrite(leader, &table.renewals());
    }

    /// End a leadership: forget all deadlines.
    pub fn end(&self) {
        self.inner().table = None;
    }

    /// Renew these leases, and return the locks that are no longer held or awaited under their
    /// fences; `None` if this server is not the leader. The result is valid only if a quorum
    /// confirms the leader after the renewals arrived.
    pub fn renew(&self, items: &[HeldLock], state: &State, now: MonoMs) -> Option<Vec<HeldLock>> {
        let Inner { table, file } = &mut *self.inner();
        let table = table.as_mut()?;
        let (mut gone, mut renewals) = (Vec::new(), Vec::new());
        for item in items {
            match state.lock(&item.name).and_then(|lock| lock.ttl_of(item.fence)) {
                Some(ttl_ms) => {
                    let lease = Lease::new(now, ttl_ms);
                    renewals.push((item.fence, lease.renewed));
                    table.leases.insert(item.clone(), lease);
                }
                None => gone.push(item.clone()),
            }
        }
        file.append(&renewals);
        Some(gone)
    }

    /// Locks whose leases have expired; none where this server does not lead. A lock is returned
    /// again only after [`RETRY_MS`].
    pub fn due(&self, state: &State, now: MonoMs) -> Vec<HeldLock> {
        let Inner { table, file } = &mut *self.inner();
        let Some(table) = table.as_mut() else { return Vec::new() };
        let late = now.0.saturating_sub(table.checked.0);
        table.checked = now;
        if late > LATE_MS {
            for lease in table.leases.values_mut() {
                lease.deadline = lease.deadline.plus(late);
            }
        }
        if table.revision != Some(state.locks_revision()) {
            file.append(&table.update(state, now));
        }
        if file.is_wasteful(table.leases.len()) {
            file.rewrite(table.leader, &table.renewals());
        }
        let due = table.leases.iter_mut().filter(|(_, lease)| lease.deadline <= now);
        let due = due.take(DUE_MAX).map(|(lock, lease)| {
            lease.deadline = now.plus(RETRY_MS);
            lock.clone()
        });
        let mut due: Vec<_> = due.collect();
        due.sort_unstable();
        due
    }
}

impl Lease {
    fn new(now: MonoMs, ttl_ms: u64) -> Self {
        Self { deadline: now.plus(ttl_ms), renewed: boot_ms(), is_inherited: false }
    }
}

impl Table {
    /// Synchronize the table with the holders and waiters in the state. Returns the fence and the
    /// start of each new lease.
    fn update(&mut self, state: &State, now: MonoMs) -> Vec<(u64, u64)> {
        let ttl_of = |held: &HeldLock| state.lock(&held.name)?.ttl_of(held.fence);
        self.leases.retain(|held, _| ttl_of(held).is_some());
        let mut added = Vec::new();
        for lock in state.locks() {
            for (fence, ttl_ms) in lock.leases() {
                let held = HeldLock { name: lock.name.clone(), fence };
                self.leases.entry(held).or_insert_with(|| {
                    let lease = Lease::new(now, ttl_ms);
                    added.push((fence, lease.renewed));
                    lease
                });
            }
        }
        self.revision = Some(state.locks_revision());
        added
    }

    /// Return the fence and the last renewal of each lease.
    fn renewals(&self) -> Vec<(u64, u64)> {
        self.leases.iter().map(|(held, lease)| (held.fence, lease.renewed)).collect()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;
    use zlayer_core::command::{Command, Entry, Outcome};

    const LEADER: LeaderId = LeaderId { term: 5, node: 2 };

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
        leases.begin(LEADER, &held.state, MonoMs(0));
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
        leases.begin(LEADER, &held.state, MonoMs(5_000));
        assert_eq!(check_between(&leases, &held, 5_000, 5_900), []);
        leases.end();
        assert_eq!(check_between(&leases, &held, 6_000, 9_000), []);
        leases.begin(LEADER, &held.state, MonoMs(9_000));
        assert_eq!(check_between(&leases, &held, 9_000, 9_900), []);
        assert_eq!(check_between(&leases, &held, 10_000, 10_000), [lock]);
    }

    #[test]
    fn a_stall_of_the_leader_extends_all_leases() {
        let leases = LockLeases::default();
        let mut held = LockState::new();
        leases.begin(LEADER, &held.state, MonoMs(0));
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
        leases.begin(LEADER, &held.state, MonoMs(0));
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
        leases.begin(LEADER, &held.state, MonoMs(0));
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

    #[test]
    fn a_new_leader_continues_only_the_leases_that_it_has_not_renewed() {
        let leases = LockLeases::default();
        let mut held = LockState::new();
        let [dead, alive] = ["dead", "alive"].map(|name| held.acquire(name, 5_000));
        leases.begin(LEADER, &held.state, MonoMs(0));
        leases.renew(std::slice::from_ref(&alive), &held.state, MonoMs(0));
        let ages_ms = vec![(dead.fence, 9_000), (dead.fence, 4_000), (alive.fence, 4_000)];
        let renewals = LastRenewals { term: 4, node: 2, ages_ms };
        leases.inherit(LEADER, &renewals, &held.state, (MonoMs(0), UnixMs(1)));
        assert_eq!(check_between(&leases, &held, 0, 900), []);
        assert_eq!(check_between(&leases, &held, 1_000, 2_900), [dead]);
    }

    #[test]
    fn renewals_count_only_if_no_other_server_can_have_led_since() {
        for (term, node, silent, counts) in [
            (4, 2, &[][..], true),
            (5, 1, &[3], true),
            (4, 3, &[], true),
            (3, 2, &[], false),
            (4, 2, &[3], false),
            (4, 3, &[1], false),
            (6, 1, &[], false),
        ] {
            let renewals = LastRenewals { term, node, ages_ms: Vec::new() };
            assert_eq!(is_predecessor(&renewals, LEADER, silent), counts, "{term} {node}");
        }
    }
}
