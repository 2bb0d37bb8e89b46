//! Tests of liveness changes, draining and removal, and of their events.

use super::{Log, transition};
use crate::command::{Command, Outcome, Refusal, Transition};
use crate::events::record::EventKind;
use crate::record::{Liveness, Reason};
use crate::time::UnixMs;

use EventKind::{Enrolled, Joined, Left, Recovered, Suspect, TokenCreated, Unreachable};
use Reason::{ConnectionLost, LeaseExpired, Leaving, NotReconnected, SessionOpened};

#[test]
fn each_liveness_change_records_its_event() {
    let (mut log, id) = Log::with_node();
    log.shift(id, Liveness::Ready, SessionOpened, 11);
    log.shift(id, Liveness::Suspect, ConnectionLost, 0);
    log.shift(id, Liveness::Ready, SessionOpened, 11);
    log.shift(id, Liveness::Suspect, ConnectionLost, 0);
    log.shift(id, Liveness::Unreachable, LeaseExpired, 0);
    log.shift(id, Liveness::Ready, SessionOpened, 11);
    // Its process was restarted.
    log.shift(id, Liveness::Suspect, ConnectionLost, 0);
    log.shift(id, Liveness::Ready, SessionOpened, 12);
    // It stopped on purpose, and came back; first as the same process.
    log.shift(id, Liveness::Left, Leaving, 0);
    log.shift(id, Liveness::Ready, SessionOpened, 12);
    let expected = [
        Joined,
        Suspect,
        Recovered,
        Suspect,
        Unreachable,
        Recovered,
        Suspect,
        Joined,
        Left,
        Joined,
    ];
    assert_eq!(log.kinds(), [&[TokenCreated, Enrolled], &expected[..]].concat());
    let revisions: Vec<u64> = log.events().iter().map(|event| event.revision).collect();
    assert_eq!(revisions, (1..=12).collect::<Vec<_>>());
}

#[test]
fn unchanged_liveness_records_no_event() {
    let (mut log, id) = Log::with_node();
    let event_count = log.kinds().len();
    log.shift(id, Liveness::Suspect, Reason::Enrolled, 0);
    log.now = 2_000;
    log.shift(id, Liveness::Suspect, NotReconnected, 0);
    assert_eq!(log.kinds().len(), event_count);
    assert_eq!(log.state.node(id).unwrap().since_ms, UnixMs(1_000), "it did not change then");
    log.shift(id, Liveness::Ready, SessionOpened, 11);
    log.shift(id, Liveness::Ready, SessionOpened, 11);
    assert_eq!(log.kinds()[event_count..], [Joined]);
    // A new process on a Ready node causes an event, and so does a return that was too short to be
    // recorded.
    log.shift(id, Liveness::Ready, SessionOpened, 12);
    assert_eq!(log.kinds()[event_count..], [Joined, Joined]);
    let leave = |epoch, folded| {
        let left = Transition { folded, ..transition(id, epoch, Liveness::Left, Leaving) };
        Command::Transition { items: vec![left] }
    };
    for folded in [0, 0, 1] {
        let epoch = log.state.node(id).unwrap().epoch;
        log.apply(leave(epoch, folded));
    }
    assert_eq!(log.kinds()[event_count..], [Joined, Joined, Left, Left]);
    assert_eq!(log.events().last().unwrap().folded, 1);
}

#[test]
fn a_first_session_always_records_a_joined_event() {
    let (mut log, id) = Log::with_node();
    log.shift(id, Liveness::Ready, SessionOpened, 0);
    assert_eq!(log.kinds().last(), Some(&Joined));
    let (mut log, id) = Log::with_node();
    log.shift(id, Liveness::Unreachable, LeaseExpired, 0);
    log.shift(id, Liveness::Ready, SessionOpened, 5);
    assert_eq!(log.kinds().last(), Some(&Joined));
}

#[test]
fn a_transition_for_another_epoch_does_nothing() {
    let (mut log, id) = Log::with_node();
    log.shift(id, Liveness::Ready, SessionOpened, 11);
    let before = log.state.node(id).unwrap().clone();
    let kinds = log.kinds();
    let expire = |epoch| transition(id, epoch, Liveness::Unreachable, LeaseExpired);
    let unknown = transition(id + 1, 0, Liveness::Ready, SessionOpened);
    let items = vec![expire(0), expire(2), expire(u64::MAX), unknown];
    let outcome = log.apply(Command::Transition { items });
    assert_eq!(outcome, Outcome::Transitioned { epochs: vec![None; 4] });
    assert_eq!(log.state.node(id).unwrap(), &before);
    assert_eq!(log.kinds(), kinds);
}

#[test]
fn items_are_applied_in_order() {
    let (mut log, id) = Log::with_node();
    let other = log.enrol(1, 2);
    let items = vec![
        Transition {
            incarnation: 7,
            ttl_ms: 10_000,
            ..transition(id, 0, Liveness::Ready, SessionOpened)
        },
        transition(id, 0, Liveness::Suspect, ConnectionLost),
        transition(id, 1, Liveness::Suspect, ConnectionLost),
        transition(other, 0, Liveness::Ready, SessionOpened),
    ];
    let outcome = log.apply(Command::Transition { items });
    assert_eq!(outcome, Outcome::Transitioned { epochs: vec![Some(1), None, Some(2), Some(1)] });
    let node = log.state.node(id).unwrap();
    assert_eq!((node.liveness, node.reason, node.epoch), (Liveness::Suspect, ConnectionLost, 2));
    // Zero keeps what is recorded.
    assert_eq!((node.incarnation, node.ttl_ms), (7, 10_000));
}

#[test]
fn a_record_has_the_detail_of_its_reason_from_the_third_level_on() {
    let (mut log, id) = Log::with_node();
    for (epoch, level, known) in [(0, 1, ""), (1, 3, "reset")] {
        log.raise_level(level);
        let to = if epoch == 0 { Liveness::Ready } else { Liveness::Suspect };
        let item =
            Transition { detail: "reset".into(), ..transition(id, epoch, to, ConnectionLost) };
        log.apply(Command::Transition { items: vec![item] });
        assert_eq!(log.state.node(id).unwrap().detail, known);
    }
    log.shift(id, Liveness::Ready, SessionOpened, 0);
    assert_eq!(log.state.node(id).unwrap().detail, "", "it was of another reason");
}

#[test]
fn an_event_carries_time_name_reason_and_a_bounded_detail() {
    let (mut log, id) = Log::with_node();
    log.now = 5_000;
    let detail = "é".repeat(1_000);
    let item = Transition { detail, ..transition(id, 0, Liveness::Unreachable, LeaseExpired) };
    log.apply(Command::Transition { items: vec![item] });
    let event = log.events().pop().unwrap();
    assert_eq!((event.at_ms, event.kind, event.node_id), (UnixMs(5_000), Unreachable, id));
    assert_eq!((event.node_name.as_str(), event.reason), ("worker-1000", Some(LeaseExpired)));
    assert_eq!(event.detail, "é".repeat(128));
    // An entry with an earlier timestamp does not move the event back in time.
    log.now = 10;
    log.shift(id, Liveness::Ready, SessionOpened, 1);
    assert_eq!(log.events().pop().unwrap().at_ms, UnixMs(5_000));
    assert_eq!(log.state.stamp(), UnixMs(5_000));
}

#[test]
fn an_undrain_and_a_cordon_begin_a_new_state_from_level_10() {
    for (level, expected) in [(9, [1_000; 4]), (10, [1_000, 3_000, 4_000, 5_000])] {
        let (mut log, node_id) = Log::with_node();
        log.raise_level(level);
        log.shift(node_id, Liveness::Ready, SessionOpened, 11);
        let drain = |draining| Command::SetDraining {
            node_id,
            draining,
            force: false,
            keep_serving: false,
            reason: String::new(),
        };
        let cordon = |cordoned| Command::SetCordoned { node_id, cordoned };
        let since = [drain(true), drain(false), cordon(true), cordon(false)].map(|command| {
            log.now += 1_000;
            assert_eq!(log.apply(command), Outcome::Done);
            log.state.node(node_id).unwrap().since_ms.0
        });
        assert_eq!(since, expected);
    }
}

#[test]
fn repeated_drains_and_undrains_record_one_event_each() {
    let (mut log, id) = Log::with_node();
    let drain = |draining| Command::SetDraining {
        node_id: id,
        draining,
        force: false,
        keep_serving: false,
        reason: String::new(),
    };
    for draining in [false, true, true, false, false] {
        assert_eq!(log.apply(drain(draining)), Outcome::Done);
        assert_eq!(log.state.node(id).unwrap().draining, draining);
    }
    assert_eq!(log.kinds()[2..], [EventKind::DrainStarted, EventKind::DrainStopped]);
    let unknown = Command::SetDraining {
        node_id: 9,
        draining: true,
        force: false,
        keep_serving: false,
        reason: String::new(),
    };
    assert_eq!(log.refused(unknown), Refusal::NodeNotFound { node_id: 9 });
}

#[test]
fn removal_records_the_node_name_and_cannot_be_repeated() {
    let (mut log, id) = Log::with_node();
    let remove = || Command::RemoveNode { node_id: id, force: false };
    assert_eq!(log.apply(remove()), Outcome::Done);
    let event = log.events().pop().unwrap();
    assert_eq!((event.kind, event.node_name.as_str()), (EventKind::Removed, "worker-1000"));
    assert_eq!(log.refused(remove()), Refusal::NodeNotFound { node_id: id });
    assert_eq!(log.state.node_count(), 0);
    let items = vec![transition(id, 0, Liveness::Ready, SessionOpened)];
    let outcome = log.apply(Command::Transition { items });
    assert_eq!(outcome, Outcome::Transitioned { epochs: vec![None] });
}

#[test]
fn a_held_expiry_records_an_event() {
    let mut log = Log::new();
    assert_eq!(log.apply(Command::HoldExpiry { due: 40, leases: 100 }), Outcome::Done);
    let event = log.events().pop().unwrap();
    assert_eq!((event.kind, event.node_id), (EventKind::ExpiryHeld, 0));
    assert!(event.detail.contains("40 of 100"), "{}", event.detail);
}

#[test]
fn closed_by_peer_is_recorded_from_level_6_on() {
    for level in [5, 6] {
        let mut log = Log::at_level(level);
        log.token(1, 100);
        log.enrol(1, 1);
        let lost = transition(1_000, 0, Liveness::Suspect, Reason::ConnectionLost);
        let items = vec![Transition { closed_by_peer: true, ..lost }];
        let outcome = log.apply(Command::transition_at(level, items));
        assert_eq!(outcome, Outcome::Transitioned { epochs: vec![Some(1)] });
        assert_eq!(log.state.node(1_000).unwrap().closed_by_peer, level == 6);
    }
}
