//! Locks that are acquired and held through any server.

use zlayer_client::locks::LockRequest;
use zlayer_core::command::{HeldLock, Outcome, Refusal};
use zlayer_requests::{AdminError, AdminResponse};

use crate::fleet::{Fleet, until};

/// TTL of the locks, in the test's paused time.
const TTL_MS: u64 = 5_000;

fn lock_request(name: &str, holder: u64, wait_ms: Option<u64>) -> LockRequest {
    LockRequest {
        name: name.into(),
        holder: format!("{holder:032x}"),
        owner: format!("holder {holder}"),
        ttl_ms: TTL_MS,
        wait_ms,
        timeout_ms: None,
        mode: None,
    }
}

/// Request a lock; return the tickets of its two answers.
fn acquire(fleet: &mut Fleet, at: usize, request: LockRequest) -> (u64, u64) {
    let tickets = (fleet.next_number(), fleet.next_number());
    fleet.server(at).acquire_lock(tickets.0, tickets.1, request);
    tickets
}

fn fence(fleet: &Fleet, at: usize, ticket: u64) -> u64 {
    match fleet.answered(at, ticket) {
        Ok(AdminResponse::Outcome(Outcome::Locked { fence })) => fence,
        other => panic!("{other:?}"),
    }
}

/// Why a lock was lost; `None` if it was released.
fn ended(fleet: &Fleet, at: usize, ticket: u64) -> Option<String> {
    match fleet.answered(at, ticket) {
        Ok(AdminResponse::Document(why)) => why["lost"].as_str().map(str::to_owned),
        other => panic!("{other:?}"),
    }
}

fn release(
    fleet: &mut Fleet,
    at: usize,
    name: &str,
    fence: u64,
) -> Result<AdminResponse, AdminError> {
    let ticket = fleet.next_number();
    fleet.server(at).release_lock(ticket, HeldLock { name: name.into(), fence });
    fleet.answered(at, ticket)
}

#[test]
fn a_lock_has_one_holder_at_a_time_across_servers() {
    let mut fleet = Fleet::paused(3, 1_000, 3).form();
    let (leader, follower) = (fleet.leader(), fleet.follower());
    let (first, first_ends) = acquire(&mut fleet, follower, lock_request("a", 1, Some(0)));
    let first = fence(&fleet, follower, first);
    let (refused, never) = acquire(&mut fleet, leader, lock_request("a", 2, Some(300)));
    let refusal = fleet.answered(leader, refused);
    let Ok(AdminResponse::Outcome(Outcome::Refused { refusal: Refusal::LockHeld { owner, .. } })) =
        refusal
    else {
        panic!("{refusal:?}")
    };
    assert_eq!(owner, "holder 1");
    assert_eq!(ended(&fleet, leader, never), None);
    // The lock outlasts its TTL, because it is renewed automatically.
    let (second, second_ends) = acquire(&mut fleet, leader, lock_request("a", 3, None));
    fleet.pass(2 * TTL_MS);
    assert!(release(&mut fleet, follower, "a", first).is_ok());
    assert_eq!(ended(&fleet, follower, first_ends), None);
    let second = fence(&fleet, leader, second);
    assert!(second > first);
    assert!(release(&mut fleet, leader, "a", second).is_ok());
    assert_eq!(ended(&fleet, leader, second_ends), None);
}

#[test]
fn a_dead_holders_lock_passes_on_only_after_its_ttl() {
    let mut fleet = Fleet::paused(3, 500, 3).form();
    let (leader, follower) = (fleet.leader(), fleet.follower());
    let asked = fleet.clock();
    let (first, _) = acquire(&mut fleet, follower, lock_request("a", 1, Some(0)));
    let first = fence(&fleet, follower, first);
    let (second, _) = acquire(&mut fleet, leader, lock_request("a", 2, None));
    fleet.kill(follower);
    fleet.pass_until("it is followed", || fleet.has_answer(leader, second));
    let second = fence(&fleet, leader, second);
    assert!(second > first);
    // The leader counts from the grant or from a later renewal.
    assert!(asked.now().0 >= TTL_MS, "too early");
}

#[test]
fn locks_survive_the_death_of_the_leader() {
    let mut fleet = Fleet::paused(3, 500, 3).form();
    let (leader, follower) = (fleet.leader(), fleet.follower());
    let (first, first_ends) = acquire(&mut fleet, follower, lock_request("a", 1, Some(0)));
    let first = fence(&fleet, follower, first);
    fleet.kill(leader);
    fleet.leader();
    // The lock is still held well beyond its TTL under the next leader.
    fleet.pass(2 * TTL_MS);
    assert!(!fleet.has_answer(follower, first_ends), "it was lost");
    // Without a quorum, the holder gives up the lock when the TTL ends on its own clock.
    let other = fleet.up().find(|at| *at != follower).unwrap();
    fleet.kill(other);
    fleet.pass_without_leader_until("it is lost", || fleet.has_answer(follower, first_ends));
    let why = ended(&fleet, follower, first_ends).unwrap();
    assert!(why.contains("could not be renewed in time"), "{why}");
    fleet.start(other);
    fleet.start(leader);
    fleet.leader();
    let (second, _) = acquire(&mut fleet, leader, lock_request("a", 2, None));
    fleet.pass_until("it is followed", || fleet.has_answer(leader, second));
    assert!(fence(&fleet, leader, second) > first);
}

#[test]
fn a_holder_notices_a_forced_release() {
    let mut fleet = Fleet::paused(1, 0, 3).form();
    let (ticket, ends) = acquire(&mut fleet, 0, lock_request("a", 1, Some(0)));
    let lock = HeldLock { name: "a".into(), fence: fence(&fleet, 0, ticket) };
    let command = zlayer_core::command::Command::ReleaseLocks { items: vec![lock] };
    assert_eq!(fleet.propose(&command), Outcome::Released { count: 1 });
    fleet.pass_until("its next renewal", || fleet.has_answer(0, ends));
    assert_eq!(ended(&fleet, 0, ends).as_deref(), Some("the cluster released it"));
    until("nobody has it", || fleet.locks(0).is_empty());
}

#[test]
fn a_cancelled_waiter_is_not_granted_the_lock() {
    let mut fleet = Fleet::paused(1, 0, 3).form();
    let (first, _) = acquire(&mut fleet, 0, lock_request("a", 1, Some(0)));
    let first = fence(&fleet, 0, first);
    let (second, second_ends) = acquire(&mut fleet, 0, lock_request("a", 2, None));
    fleet.server(0).cancel_acquire(second);
    assert!(fleet.answered(0, second).is_ok(), "it is answered");
    assert_eq!(ended(&fleet, 0, second_ends), None);
    assert!(release(&mut fleet, 0, "a", first).is_ok());
    until("nobody has it", || fleet.locks(0).is_empty());
}
