//! Tests of the feature level: commands above it are refused, it rises once every server supports
//! it, and servers that do not support it cannot join.

use serde_json::{Value, json};

use super::super::State;
use super::servers::{join, joined, server_token};
use super::{Log, certificate, jti, labels, redeem, transition};
use crate::command::{Command, Entry, HeldLock, Outcome, Refusal};
use crate::events::record::EventKind;
use crate::feature_level::{LevelRange, MAX, MIN, MIN_RUNNING};
use crate::project::ProjectRecord;
use crate::record::{Liveness, NodeId, Profile, Reason, TokenRole, Value as Bytes};
use crate::time::UnixMs;

const OLD: LevelRange = LevelRange { min: 1, max: 1 };

fn note(id: NodeId, levels: Option<LevelRange>) -> Command {
    Command::NoteServer { id, raft_addr: "a:1".into(), api_addr: String::new(), levels }
}

fn join_with(key: u64, levels: LevelRange) -> Command {
    let mut command = join(1, key, 0);
    if let Command::RedeemServer { levels: supported, .. } = &mut command {
        *supported = Some(levels);
    }
    command
}

/// One command of each kind, with every field filled.
fn one_of_each() -> Vec<Command> {
    let jti = jti(1);
    let held = certificate(5, 7, 8);
    let raft_addr = "a:1".to_owned();
    let api_addr = "a:2".to_owned();
    vec![
        Command::CreateToken {
            jti: jti.clone(),
            name: "n".into(),
            expires_ms: UnixMs(9),
            role: TokenRole::Worker,
            uses_max: 1,
            labels: labels(&[("a", "b")]),
            labels_allowed: vec!["disk".into()],
            grants: Vec::new(),
        },
        Command::RevokeToken { jti: jti.clone() },
        Command::Redeem {
            jti: jti.clone(),
            name: "n".into(),
            labels: labels(&[("a", "b")]),
            profile: Profile::default(),
            certificate: held.clone(),
        },
        Command::RenewCertificate {
            node_id: 1_000,
            old_key_hash: "x".into(),
            certificate: held.clone(),
        },
        Command::Transition { items: vec![transition(1_000, 0, Liveness::Left, Reason::Leaving)] },
        Command::SetDraining {
            node_id: 1_000,
            draining: true,
            force: false,
            keep_serving: false,
            reason: String::new(),
        },
        Command::RemoveNode { node_id: 1_000, force: false },
        Command::HoldExpiry { due: 1, leases: 2 },
        Command::RedeemServer {
            jti: jti.clone(),
            id: 0,
            name: "n".into(),
            raft_addr: raft_addr.clone(),
            api_addr: api_addr.clone(),
            certificate: held,
            levels: Some(LevelRange::OWN),
        },
        Command::NoteServer { id: 1, raft_addr, api_addr, levels: Some(LevelRange::OWN) },
        Command::RemoveServer { id: 1 },
        Command::JoinPeer { id: 1, name: "n".into(), labels: labels(&[("a", "b")]) },
        Command::Put { key: "k".into(), value: Bytes(vec![1]), if_revision: Some(1) },
        Command::Delete { key: "k".into(), if_revision: Some(1) },
        Command::AcquireLock {
            name: "n".into(),
            holder: jti,
            owner: "me".into(),
            ttl_ms: 9_000,
            queue: false,
        },
        Command::ReleaseLocks { items: vec![HeldLock { name: "n".into(), fence: 4 }] },
        Command::CorrectClock { to_ms: UnixMs(7) },
        Command::RaiseFeatureLevel { to: 2 },
        Command::HoldFeatureLevel { held: true },
        Command::By { actor: "ops".into(), command: Box::new(Command::RemoveServer { id: 1 }) },
    ]
}

#[test]
fn each_command_has_its_name_and_a_level_of_this_version() {
    for command in one_of_each() {
        let document = serde_json::to_value(&command).unwrap();
        assert_eq!(document["type"], command.type_name());
        assert!(LevelRange::OWN.contains(command.min_level()), "{document}");
    }
}

#[test]
fn a_command_above_the_active_level_is_refused_by_name() {
    let mut log = Log::new();
    assert_eq!(log.state.feature_level(), MIN);
    log.raise_level(MIN_RUNNING);
    let project = Box::new(ProjectRecord { trusted: true, ..ProjectRecord::new("lab") });
    let put = Command::PutProject { project, if_revision: None };
    let wanted =
        Refusal::FeatureLevelTooLow { command: "put_project".into(), needed: 10, level: 9 };
    assert_eq!(log.refused(put.clone()), wanted);
    let signed = Command::By { actor: "ops".into(), command: Box::new(put.clone()) };
    assert_eq!(log.refused(signed), wanted);
    log.raise_level(10);
    assert!(!matches!(log.apply(put), Outcome::Refused { .. }));
}

#[test]
fn the_level_rises_once_every_server_supports_it_and_never_falls() {
    let mut log = Log::new();
    server_token(&mut log, 1, 9);
    log.apply(note(1, Some(LevelRange::OWN)));
    log.apply(note(2, None));
    let raise = Command::RaiseFeatureLevel { to: 2 };
    let waits = Refusal::FeatureLevelNotSpoken { id: 2, levels: OLD, level: 2 };
    assert_eq!(log.refused(raise.clone()), waits);
    assert_eq!(log.state.level_raised_by(&raise), None);
    assert_eq!(log.state.servers_below(2).collect::<Vec<_>>(), [(2, OLD)]);
    log.apply(note(2, Some(LevelRange::OWN)));
    assert_eq!(log.apply(note(2, None)), Outcome::Done, "keeps what was announced");
    let before = log.state.hash();
    assert_eq!(log.state.level_raised_by(&raise), Some(2));
    assert_eq!(log.apply(raise.clone()), Outcome::Done);
    assert_eq!(log.state.feature_level(), 2);
    assert_ne!(log.state.hash(), before);
    for to in [0, 1, 2] {
        assert_eq!(log.apply(Command::RaiseFeatureLevel { to }), Outcome::Done);
        assert_eq!(log.state.feature_level(), 2);
    }
}

#[test]
fn a_removed_server_does_not_block_a_raise() {
    let mut log = Log::new();
    log.apply(note(1, None));
    log.apply(Command::RemoveServer { id: 1 });
    assert_eq!(log.apply(Command::RaiseFeatureLevel { to: 2 }), Outcome::Done);
}

#[test]
fn a_held_level_stays_until_it_is_released() {
    let mut log = Log::new();
    let raise = Command::RaiseFeatureLevel { to: 2 };
    assert_eq!(log.apply(Command::HoldFeatureLevel { held: true }), Outcome::Done);
    assert!(log.state.is_feature_level_held());
    assert_eq!(log.refused(raise.clone()), Refusal::FeatureLevelHeld { level: 1 });
    assert_eq!(log.apply(Command::HoldFeatureLevel { held: true }), Outcome::Done, "again");
    assert_eq!(log.apply(Command::HoldFeatureLevel { held: false }), Outcome::Done);
    assert_eq!(log.apply(raise), Outcome::Done);
    let kinds: Vec<_> = log.events().into_iter().map(|event| (event.kind, event.detail)).collect();
    let held = EventKind::FeatureLevelHeld;
    let released = EventKind::FeatureLevelReleased;
    assert_eq!(kinds, [(held, "level 1".into()), (released, "level 1".into())]);
    let beyond = Command::RaiseFeatureLevel { to: MAX + 1 };
    assert!(matches!(log.refused(beyond), Refusal::Invalid { field, .. } if field == "to"));
}

#[test]
fn a_server_that_does_not_support_the_level_cannot_join() {
    let mut log = Log::new();
    server_token(&mut log, 1, 9);
    joined(&mut log, join_with(5, OLD));
    let rises = Command::RaiseFeatureLevel { to: 2 };
    log.refused(rises.clone());
    joined(&mut log, join_with(5, LevelRange::OWN));
    log.apply(rises);
    let not_spoken = |id| Refusal::FeatureLevelNotSpoken { id, levels: OLD, level: 2 };
    assert_eq!(log.refused(join_with(6, OLD)), not_spoken(0));
    assert_eq!(log.refused(join_with(5, OLD)), not_spoken(1));
    assert_eq!(log.refused(note(1, Some(OLD))), not_spoken(1));
    for levels in [LevelRange { min: 0, max: 2 }, LevelRange { min: 3, max: 2 }] {
        assert!(matches!(log.refused(note(1, Some(levels))), Refusal::Invalid { .. }));
    }
}

#[test]
fn level_and_hold_are_in_the_snapshot() {
    let mut log = Log::new();
    log.apply(note(1, Some(LevelRange::OWN)));
    log.apply(Command::RaiseFeatureLevel { to: 2 });
    log.apply(Command::HoldFeatureLevel { held: true });
    let image = serde_json::to_value(&log.state).unwrap();
    let copy: State = serde_json::from_value(image.clone()).unwrap();
    assert_eq!((copy.feature_level(), copy.is_feature_level_held()), (2, true));
    assert_eq!(copy.hash(), log.state.hash());
    assert_eq!(copy.server(1).unwrap().levels, LevelRange::OWN);
    for level in [0, MAX + 1] {
        let mut other = image.clone();
        other["feature_level"] = json!(level);
        let error = serde_json::from_value::<State>(other).unwrap_err().to_string();
        let wanted =
            format!("feature level {level}, but this version supports {}", LevelRange::OWN);
        assert!(error.contains(&wanted), "{error}");
    }
}

/// Fields that are maps with arbitrary keys, so no key is unknown.
const MAPS: [&str; 2] = ["labels", "uses"];

/// Return every variant of `document` that has one unknown field added to one of its nested
/// objects.
fn with_unknown_field(document: &Value) -> Vec<(String, Value)> {
    let mut more = Vec::new();
    match document {
        Value::Object(fields) => {
            let mut longer = fields.clone();
            longer.insert("of_a_later_version".into(), json!(1));
            more.push((String::new(), Value::Object(longer)));
            for (name, field) in fields.iter().filter(|(name, _)| !MAPS.contains(&name.as_str())) {
                for (path, inner) in with_unknown_field(field) {
                    let mut outer = fields.clone();
                    outer.insert(name.clone(), inner);
                    more.push((format!(".{name}{path}"), Value::Object(outer)));
                }
            }
        }
        // The elements of a list are of one kind.
        Value::Array(items) if !items.is_empty() => {
            for (path, inner) in with_unknown_field(&items[0]) {
                let mut outer = items.clone();
                outer[0] = inner;
                more.push((format!("[0]{path}"), Value::Array(outer)));
            }
        }
        _ => {}
    }
    more
}

#[test]
fn an_unknown_field_anywhere_in_an_entry_is_refused() {
    let mut walked = 0;
    for command in one_of_each() {
        let entry = Entry { stamp_ms: UnixMs(1), command };
        let document = serde_json::to_value(&entry).unwrap();
        assert_eq!(serde_json::from_value::<Entry>(document.clone()).unwrap(), entry);
        for (path, longer) in with_unknown_field(&document) {
            walked += 1;
            let read = serde_json::from_value::<Entry>(longer.clone());
            assert!(
                read.is_err(),
                "{} takes an unknown field at {path}",
                entry.command.type_name()
            );
        }
    }
    assert!(walked > 2 * one_of_each().len(), "{walked}");
}

#[test]
fn an_unknown_field_anywhere_in_a_snapshot_is_refused() {
    let mut log = Log::new();
    server_token(&mut log, 1, 9);
    joined(&mut log, join(1, 5, 0));
    log.token(2, 9);
    let gone = log.enrol(2, 8);
    log.apply(Command::RemoveNode { node_id: gone, force: false });
    log.enrol(2, 9);
    log.apply(Command::Put { key: "k".into(), value: Bytes(vec![1]), if_revision: None });
    let name = "lock".to_owned();
    let holder = jti(9);
    log.apply(Command::AcquireLock {
        name,
        holder,
        owner: String::new(),
        ttl_ms: 9_000,
        queue: false,
    });
    assert!(matches!(log.apply(redeem(2, 9)), Outcome::Redeemed { first: false, .. }));
    let image = serde_json::to_value(&log.state).unwrap();
    for list in ["nodes", "tokens", "keys_remembered", "events", "servers", "values", "locks"] {
        assert_ne!(image[list], json!([]), "{list}");
    }
    serde_json::from_value::<State>(image.clone()).unwrap();
    let walked = with_unknown_field(&image);
    assert!(walked.len() > 9, "{}", walked.len());
    for (path, longer) in walked {
        assert!(serde_json::from_value::<State>(longer).is_err(), "an unknown field at {path}");
    }
}
