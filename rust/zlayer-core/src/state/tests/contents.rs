//! Tests of the validation of an untrusted state: each record must satisfy the rules of commands.

use serde_json::{Value, json};

use super::super::State;
use super::{Log, jti};
use crate::command::Command;
use crate::record::{Labels, Liveness, Reason, Value as Bytes};

/// A state with a record of every kind, and an event that an operator caused.
fn full() -> State {
    let mut log = Log::new();
    log.token(1, 9);
    let id = log.enrol(1, 1);
    log.shift(id, Liveness::Ready, Reason::SessionOpened, 7);
    let raft_addr = "a:1".to_owned();
    let api_addr = String::new();
    log.apply(Command::NoteServer { id: 1, raft_addr, api_addr, levels: None });
    log.apply(Command::JoinPeer { id: 1, name: "one".into(), labels: Labels::new() });
    log.apply(Command::Put { key: "k".into(), value: Bytes(vec![0, 255]), if_revision: None });
    let name = "l".to_owned();
    let holder = jti(5);
    let owner = "me".to_owned();
    log.apply(Command::AcquireLock { name, holder, owner, ttl_ms: 9_000, queue: false });
    let command = Box::new(Command::SetDraining {
        node_id: id,
        draining: true,
        force: false,
        keep_serving: false,
        reason: String::new(),
    });
    log.apply(Command::By { actor: "admin".into(), command });
    log.state
}

#[test]
fn a_state_built_by_commands_is_valid_and_keeps_its_hash_after_a_round_trip() {
    let state = full();
    state.check_contents().unwrap();
    let read: State = serde_json::from_value(serde_json::to_value(&state).unwrap()).unwrap();
    read.check_contents().unwrap();
    assert_eq!(read.contents_hash(), state.contents_hash());
}

#[test]
fn an_invalid_record_is_refused_by_name() {
    let good = serde_json::to_value(full()).unwrap();
    let hash = full().contents_hash();
    let escape = "\u{1b}[31mEVIL\r\n";
    let long = "x".repeat(300);
    let cases: [(&str, Value, &str); 29] = [
        ("/cluster_id", json!(escape), "the state: cluster_id: "),
        ("/applied_index", json!(u64::MAX), "the state: applied_index: "),
        ("/next_node_id", json!(u64::MAX), "the state: next_node_id: "),
        ("/nodes/1/name", json!(escape), "node 1000: name: "),
        ("/nodes/1/labels", json!({ escape: "a" }), "node 1000: labels: "),
        ("/nodes/1/labels", json!({ "a": escape }), "node 1000: labels: "),
        ("/nodes/1/labels", json!({ "zlayer.io/a": "b" }), "node 1000: label zlayer.io/a: "),
        (
            "/nodes/1/labels",
            json!({ "zlayer.io/\u{1b}": "b" }),
            r"node 1000: label zlayer.io/\u{1b}: ",
        ),
        ("/nodes/1/profile/os", json!(escape), "node 1000: profile.os: "),
        ("/nodes/1/token_jti", json!(escape), "node 1000: jti: "),
        ("/nodes/1/certificates/0/serial", json!(escape), "node 1000: certificate.serial: "),
        ("/servers/0/name", json!(escape), "server 1: name: "),
        ("/servers/0/id", json!(1_000), "server 1000: id: "),
        ("/servers/0/raft_addr", json!("a b"), "server 1: raft_addr: "),
        ("/servers/0/raft_addr", json!(""), "server 1: raft_addr: "),
        ("/servers/0/api_addr", json!(escape), "server 1: api_addr: "),
        ("/servers/0/worker_addr", json!(long), "server 1: worker_addr: "),
        ("/tokens/0/jti", json!(escape), r#"token "\u{1b}[31mEVIL\r\n": jti: "#),
        ("/tokens/0/name", json!(escape), "name: "),
        ("/tokens/0/labels_allowed", json!([escape]), "labels: "),
        ("/tokens/0/uses_max", json!(0), "uses_max: "),
        ("/tokens/0/uses", json!({ escape: 1_000 }), "uses: "),
        ("/values/0/key", json!(escape), r#"value "\u{1b}[31mEVIL\r\n": key: "#),
        ("/locks/0/name", json!(escape), r#"lock "\u{1b}[31mEVIL\r\n": name: "#),
        ("/locks/0/owner", json!(escape), r#"lock "l": owner: "#),
        ("/locks/0/ttl_ms", json!(1), r#"lock "l": ttl_ms: "#),
        ("/events/0/node_name", json!(escape), "event 1: name: "),
        ("/events/0/detail", json!(escape), "event 1: detail: "),
        ("/events/0/actor", json!(escape), "event 1: actor: "),
    ];
    for (field, value, names) in cases {
        let mut image = good.clone();
        *image.pointer_mut(field).unwrap_or_else(|| panic!("{field} is not there")) = value;
        let state: State = serde_json::from_value(image).unwrap();
        let error = state.check_contents().unwrap_err().to_string();
        assert!(error.contains(names), "{field}: {error}");
        assert!(!error.contains(char::is_control), "{field}: {error:?}");
        assert_ne!(state.contents_hash(), hash, "{field}");
    }
}
