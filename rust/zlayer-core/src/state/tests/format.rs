//! Tests of the serialised format of commands and outcomes. Logs on disk and Python rely on every
//! name in it.

use serde_json::{Value, json};

use super::{Token, certificate, jti, key_hash, labels, transition};
use crate::command::{Command, Entry, HeldLock, Outcome, Refusal, Transition};
use crate::feature_level::LevelRange;
use crate::record::{Labels, Liveness, Profile, Reason, Value as Bytes};
use crate::time::UnixMs;

/// Check that `value` is serialised as `expected`, and read back from it.
fn assert_serialized_as<T>(value: &T, expected: &Value)
where
    T: serde::Serialize + serde::de::DeserializeOwned + PartialEq + std::fmt::Debug,
{
    assert_eq!(&serde_json::to_value(value).unwrap(), expected);
    assert_eq!(&serde_json::from_value::<T>(expected.clone()).unwrap(), value);
}

#[test]
fn token_and_identity_commands_keep_their_format() {
    let token = Token {
        labels: labels(&[("site", "oslo")]),
        allowed: vec!["disk".into()],
        ..Token::new(1, 9)
    };
    assert_serialized_as(
        &token.create(),
        &json!({"type": "create_token", "jti": jti(1), "name": "", "expires_ms": 9, "role": "worker", "uses_max": 1,
                "labels": {"site": "oslo"}, "labels_allowed": ["disk"]}),
    );
    assert_serialized_as(
        &Command::RevokeToken { jti: jti(1) },
        &json!({"type": "revoke_token", "jti": jti(1)}),
    );
    let held = json!({"serial": "7", "key_hash": key_hash(5), "not_after_ms": 8});
    let profile = Profile { os: "linux".into(), cpu_cores: 4, ..Profile::default() };
    assert_serialized_as(
        &Command::Redeem {
            jti: jti(1),
            name: "gpu-7".into(),
            labels: labels(&[("disk", "ssd")]),
            profile,
            certificate: certificate(5, 7, 8),
        },
        &json!({"type": "redeem", "jti": jti(1), "name": "gpu-7", "labels": {"disk": "ssd"},
                "profile": {"os": "linux", "arch": "", "version": "", "cpu_cores": 4,
                            "memory_bytes": 0, "disk_bytes": 0},
                "certificate": held}),
    );
    assert_serialized_as(
        &Command::RenewCertificate {
            node_id: 1_000,
            old_key_hash: key_hash(4),
            certificate: certificate(5, 7, 8),
        },
        &json!({"type": "renew_certificate", "node_id": 1_000, "old_key_hash": key_hash(4),
                "certificate": held}),
    );
}

#[test]
fn server_value_and_lock_commands_keep_their_format() {
    let held = json!({"serial": "7", "key_hash": key_hash(5), "not_after_ms": 8});
    assert_serialized_as(
        &Command::RedeemServer {
            jti: jti(1),
            id: 0,
            name: "s".into(),
            raft_addr: "a:1".into(),
            api_addr: "a:2".into(),
            certificate: certificate(5, 7, 8),
            levels: Some(LevelRange { min: 1, max: 2 }),
        },
        &json!({"type": "redeem_server", "jti": jti(1), "id": 0, "name": "s", "raft_addr": "a:1",
                "api_addr": "a:2", "certificate": held, "levels": {"min": 1, "max": 2}}),
    );
    assert_serialized_as(
        &Command::NoteWorkerAddress {
            id: 1,
            worker_addr: "a:3".into(),
            worker_fallback_addr: String::new(),
        },
        &json!({"type": "note_worker_address", "id": 1, "worker_addr": "a:3"}),
    );
    assert_serialized_as(
        &Command::Put { key: "k".into(), value: Bytes(vec![0, 255]), if_revision: Some(3) },
        &json!({"type": "put", "key": "k", "value": "AP8=", "if_revision": 3}),
    );
    assert_serialized_as(
        &Command::AcquireLock {
            name: "n".into(),
            holder: jti(1),
            owner: "me".into(),
            ttl_ms: 9_000,
            queue: false,
        },
        &json!({"type": "acquire_lock", "name": "n", "holder": jti(1), "owner": "me",
                "ttl_ms": 9_000}),
    );
    assert_serialized_as(
        &Command::ReleaseLocks { items: vec![HeldLock { name: "n".into(), fence: 4 }] },
        &json!({"type": "release_locks", "items": [{"name": "n", "fence": 4}]}),
    );
    assert_serialized_as(
        &Command::CorrectClock { to_ms: UnixMs(7) },
        &json!({"type": "correct_clock", "to_ms": 7}),
    );
    assert_serialized_as(
        &Outcome::Written { revision: 4 },
        &json!({"type": "written", "revision": 4}),
    );
    assert_serialized_as(&Outcome::Locked { fence: 4 }, &json!({"type": "locked", "fence": 4}));
}

#[test]
fn node_commands_keep_their_format() {
    let item = Transition {
        incarnation: u64::MAX,
        ttl_ms: 10_000,
        detail: "x".into(),
        ..transition(1_000, 3, Liveness::Unreachable, Reason::LeaseExpired)
    };
    let command = Command::Transition { items: vec![item] };
    assert_serialized_as(
        &Entry { stamp_ms: UnixMs(6), command },
        &json!({"stamp_ms": 6, "command": {"type": "transition", "items": [
            {"node_id": 1_000, "epoch": 3, "to": "Unreachable", "reason": "lease_expired",
             "incarnation": u64::MAX, "ttl_ms": 10_000, "detail": "x", "folded": 0}]}}),
    );
    assert_serialized_as(
        &Command::SetDraining {
            node_id: 1_000,
            draining: true,
            force: false,
            keep_serving: false,
            reason: String::new(),
        },
        &json!({"type": "set_draining", "node_id": 1_000, "draining": true}),
    );
    assert_serialized_as(
        &Command::RemoveNode { node_id: 1_000, force: false },
        &json!({"type": "remove_node", "node_id": 1_000}),
    );
    let remove = Command::RemoveNode { node_id: 1_000, force: false };
    assert_serialized_as(
        &Command::By { actor: "alice".into(), command: Box::new(remove) },
        &json!({"type": "by", "actor": "alice",
                "command": {"type": "remove_node", "node_id": 1_000}}),
    );
    assert_serialized_as(
        &Command::HoldExpiry { due: 4, leases: 10 },
        &json!({"type": "hold_expiry", "due": 4, "leases": 10}),
    );
}

#[test]
fn optional_fields_of_commands_have_defaults() {
    let read = |form| serde_json::from_value::<Command>(form).unwrap();
    let token = json!({"type": "create_token", "jti": jti(1), "expires_ms": 9, "uses_max": 1});
    assert_eq!(read(token), Token::new(1, 9).create());
    let held = json!({"serial": "7", "key_hash": key_hash(5), "not_after_ms": 8});
    let redeem = super::redeem_with(1, Labels::new(), certificate(5, 7, 8));
    assert_eq!(read(json!({"type": "redeem", "jti": jti(1), "certificate": held})), redeem);
    let item = json!({"node_id": 1, "epoch": 0, "to": "Left", "reason": "leaving"});
    let items = vec![transition(1, 0, Liveness::Left, Reason::Leaving)];
    assert_eq!(read(json!({"type": "transition", "items": [item]})), Command::Transition { items });
}

#[test]
fn malformed_commands_are_refused() {
    for form in [
        json!({"type": "remove_node"}),
        json!({"type": "remove_node", "node_id": 1, "gently": true}),
        json!({"type": "remove_node", "node_id": -1}),
        json!({"type": "remove_node", "node_id": "1"}),
        json!({"type": "reset"}),
        json!({"node_id": 1}),
        json!([]),
    ] {
        assert!(serde_json::from_value::<Command>(form.clone()).is_err(), "{form}");
    }
}

#[test]
fn outcomes_keep_their_format() {
    assert_serialized_as(&Outcome::Done, &json!({"type": "done"}));
    assert_serialized_as(&Outcome::IdentityCopied, &json!({"type": "identity_copied"}));
    assert_serialized_as(
        &Outcome::Redeemed {
            node_id: 1_000,
            name: "a".into(),
            labels: labels(&[("b", "c")]),
            first: true,
        },
        &json!({"type": "redeemed", "node_id": 1_000, "name": "a", "labels": {"b": "c"},
                "first": true}),
    );
    assert_serialized_as(
        &Outcome::Transitioned { epochs: vec![Some(2), None] },
        &json!({"type": "transitioned", "epochs": [2, null]}),
    );
    let jti = "t".to_owned();
    let key = "k".to_owned();
    let reason = "w".to_owned();
    let refusals = [
        (Refusal::TokenInvalid, json!({"code": "token_invalid"})),
        (
            Refusal::TokenUsedUp { jti: jti.clone(), uses_max: 2 },
            json!({"code": "token_used_up", "jti": "t", "uses_max": 2}),
        ),
        (Refusal::TokenExists { jti: jti.clone() }, json!({"code": "token_exists", "jti": "t"})),
        (Refusal::TokenNotFound { jti }, json!({"code": "token_not_found", "jti": "t"})),
        (
            Refusal::LabelNotPermitted { key: key.clone(), why: reason.clone() },
            json!({"code": "label_not_permitted", "key": "k", "why": "w"}),
        ),
        (
            Refusal::Invalid { field: key.clone(), why: reason },
            json!({"code": "invalid", "field": "k", "why": "w"}),
        ),
        (Refusal::KeyInUse, json!({"code": "key_in_use"})),
        (Refusal::NodeNotFound { node_id: 1 }, json!({"code": "node_not_found", "node_id": 1})),
        (Refusal::KeyUnknown { node_id: 1 }, json!({"code": "key_unknown", "node_id": 1})),
        (
            Refusal::LimitReached { what: key, limit: 3 },
            json!({"code": "limit_reached", "what": "k", "limit": 3}),
        ),
    ];
    for (refusal, form) in refusals {
        let form = json!({"type": "refused", "refusal": form});
        assert_serialized_as(&Outcome::Refused { refusal }, &form);
    }
}
