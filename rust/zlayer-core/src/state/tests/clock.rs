//! A clock that was ahead when it stamped entries, and its correction.

use super::{HOUR, Log, Token, jti, redeem};
use crate::command::{Command, HeldLock, Outcome, Refusal};
use crate::record::{Liveness, Reason, Value};
use crate::time::UnixMs;

const YEARS_75: u64 = 75 * 365 * 24 * HOUR;

/// A state whose entries were timestamped by a clock that was ahead.
fn poisoned(ahead_ms: u64) -> (Log, u64) {
    let mut log = Log::new();
    log.apply(Command::RaiseFeatureLevel { to: 2 });
    log.token(1, 4);
    let before = log.enrol(1, 1);
    log.now += ahead_ms;
    log.token(2, 4);
    let later = log.enrol(2, 2);
    log.apply(Command::Transition {
        items: vec![super::transition(before, 0, Liveness::Ready, Reason::SessionOpened)],
    });
    log.apply(Command::Put { key: "k".into(), value: Value(vec![1]), if_revision: None });
    let name = "lock".to_owned();
    let holder = jti(9);
    log.apply(Command::AcquireLock {
        name,
        holder,
        owner: String::new(),
        ttl_ms: 9_000,
        queue: false,
    });
    log.now -= ahead_ms;
    (log, later)
}

#[test]
fn future_timestamps_are_corrected_however_far_ahead() {
    for ahead_ms in [3 * HOUR, 48 * HOUR, 40 * 24 * HOUR, YEARS_75] {
        let (mut log, later) = poisoned(ahead_ms);
        log.now += 1_000;
        assert!(log.state.stamp() > UnixMs(log.now), "the stamp does not go back by itself");
        assert_eq!(log.apply(Command::CorrectClock { to_ms: UnixMs(log.now) }), Outcome::Done);
        let now = UnixMs(log.now);
        assert_eq!(log.state.stamp(), now);
        for node in log.state.nodes() {
            assert!(node.since_ms <= now && node.enrolled_ms <= now, "{node:?}");
        }
        assert!(log.state.events_after(0, 100).events.iter().all(|event| event.at_ms <= now));
        assert!(log.state.locks().all(|lock| lock.since_ms <= now));
        assert!(log.state.values("", "").all(|value| value.changed_ms() <= now));
        // Tokens can be created and used again. The token from the future keeps its lifetime.
        log.token(3, 1);
        log.enrol(3, 3);
        log.enrol(2, 4);
        assert!(log.state.node(later).is_some());
        let token = log.state.token(&jti(2)).unwrap();
        assert_eq!((token.created_ms, token.expires_ms), (now, UnixMs(log.now + HOUR)));
    }
}

#[test]
fn before_the_correction_no_token_can_be_made() {
    let (mut log, _) = poisoned(48 * HOUR);
    let refusal = log.refused(Token::new(3, log.now + HOUR).create());
    assert!(matches!(refusal, Refusal::Invalid { field, .. } if field == "expires_ms"));
}

#[test]
fn a_correction_to_a_later_time_changes_nothing() {
    let (mut log, _) = poisoned(0);
    let before = serde_json::to_value(&log.state).unwrap();
    log.apply(Command::CorrectClock { to_ms: UnixMs(log.now + HOUR) });
    let mut after = serde_json::to_value(&log.state).unwrap();
    for position in ["applied_index", "digest"] {
        after[position] = before[position].clone();
    }
    assert_eq!(before, after);
}

#[test]
fn the_state_after_a_correction_is_the_same_on_every_server_and_after_a_snapshot() {
    let (mut log, _) = poisoned(48 * HOUR);
    let mut other = log.state.clone();
    log.apply(Command::CorrectClock { to_ms: UnixMs(log.now) });
    let entry = crate::command::Entry {
        stamp_ms: UnixMs(log.now),
        command: Command::CorrectClock { to_ms: UnixMs(log.now) },
    };
    other.apply(log.index, &entry);
    assert_eq!(other.hash(), log.state.hash());
    let text = serde_json::to_string(&log.state).unwrap();
    let mut read: crate::state::State = serde_json::from_str(&text).unwrap();
    read.check_invariants();
    log.index += 1;
    let command = Command::ReleaseLocks { items: vec![HeldLock { name: "lock".into(), fence: 1 }] };
    let entry = crate::command::Entry { stamp_ms: UnixMs(log.now + 1), command };
    assert_eq!(read.apply(log.index, &entry), log.state.apply(log.index, &entry));
    assert_eq!(read.hash(), log.state.hash());
}

#[test]
fn a_used_token_of_the_future_does_not_count_twice_after_the_correction() {
    let (mut log, later) = poisoned(48 * HOUR);
    log.apply(Command::CorrectClock { to_ms: UnixMs(log.now) });
    let again = log.apply(redeem(2, 2));
    assert!(matches!(again, Outcome::Redeemed { node_id, first: false, .. } if node_id == later));
}
