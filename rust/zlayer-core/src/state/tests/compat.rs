//! Tests of states that the first release wrote.

use serde_json::{Value, json};

use super::{HOUR, Log, Token, jti};
use crate::command::{Command, Outcome};
use crate::events::record::EventClass;
use crate::state::{EVENTS_KEPT_MIN, EventsQuery, State};
use crate::time::UnixMs;

/// Create a token a second later, with an actor, as all releases after the first do.
fn later_token(log: &mut Log, number: u64) {
    log.now += 1_000;
    let command = Box::new(Token::new(number, log.now + HOUR).create());
    assert_eq!(log.apply(Command::By { actor: "admin".into(), command }), Outcome::Done);
}

fn of_first_release(state: &State) -> Vec<u64> {
    (1..=9).filter(|number| state.is_token_of_first_release(&jti(*number))).collect()
}

/// The state as the first release wrote it after it had dropped its oldest events.
fn as_first_release(state: &State, dropped: usize) -> State {
    let mut image = serde_json::to_value(state).unwrap();
    image.as_object_mut().unwrap().remove("events_dropped");
    image["events"].as_array_mut().unwrap().drain(..dropped);
    serde_json::from_value(image).unwrap()
}

#[test]
fn tokens_of_the_first_release_are_distinguished_from_later_ones() {
    let mut log = Log::at_level(2);
    log.token(1, 1);
    log.token(2, 1);
    assert_eq!(log.apply(Token::new(3, log.now + 48 * HOUR).create()), Outcome::Done);
    later_token(&mut log, 4);
    later_token(&mut log, 5);
    assert_eq!(of_first_release(&log.state), [1, 2]);
    let restored = serde_json::from_value(serde_json::to_value(&log.state).unwrap()).unwrap();
    assert_eq!(of_first_release(&restored), [1, 2]);
    log.apply(Command::CorrectClock { to_ms: UnixMs(1_500) });
    assert_eq!(of_first_release(&log.state), [1, 2]);
}

#[test]
fn a_later_token_whose_event_was_dropped_is_not_of_the_first_release() {
    let (mut log, node_id) = Log::with_node();
    later_token(&mut log, 2);
    for turn in 0..EVENTS_KEPT_MIN {
        let command =
            json!({"type": "set_draining", "node_id": node_id, "draining": turn % 2 == 0});
        let entry = json!({"stamp_ms": log.now, "command": command});
        log.index += 1;
        log.state.apply(log.index, &serde_json::from_value(entry).unwrap());
    }
    assert!(of_first_release(&log.state).is_empty());
    later_token(&mut log, 3);
    assert!(of_first_release(&log.state).is_empty());
}

#[test]
fn a_snapshot_that_has_dropped_events_opens_and_its_tokens_stay() {
    let (mut log, _) = Log::with_node();
    log.enrol(1, 2);
    log.enrol(1, 3);
    let events = log.events();
    log.state = as_first_release(&log.state, 2);
    assert_eq!(log.events(), events[2..]);
    for class in EventClass::ALL {
        let query = EventsQuery { classes: vec![class], ..EventsQuery::all() };
        assert_eq!(log.state.events.read(&query).first_kept, 3, "{class:?}");
    }
    later_token(&mut log, 2);
    let written: Value = serde_json::to_value(&log.state).unwrap();
    assert_eq!(of_first_release(&serde_json::from_value(written).unwrap()), [1]);
}
