//! Tests of holding locks, with a server that leads.
#![allow(clippy::unwrap_used)] // A test fails by panicking.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{sleep, timeout};
use zlayer_client::completions::{Completion, Completions};
use zlayer_client::locks::{HoldClock, LockClient};
use zlayer_core::command::{Outcome, Refusal};

use super::*;
use crate::lead::ticker::Ticker;
use crate::shared::Shared;
use crate::tests::Fixture;

const TTL: Duration = Duration::from_secs(60);

/// A lock client on the leader, with a clock that the test can advance.
struct Locks {
    client: Arc<LockClient>,
    completions: Arc<Completions>,
    shared: Arc<Shared>,
    clock_ms: Arc<AtomicU64>,
    _fixture: Fixture,
}

impl Locks {
    /// The clock advances by `jumps[n]` milliseconds at its nth reading.
    fn new(jumps: &'static [u64]) -> Self {
        let (fixture, effects) = Fixture::new();
        let shared = Arc::clone(&fixture.shared);
        // Creating the ticker starts the table of lock leases. These tests need no ticks.
        drop(Ticker::new(Arc::clone(&shared.port), effects));
        let clock_ms = Arc::new(AtomicU64::new(0));
        let read = Arc::clone(&clock_ms);
        let reads = AtomicU64::new(0);
        let start = std::time::Instant::now();
        let clock = HoldClock::reading(move || {
            let number = reads.fetch_add(1, Ordering::Relaxed) as usize;
            let jump = jumps.get(number).copied().unwrap_or(0);
            let moved = read.fetch_add(jump, Ordering::Relaxed) + jump;
            start.elapsed() + Duration::from_millis(moved)
        });
        let forwarder = Arc::new(Forwarder {
            admin: Arc::clone(&shared.admin),
            others: None,
            static_cluster: None,
        });
        let (client, renewal_task) = LockClient::new(Arc::new(ServerLocks::new(&forwarder)), clock);
        tokio::spawn(renewal_task);
        let completions = Completions::new(10_000, Arc::clone(&shared.common.wake));
        Self { client, completions, shared, clock_ms, _fixture: fixture }
    }

    /// Start to acquire and hold a lock. The grant is reported under `ticket`, and the end under
    /// `ticket + 1`.
    fn hold(&self, ticket: u64, name: &str) {
        self.hold_for(ticket, name, None);
    }

    fn hold_for(&self, ticket: u64, name: &str, wait_ms: Option<u64>) {
        let holder = format!("{ticket:032x}");
        let name = name.to_owned();
        let owner = String::new();
        let ttl_ms = TTL.as_millis() as u64;
        let request =
            LockRequest { name, holder, owner, ttl_ms, wait_ms, timeout_ms: None, mode: None };
        tokio::spawn(self.client.hold(&self.completions, ticket, ticket + 1, request).unwrap());
    }

    async fn raise_level(&self) {
        let to = zlayer_core::feature_level::MIN_RUNNING;
        let raise = zlayer_core::command::Command::RaiseFeatureLevel { to };
        assert_eq!(self.shared.common.log.propose(raise).await, Ok(Outcome::Done));
    }

    async fn next(&self) -> Completion {
        let next = async {
            loop {
                if let Some(completion) = self.completions.take(1).0.pop() {
                    return completion;
                }
                sleep(Duration::from_millis(2)).await;
            }
        };
        timeout(Duration::from_secs(30), next).await.unwrap()
    }

    async fn granted(&self) -> (u64, u64) {
        let Completion { ticket, result } = self.next().await;
        match result {
            Ok(AdminResponse::Outcome(Outcome::Locked { fence })) => (ticket, fence),
            other => panic!("{other:?}"),
        }
    }

    fn index(&self) -> u64 {
        self.shared.common.state.with_state(zlayer_core::state::State::applied_index)
    }
}

#[tokio::test]
async fn a_holder_learns_of_its_lost_lock_after_a_suspend() {
    let locks = Locks::new(&[]);
    locks.hold(1, "a");
    locks.granted().await;
    // Simulate a suspend of two minutes, during which timers do not run.
    locks.clock_ms.fetch_add(120_000, Ordering::Relaxed);
    let Completion { ticket, result } = locks.next().await;
    assert_eq!(ticket, 2);
    let Ok(AdminResponse::Document(ended)) = result else { panic!("{result:?}") };
    assert!(ended["lost"].as_str().unwrap().contains("in time"), "{ended}");
}

#[tokio::test]
async fn a_grant_that_took_longer_than_the_ttl_is_released_and_asked_for_again() {
    let locks = Locks::new(&[0, 100_000]);
    locks.raise_level().await;
    let before = locks.index();
    locks.hold(1, "a");
    let (_, fence) = locks.granted().await;
    assert_eq!((fence, locks.index()), (before + 3, before + 3), "grant, release, grant");
}

#[tokio::test]
async fn waiters_are_served_in_order_without_asking_again() {
    const WAITERS: u64 = 200;
    let locks = Locks::new(&[]);
    locks.raise_level().await;
    locks.hold(1, "a");
    let (_, mut fence) = locks.granted().await;
    for number in 1..=WAITERS {
        locks.hold(1 + 2 * number, "a");
        while locks.index() < fence + number {
            sleep(Duration::from_millis(1)).await;
        }
    }
    for number in 1..=20 {
        let before = locks.index();
        locks.client.release(HeldLock { name: "a".into(), fence }).await.unwrap();
        let (ticket, granted) = loop {
            let Completion { ticket, result } = locks.next().await;
            if let Ok(AdminResponse::Outcome(Outcome::Locked { fence })) = result {
                break (ticket, fence);
            }
        };
        assert_eq!(ticket, 1 + 2 * number, "the one that asked first");
        assert!(granted > fence);
        fence = granted;
        assert_eq!(locks.index(), before + 1, "one entry for each change of hands");
    }
}

#[tokio::test]
async fn a_waiter_that_times_out_leaves_the_queue_and_learns_the_holder() {
    let locks = Locks::new(&[]);
    locks.raise_level().await;
    locks.hold(1, "a");
    let (_, fence) = locks.granted().await;
    locks.hold_for(3, "a", Some(50));
    let answers = [locks.next().await, locks.next().await];
    let refused = answers.iter().find(|answer| answer.ticket == 3).unwrap();
    let Ok(AdminResponse::Outcome(Outcome::Refused { refusal })) = &refused.result else {
        panic!("{refused:?}")
    };
    assert!(matches!(refusal, Refusal::LockHeld { fence: held_fence, .. } if *held_fence == fence));
    let waiters =
        locks.shared.common.state.with_state(|state| state.lock("a").unwrap().waiters.len());
    assert_eq!(waiters, 0);
}
