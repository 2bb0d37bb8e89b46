//! Locks with several holders: shared locks, semaphores, and the claims of work queues.

use super::Log;
use crate::command::{Command, HeldLock, Outcome, Refusal, ValueUpdate};
use crate::record::{LockMode, Value, ValueMeta, ValueRecord};
use crate::state::VALUES_BYTES_MAX;
use crate::time::UnixMs;

const SHARED: Option<LockMode> = Some(LockMode::Shared {});
const CLAIM: Option<LockMode> = Some(LockMode::Claim { attempts: 2 });
const CLAIMS: &str = "claims of q/";

fn request(name: &str, holder: u64, mode: Option<LockMode>, queue: bool) -> Command {
    let (name, holder, owner) = (name.to_owned(), format!("{holder:032x}"), String::new());
    match mode {
        Some(mode) => Command::AcquireInMode { name, holder, owner, ttl_ms: 1_000, queue, mode },
        None => Command::AcquireLock { name, holder, owner, ttl_ms: 1_000, queue },
    }
}

/// Ask for a lock as a new holder. Returns the fence, which is also the holder's number.
fn join(log: &mut Log, name: &str, mode: Option<LockMode>) -> u64 {
    match log.apply(request(name, log.index + 1, mode, true)) {
        Outcome::Locked { fence } | Outcome::Queued { fence, .. } => fence,
        other => panic!("{other:?}"),
    }
}

fn release(log: &mut Log, name: &str, fence: u64) {
    let items = vec![HeldLock { name: name.into(), fence }];
    assert_eq!(log.apply(Command::ReleaseLocks { items }), Outcome::Released { count: 1 });
}

fn holders(log: &Log, name: &str) -> Vec<u64> {
    let Some(lock) = log.state.lock(name) else { return Vec::new() };
    lock.leases().map(|(fence, _)| fence).filter(|fence| lock.is_held_with(*fence)).collect()
}

fn update(log: &mut Log, update: ValueUpdate) -> Outcome {
    log.apply(Command::UpdateValues { now_ms: 1, if_held: Vec::new(), update })
}

fn enqueue(log: &mut Log, text: &str) -> Outcome {
    update(log, ValueUpdate::Enqueue { queue: "q/".into(), value: Value(text.into()) })
}

fn complete(log: &mut Log, fence: u64) -> Outcome {
    update(log, ValueUpdate::Complete { queue: "q/".into(), fence })
}

/// The stage, the value and the attempts of each item.
fn items(log: &Log) -> Vec<String> {
    let describe = |record: &ValueRecord| {
        let key = record.key();
        let attempts: u32 = key[key.len() - 4..].parse().unwrap();
        format!("{} {} {attempts}", &key[2..7], str::from_utf8(record.value()).unwrap())
    };
    log.state.values("q/", "").map(describe).collect()
}

#[test]
fn readers_share_a_lock_and_never_pass_a_waiting_writer() {
    let mut log = Log::at_level(10);
    let [a, b, writer, c, d] =
        [SHARED, SHARED, None, SHARED, SHARED].map(|mode| join(&mut log, "l", mode));
    assert_eq!(holders(&log, "l"), [a, b]);
    assert!(matches!(log.refused(request("l", 99, SHARED, false)), Refusal::LockHeld { .. }));
    release(&mut log, "l", a);
    assert_eq!(holders(&log, "l"), [b]);
    release(&mut log, "l", b);
    assert_eq!(holders(&log, "l"), [writer]);
    release(&mut log, "l", writer);
    assert_eq!(holders(&log, "l"), [c, d]);
}

#[test]
fn a_waiter_that_leaves_lets_those_behind_it_in() {
    let mut log = Log::at_level(10);
    let [a, writer, b] = [SHARED, None, SHARED].map(|mode| join(&mut log, "l", mode));
    release(&mut log, "l", writer);
    assert_eq!(holders(&log, "l"), [a, b]);
}

#[test]
fn a_semaphore_keeps_the_smallest_limit_of_its_holders() {
    let mut log = Log::at_level(10);
    let [strict, second, third, fourth, fifth] =
        [2, 3, 3, 3, 3].map(|permits| join(&mut log, "l", Some(LockMode::Semaphore { permits })));
    assert_eq!(holders(&log, "l"), [strict, second]);
    release(&mut log, "l", second);
    assert_eq!(holders(&log, "l"), [strict, third]);
    log.state = serde_json::from_slice(&serde_json::to_vec(&log.state).unwrap()).unwrap();
    release(&mut log, "l", strict);
    assert_eq!(holders(&log, "l"), [third, fourth, fifth]);
}

#[test]
fn a_mode_needs_its_level_its_limits_and_its_kind_of_name() {
    let refusal = Log::at_level(9).refused(request("l", 1, SHARED, true));
    assert!(matches!(refusal, Refusal::FeatureLevelTooLow { needed: 10, .. }));
    let mut log = Log::at_level(10);
    for (name, mode) in [
        ("l", Some(LockMode::Semaphore { permits: 0 })),
        ("l", CLAIM),
        (CLAIMS, None),
        (CLAIMS, SHARED),
        (CLAIMS, Some(LockMode::Claim { attempts: 0 })),
    ] {
        assert!(matches!(log.refused(request(name, 1, mode, true)), Refusal::Invalid { .. }));
    }
}

#[test]
fn an_item_keeps_its_place_until_its_attempts_are_used_up() {
    let mut log = Log::at_level(10);
    enqueue(&mut log, "a");
    let id = log.index;
    enqueue(&mut log, "b");
    for expected in [["ready a 1", "ready b 0"], ["aside a 2", "ready b 0"]] {
        let claim = join(&mut log, CLAIMS, CLAIM);
        release(&mut log, CLAIMS, claim);
        assert_eq!(items(&log), expected);
        assert!(matches!(complete(&mut log, claim), Outcome::Refused { .. }));
    }
    update(&mut log, ValueUpdate::PutBack { queue: "q/".into(), id });
    let claim = join(&mut log, CLAIMS, CLAIM);
    assert_eq!(items(&log), ["ready b 0", "taken a 1"]);
    complete(&mut log, claim);
    assert_eq!(items(&log), ["ready b 0"]);
    assert_eq!(log.state.lock(CLAIMS), None);
}

#[test]
fn waiters_get_items_in_order_and_dead_ones_use_up_no_attempt() {
    let mut log = Log::at_level(10);
    assert!(matches!(log.refused(request(CLAIMS, 1, CLAIM, false)), Refusal::LockHeld { .. }));
    let [dead @ .., alive] = [CLAIM; 4].map(|mode| join(&mut log, CLAIMS, mode));
    assert_eq!(log.state.lock(CLAIMS).unwrap().view(), None);
    enqueue(&mut log, "a");
    for fence in dead {
        assert_eq!(holders(&log, CLAIMS), [fence]);
        release(&mut log, CLAIMS, fence);
    }
    for _ in 0..2 {
        let accepted = log.apply(request(CLAIMS, alive, CLAIM, false));
        assert_eq!(accepted, Outcome::Locked { fence: alive });
        assert_eq!(items(&log), ["taken a 1"]);
    }
}

#[test]
fn a_full_store_refuses_only_new_items() {
    let mut log = Log::at_level(10);
    enqueue(&mut log, "a");
    let filler = vec![0; VALUES_BYTES_MAX - log.state.values.bytes - 1];
    log.state.values.insert(&ValueRecord::new("z", &filler, &ValueMeta::default()));
    let refused = enqueue(&mut log, "b");
    assert!(matches!(refused, Outcome::Refused { refusal: Refusal::LimitReached { .. } }));
    let claim = join(&mut log, CLAIMS, CLAIM);
    assert!(matches!(complete(&mut log, claim), Outcome::Updated { .. }));
    assert_eq!(items(&log), [""; 0]);
}

#[test]
fn a_restore_into_a_new_cluster_returns_claimed_items() {
    let mut log = Log::at_level(10);
    enqueue(&mut log, "a");
    for _ in 0..3 {
        join(&mut log, CLAIMS, CLAIM);
    }
    enqueue(&mut log, "b");
    log.state = log.state.clone().restored("zl-new".into(), UnixMs(log.now));
    assert_eq!(items(&log), ["ready a 1", "ready b 0"]);
}
