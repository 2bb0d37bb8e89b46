//! API tokens: made, rotated and revoked; and the admin secrets of servers.

use super::{Log, key_hash};
use crate::access::api_token::{ApiScope, ApiSecret};
use crate::command::{Command, Outcome, Refusal};
use crate::events::record::EventKind;
use crate::state::SecretHolder;
use crate::time::UnixMs;

fn secret(number: u64, expires_ms: Option<u64>) -> ApiSecret {
    ApiSecret { hash: key_hash(number), expires_ms: expires_ms.map(UnixMs) }
}

fn create(name: &str, number: u64, expires_ms: Option<u64>) -> Command {
    let name = name.to_owned();
    let secret = secret(number, expires_ms);
    Command::CreateApiToken {
        name,
        scope: ApiScope::Read,
        grants: Vec::new(),
        project: None,
        user: None,
        secret,
    }
}

/// Return the holder of a secret, and the secret's expiry.
fn holder(log: &Log, number: u64) -> Option<(String, Option<UnixMs>)> {
    match log.state.secret_holder(&key_hash(number))? {
        SecretHolder::Token(token, expires_ms) => Some((token.name.clone(), expires_ms)),
        SecretHolder::Server(server) => Some((format!("server {}", server.id), None)),
    }
}

fn refused(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Refused { .. })
}

#[test]
fn a_token_is_known_by_its_secret_until_it_is_revoked() {
    let mut log = Log::at_level(3);
    assert_eq!(log.apply(create("ci", 1, None)), Outcome::Done);
    assert_eq!(log.apply(create("ci", 1, None)), Outcome::Done, "a repeat");
    let taken = Refusal::TokenExists { jti: "ci".into() };
    assert_eq!(log.apply(create("ci", 2, None)), Outcome::Refused { refusal: taken });
    assert_eq!(holder(&log, 1), Some(("ci".into(), None)));
    assert_eq!(holder(&log, 2), None);
    let image = serde_json::to_vec(&log.state).unwrap();
    log.state = serde_json::from_slice(&image).unwrap();
    log.state.check_invariants();
    log.state.check_contents().unwrap();
    assert_eq!(log.apply(Command::RevokeApiToken { name: "ci".into() }), Outcome::Done);
    assert_eq!(holder(&log, 1), None);
    assert!(refused(&log.apply(Command::RevokeApiToken { name: "ci".into() })));
    let kinds = log.kinds();
    let made = kinds.iter().filter(|kind| **kind == EventKind::ApiTokenCreated).count();
    assert_eq!((made, kinds.last()), (1, Some(&EventKind::ApiTokenRevoked)));
}

#[test]
fn a_rotated_secret_is_kept_for_a_while_and_never_longer_than_before() {
    let mut log = Log::at_level(3);
    let now = log.state.stamp().0;
    log.apply(create("ci", 1, Some(now + 50_000)));
    let rotate = |number, keep| Command::RotateApiToken {
        name: "ci".into(),
        secret: secret(number, None),
        keep_until_ms: UnixMs(now + keep),
    };
    log.apply(rotate(2, 90_000));
    let ends = Some(UnixMs(now + 50_000));
    assert_eq!((holder(&log, 1).unwrap().1, holder(&log, 2).unwrap().1), (ends, None));
    log.apply(rotate(2, 0));
    assert!(holder(&log, 1).is_some(), "a repeat ends nothing");
    log.apply(rotate(3, 90_000));
    assert_eq!(holder(&log, 1).unwrap().1, ends, "its answer may have been lost: 1 is in use");
    log.apply(rotate(4, 0));
    assert_eq!((holder(&log, 1), holder(&log, 3)), (None, None), "none is kept");
    assert!(holder(&log, 4).is_some());
    log.state.check_invariants();
}

#[test]
fn an_invalid_token_is_refused_with_its_field_and_changes_nothing() {
    let mut log = Log::at_level(3);
    let no_scope = Command::CreateApiToken {
        name: "ci".into(),
        scope: ApiScope::None,
        grants: Vec::new(),
        project: None,
        user: None,
        secret: secret(1, None),
    };
    let no_hash = ApiSecret { hash: "5".into(), expires_ms: None };
    let no_hash = Command::CreateApiToken {
        name: "ci".into(),
        scope: ApiScope::Read,
        grants: Vec::new(),
        project: None,
        user: None,
        secret: no_hash,
    };
    for (command, field) in [
        (create("", 1, None), "name"),
        (create("ci", 1, Some(0)), "expires_ms"),
        (no_scope, "scope"),
        (no_hash, "secret_hash"),
    ] {
        let outcome = log.apply(command);
        let Outcome::Refused { refusal: Refusal::Invalid { field: wrong, .. } } = outcome else {
            panic!("{outcome:?}");
        };
        assert_eq!(wrong, field);
    }
    assert_eq!(log.state.api_tokens().count(), 0);
}

#[test]
fn the_secret_of_a_server_ends_with_its_membership() {
    let mut log = Log::at_level(3);
    log.apply(Command::NoteServer {
        id: 2,
        raft_addr: "a:1".into(),
        api_addr: "a:2".into(),
        levels: None,
    });
    let note = |hash: String| Command::NoteServerSecret { id: 2, hash };
    assert_eq!(log.apply(note(key_hash(7))), Outcome::Done);
    assert_eq!(holder(&log, 7), Some(("server 2".into(), None)));
    log.apply(note(key_hash(8)));
    assert_eq!(holder(&log, 7), None, "another one took its place");
    log.apply(note(String::new()));
    assert_eq!(log.state.secret_holder(""), None);
    log.apply(note(key_hash(8)));
    log.apply(Command::RemoveServer { id: 2 });
    assert_eq!(holder(&log, 8), None);
    assert!(refused(&log.apply(note(key_hash(8)))));
}
