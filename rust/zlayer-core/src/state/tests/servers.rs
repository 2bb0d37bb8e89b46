//! Tests of server enrolment: one id per key, ids that are never reused, and tokens for one role.

use super::{HOUR, Log, Token, certificate, first_certificate, jti, redeem};
use crate::command::{Command, Outcome, Refusal};
use crate::events::record::EventKind;
use crate::feature_level::LevelRange;
use crate::record::{NodeId, TokenRole};

pub(super) fn server_token(log: &mut Log, number: u64, uses_max: u32) {
    let mut token = Token { uses_max, ..Token::new(number, log.now + HOUR) }.create();
    if let Command::CreateToken { role, .. } = &mut token {
        *role = TokenRole::Server;
    }
    assert_eq!(log.apply(token), Outcome::Done);
}

pub(super) fn join(token: u64, key: u64, id: NodeId) -> Command {
    Command::RedeemServer {
        jti: jti(token),
        id,
        name: String::new(),
        raft_addr: format!("10.0.0.{key}:3671"),
        api_addr: format!("10.0.0.{key}:3669"),
        certificate: first_certificate(key),
        levels: Some(LevelRange::OWN),
    }
}

pub(super) fn joined(log: &mut Log, command: Command) -> (NodeId, bool) {
    match log.apply(command) {
        Outcome::Redeemed { node_id, first, .. } => (node_id, first),
        other => panic!("{other:?}"),
    }
}

fn note(id: NodeId) -> Command {
    Command::NoteServer { id, raft_addr: "a:1".into(), api_addr: String::new(), levels: None }
}

#[test]
fn each_key_gets_one_id_and_ids_are_never_reused() {
    let mut log = Log::new();
    server_token(&mut log, 1, 3);
    assert_eq!(log.apply(note(1)), Outcome::Done);
    assert_eq!(joined(&mut log, join(1, 5, 0)), (2, true));
    assert_eq!(joined(&mut log, join(1, 5, 0)), (2, false), "a retry");
    assert_eq!(joined(&mut log, join(1, 6, 7)), (7, true));
    assert_eq!(log.refused(join(1, 8, 7)), Refusal::ServerIdTaken { id: 7 });
    assert_eq!(log.apply(Command::RemoveServer { id: 7 }), Outcome::Done);
    assert_eq!(log.apply(Command::RemoveServer { id: 7 }), Outcome::Done, "again");
    assert_eq!(log.refused(join(1, 8, 7)), Refusal::ServerIdTaken { id: 7 });
    assert_eq!(log.refused(join(1, 6, 0)), Refusal::ServerRemoved { id: 7 });
    assert_eq!(log.refused(note(7)), Refusal::ServerRemoved { id: 7 });
    assert_eq!(joined(&mut log, join(1, 8, 0)), (8, true), "above all that were given");
    let used_up = Refusal::TokenUsedUp { jti: jti(1), uses_max: 3 };
    assert_eq!(log.refused(join(1, 9, 0)), used_up);
    assert_eq!(log.refused(Command::RemoveServer { id: 9 }), Refusal::ServerNotFound { id: 9 });
    let kinds: Vec<_> = log.kinds().into_iter().skip(1).collect();
    let added = EventKind::ServerJoined;
    let removed = EventKind::ServerRemoved;
    assert_eq!(kinds, [added, added, added, removed, added]);
}

#[test]
fn a_token_is_for_one_role() {
    let mut log = Log::new();
    server_token(&mut log, 1, 9);
    log.token(2, 9);
    assert_eq!(log.refused(redeem(1, 1)), Refusal::TokenInvalid);
    assert_eq!(log.refused(join(2, 1, 0)), Refusal::TokenInvalid);
    // Likewise, a key belongs to one machine.
    log.enrol(2, 3);
    assert_eq!(log.refused(join(1, 3, 0)), Refusal::KeyInUse);
    joined(&mut log, join(1, 4, 0));
    assert_eq!(log.refused(redeem(2, 4)), Refusal::KeyInUse);
    let id = log.state.servers().next().unwrap().id;
    log.apply(Command::RemoveServer { id });
    assert_eq!(log.refused(redeem(2, 4)), Refusal::KeyInUse, "its certificate is still valid");
    log.now += 30 * HOUR;
    log.token(3, 1);
    log.enrol(3, 4);
}

#[test]
fn addresses_are_updated_and_invalid_ones_are_refused() {
    let mut log = Log::new();
    server_token(&mut log, 1, 9);
    joined(&mut log, join(1, 5, 0));
    let mut moved = join(1, 5, 0);
    if let Command::RedeemServer { raft_addr, certificate: held, .. } = &mut moved {
        *raft_addr = "b:1".into();
        *held = certificate(5, 99, 30 * HOUR);
    }
    joined(&mut log, moved);
    let server = log.state.server(1).unwrap();
    assert_eq!((server.raft_addr.as_str(), server.api_addr.as_str()), ("b:1", "10.0.0.5:3669"));
    assert_eq!(server.certificate.as_ref().unwrap().serial, "63");
    log.apply(note(1));
    assert_eq!(log.state.server(1).unwrap().raft_addr, "a:1");
    for (field, bad) in [("raft_addr", ""), ("raft_addr", "a b"), ("api_addr", "\u{7f}")] {
        let mut command = join(1, 6, 0);
        if let Command::RedeemServer { raft_addr, api_addr, .. } = &mut command {
            *(if field == "raft_addr" { raft_addr } else { api_addr }) = bad.into();
        }
        assert!(
            matches!(log.refused(command), Refusal::Invalid { field: named, .. } if named == field)
        );
    }
    assert!(matches!(log.refused(join(1, 6, 1_000)), Refusal::Invalid { .. }));
    assert!(matches!(log.refused(note(0)), Refusal::Invalid { .. }));
}

#[test]
fn a_server_keeps_the_worker_address_that_it_announced_last() {
    let mut log = Log::new();
    let note_worker = |id, addr: &str| Command::NoteWorkerAddress {
        id,
        worker_addr: addr.into(),
        worker_fallback_addr: String::new(),
    };
    assert_eq!(log.refused(note_worker(1, "a:3670")), Refusal::ServerNotFound { id: 1 });
    log.apply(note(1));
    assert_eq!(log.state.server(1).unwrap().worker_addr, "");
    for addr in ["a:3670", "b:3670", "b:3670"] {
        assert_eq!(log.apply(note_worker(1, addr)), Outcome::Done);
        assert_eq!(log.state.server(1).unwrap().worker_addr, addr);
    }
    // Changing the Raft address leaves the worker address unchanged.
    log.apply(Command::NoteServer {
        id: 1,
        raft_addr: "b:1".into(),
        api_addr: "b:2".into(),
        levels: None,
    });
    assert_eq!(log.state.server(1).unwrap().worker_addr, "b:3670");
    assert!(matches!(
        log.refused(note_worker(1, "")),
        Refusal::Invalid { field, .. } if field == "worker_addr"
    ));
    log.apply(Command::RemoveServer { id: 1 });
    assert_eq!(log.refused(note_worker(1, "c:3670")), Refusal::ServerRemoved { id: 1 });
}
