//! Locks: one holder at a time, fences that grow.

use super::Log;
use crate::command::{Command, HeldLock, Outcome, Refusal};
use crate::record::LockRecord;

fn acquire(name: &str, holder: u64) -> Command {
    Command::AcquireLock {
        name: name.into(),
        holder: format!("{holder:032x}"),
        owner: format!("process {holder}"),
        ttl_ms: 10_000,
        queue: false,
    }
}

fn release(name: &str, fence: u64) -> Command {
    Command::ReleaseLocks { items: vec![HeldLock { name: name.into(), fence }] }
}

fn fence(log: &mut Log, command: Command) -> u64 {
    match log.apply(command) {
        Outcome::Locked { fence } => fence,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_lock_has_one_holder_and_the_next_gets_a_greater_fence() {
    let mut log = Log::new();
    let first = fence(&mut log, acquire("a", 1));
    assert_eq!(fence(&mut log, acquire("a", 1)), first, "a retry");
    let held = Refusal::LockHeld { name: "a".into(), owner: "process 1".into(), fence: first };
    assert_eq!(log.refused(acquire("a", 2)), held);
    let other = fence(&mut log, acquire("b", 2));
    assert_ne!(other, first);
    let before = log.state.locks_revision();
    assert_eq!(log.apply(release("a", first + 1)), Outcome::Released { count: 0 }, "another fence");
    assert_eq!(log.state.locks_revision(), before);
    assert_eq!(log.apply(release("a", first)), Outcome::Released { count: 1 });
    assert!(log.state.locks_revision() > before);
    assert_eq!(log.apply(release("a", first)), Outcome::Released { count: 0 }, "again");
    let second = fence(&mut log, acquire("a", 2));
    assert!(second > first);
    // An old holder's fence releases nothing.
    assert_eq!(log.apply(release("a", first)), Outcome::Released { count: 0 });
    assert_eq!(log.state.lock("a").unwrap().fence, second);
    assert_eq!(log.state.locks().count(), 2);
}

#[test]
fn an_invalid_field_is_named_in_the_refusal() {
    let mut log = Log::new();
    let change = |change: &dyn Fn(&mut String, &mut String, &mut String, &mut u64)| {
        let mut command = acquire("a", 1);
        if let Command::AcquireLock { name, holder, owner, ttl_ms, .. } = &mut command {
            change(name, holder, owner, ttl_ms);
        }
        command
    };
    for (field, command) in [
        ("name", change(&|name, _, _, _| name.clear())),
        ("holder", change(&|_, holder, _, _| holder.push('0'))),
        ("owner", change(&|_, _, owner, _| owner.push('\n'))),
        ("owner", change(&|_, _, owner, _| *owner = "x".repeat(129))),
        ("ttl_ms", change(&|_, _, _, ttl_ms| *ttl_ms = 999)),
        ("ttl_ms", change(&|_, _, _, ttl_ms| *ttl_ms = 3_600_001)),
    ] {
        let refusal = log.refused(command);
        assert!(matches!(&refusal, Refusal::Invalid { field: named, .. } if named == field));
    }
}

fn queue(name: &str, holder: u64) -> Command {
    let mut command = acquire(name, holder);
    if let Command::AcquireLock { queue, .. } = &mut command {
        *queue = true;
    }
    command
}

/// The holder and the waiters of a lock, by their fences.
fn holder_and_waiters(log: &Log, name: &str) -> Vec<u64> {
    let fences = |lock: &LockRecord| lock.leases().map(|(fence, _)| fence).collect();
    log.state.lock(name).map_or_default(fences)
}

#[test]
fn waiters_are_served_in_order_and_keep_the_fence_of_their_request() {
    let mut log = Log::at_level(3);
    let first = fence(&mut log, queue("a", 1));
    let mut waiting = Vec::new();
    for (holder, ahead) in [(2, 0), (3, 1), (4, 2)] {
        let Outcome::Queued { fence, ahead: before } = log.apply(queue("a", holder)) else {
            panic!("{holder} did not wait")
        };
        assert_eq!(before, ahead);
        assert_eq!(log.apply(queue("a", holder)), Outcome::Queued { fence, ahead }, "a retry");
        waiting.push(fence);
    }
    assert_eq!(holder_and_waiters(&log, "a"), [first, waiting[0], waiting[1], waiting[2]]);
    // A request that does not queue is still refused, and a waiter that gives up leaves the queue.
    assert!(matches!(log.refused(acquire("a", 5)), Refusal::LockHeld { .. }));
    assert_eq!(log.apply(release("a", waiting[1])), Outcome::Released { count: 1 });
    assert_eq!(log.apply(release("a", waiting[1])), Outcome::Released { count: 0 });
    assert_eq!(log.apply(release("a", first)), Outcome::Released { count: 1 });
    assert_eq!(holder_and_waiters(&log, "a"), [waiting[0], waiting[2]]);
    assert_eq!(fence(&mut log, queue("a", 2)), waiting[0], "the holder hears the same fence");
    // The queue survives a snapshot.
    let image = serde_json::to_vec(&log.state).unwrap();
    log.state = serde_json::from_slice(&image).unwrap();
    log.apply(release("a", waiting[0]));
    assert_eq!(log.state.lock("a").unwrap().holder, format!("{:032x}", 4));
    log.apply(release("a", waiting[2]));
    assert_eq!(log.state.lock("a"), None);
}
