//! Tests of the options of swarms.
#![allow(clippy::unwrap_used)] // A test fails by panicking.

use super::*;
use crate::error::LoadError;

fn swarm() -> serde_json::Value {
    serde_json::json!({
        "kind": "enroll_and_run", "server": "127.0.0.1:1", "cluster_id": "c1", "ca_pem": "",
        "token": "SECRET", "workers": 10, "server_pid": 1
    })
}

fn read(document: &serde_json::Value) -> Result<Options, LoadError> {
    Options::from_json(document.to_string().as_bytes())
}

#[test]
fn a_swarm_has_defaults_and_keeps_its_token_to_itself() {
    let Options::EnrollAndRun(options) = read(&swarm()).unwrap() else {
        panic!("another kind");
    };
    assert_eq!((options.in_flight, options.connect_in_flight), (64, 32));
    assert_eq!(options.phase, Phase::Both);
    assert!(options.leave);
    assert!(!format!("{options:?}").contains("SECRET"));
}

#[test]
fn phases_have_two_spellings() {
    for (text, phase) in [
        ("paced", Phase::Paced),
        ("in_turn", Phase::InTurn),
        ("in-turn", Phase::InTurn),
        ("both", Phase::Both),
    ] {
        assert_eq!(serde_json::from_value::<Phase>(text.into()).unwrap(), phase);
    }
}

#[test]
fn mistakes_are_named() {
    for (field, value) in [
        ("workers", serde_json::json!(0)),
        ("in_flight", serde_json::json!(0)),
        ("seconds", serde_json::json!(-1)),
        ("connect_rate", serde_json::json!(-1)),
        ("phase", serde_json::json!("never")),
        ("worker", serde_json::json!(1)),
        ("replicas", serde_json::json!(true)),
        ("server", serde_json::json!([])),
        ("token", serde_json::json!(null)),
        ("identities", serde_json::json!({"ca_key_pem": "", "node_ids": [1]})),
    ] {
        let mut bad = swarm();
        bad[field] = value;
        let error = read(&bad).unwrap_err().to_string();
        let named = if field == "phase" { "never" } else { field };
        assert!(error.contains(named), "{field}: {error}");
    }
    assert!(read(&serde_json::json!({"kind": "other"})).is_err());
}

#[test]
fn watches_need_workers_that_do_not_join() {
    let mut swarm = swarm();
    swarm.as_object_mut().unwrap().remove("kind");
    let mut watches = serde_json::json!({
        "kind": "watches", "swarm": swarm, "changes": {"seconds": 0.5, "server_pids": [1]}
    });
    let Ok(Options::Watches(options)) = read(&watches) else { panic!("another kind") };
    assert_eq!((options.changes.values(), options.changes.nodes()), (50, 5));
    watches["changes"]["seconds"] = serde_json::json!(1);
    assert!(read(&watches).unwrap_err().to_string().contains("workers"));
    watches["changes"]["values_per_second"] = serde_json::json!(-1);
    assert!(read(&watches).unwrap_err().to_string().contains("values_per_second"));
    watches["changes"]["server_pids"] = serde_json::json!([]);
    watches["changes"]["values_per_second"] = serde_json::json!(1);
    assert!(read(&watches).unwrap_err().to_string().contains("server_pids"));
}
