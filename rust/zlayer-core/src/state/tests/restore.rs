//! Tests of restoring a backup in another cluster, and of snapshots with records of every kind.

use super::super::{RESUME_MARGIN, RESUME_MARGIN_NODES, RESUME_MARGIN_SERVERS, State};
use super::servers::{join, joined, server_token};
use super::{HOUR, Log, certificate, first_certificate, jti, redeem, transition};
use crate::command::{Command, HeldLock, Outcome, Refusal, Transition};
use crate::feature_level::LevelRange;
use crate::record::{CertificateRecord, LAST_SERVER_ID, Labels, Liveness, Reason, Value};
use crate::time::UnixMs;

/// A state with one record of every kind.
fn full() -> Log {
    let mut log = Log::new();
    log.token(1, 9);
    let id = log.enrol(1, 1);
    let ready = transition(id, 0, Liveness::Ready, Reason::SessionOpened);
    let ready = Transition { incarnation: 7, detail: "its process is new".into(), ..ready };
    log.apply(Command::Transition { items: vec![ready] });
    let gone = log.enrol(1, 2);
    log.shift(gone, Liveness::Left, Reason::Leaving, 0);
    let raft_addr = "a:1".to_owned();
    let api_addr = "a:2".to_owned();
    log.apply(Command::NoteServer { id: 1, raft_addr, api_addr, levels: None });
    log.apply(Command::JoinPeer { id: 1, name: "one".into(), labels: Labels::new() });
    log.apply(Command::JoinPeer { id: 2, name: "two".into(), labels: Labels::new() });
    log.apply(Command::RemoveNode { node_id: 2, force: false });
    log.apply(Command::Put { key: "k".into(), value: Value(vec![0, 255]), if_revision: None });
    let holder = jti(5);
    log.apply(Command::AcquireLock {
        name: "l".into(),
        holder,
        owner: "me".into(),
        ttl_ms: 9_000,
        queue: false,
    });
    log
}

#[test]
fn a_snapshot_holds_every_kind_of_record() {
    let log = full();
    let json = serde_json::to_string(&log.state).unwrap();
    let read: State = serde_json::from_str(&json).unwrap();
    read.check_invariants();
    assert_eq!(serde_json::to_string(&read).unwrap(), json);
    assert_eq!(read.hash(), log.state.hash());
    assert!(read.is_removed(2));
    assert_eq!(read.lock("l").unwrap().owner, "me");
    assert_eq!(read.value("k").unwrap().value(), [0, 255]);
}

#[test]
fn a_restore_into_a_new_cluster_keeps_data_but_drops_tokens_locks_and_servers() {
    let before = full();
    let hash = before.state.hash();
    let mut log =
        Log { state: before.state.restored("zl-new".into(), UnixMs(before.now)), ..before };
    log.state.check_invariants();
    assert_eq!(log.state.cluster_id(), "zl-new");
    assert_ne!(log.state.hash(), hash);
    let node = log.state.node(1_000).unwrap();
    assert_eq!((node.liveness, node.reason), (Liveness::Unreachable, Reason::NotReconnected));
    assert_eq!(node.detail, "", "it was of another reason");
    assert_eq!(log.state.node(1_001).unwrap().liveness, Liveness::Left);
    assert_eq!((log.state.tokens().count(), log.state.locks().count()), (0, 0));
    assert_eq!((log.state.servers().count(), log.state.nodes().count()), (0, 2));
    assert_eq!(log.state.value("k").unwrap().value(), [0, 255]);
    // Ids continue, keys stay bound to their nodes, and old tokens are invalid.
    assert_eq!(log.refused(redeem(1, 3)), Refusal::TokenInvalid);
    log.token(2, 9);
    assert_eq!(log.refused(redeem(2, 1)), Refusal::KeyInUse);
    assert_eq!(log.enrol(2, 3), 1_002);
    let renewed = Command::RenewCertificate {
        node_id: 1_000,
        old_key_hash: first_certificate(1).key_hash,
        certificate: first_certificate(1),
    };
    assert_eq!(log.apply(renewed), Outcome::Done, "its proof is checked against the CA, not here");
    assert_eq!(
        log.apply(Command::JoinPeer { id: 2, name: "two".into(), labels: Labels::new() }),
        Outcome::Done
    );
}

#[test]
fn a_restored_state_has_no_future_timestamps() {
    let mut poisoned = Log::new();
    poisoned.token(1, 1);
    poisoned.now += 75 * 365 * 24 * HOUR;
    poisoned.apply(Command::RevokeToken { jti: jti(1) });
    let mut log = Log {
        state: poisoned.state.restored("zl-new".into(), UnixMs(9_000)),
        now: 9_000,
        ..poisoned
    };
    assert_eq!(log.state.stamp(), UnixMs(9_000));
    log.state.check_invariants();
    log.token(2, 1);
}

/// Resume the cluster from this state on server 1, as if all later entries were lost.
fn resume(log: Log) -> Log {
    let state = log.state.resumed(1, UnixMs(log.now)).unwrap();
    state.check_invariants();
    // The resumed state passes the validation of a backup.
    state.check_contents().unwrap();
    Log { index: state.applied_index(), state, ..log }
}

/// Have the only server announce its feature levels, and activate the newest one.
fn activate_newest_level(log: &mut Log) {
    let raft_addr = "a:1".to_owned();
    let api_addr = "a:2".to_owned();
    let levels = Some(LevelRange::OWN);
    log.apply(Command::NoteServer { id: 1, raft_addr, api_addr, levels });
    log.raise_level(LevelRange::OWN.max);
}

#[test]
fn a_resumed_cluster_reuses_no_id_fence_or_revision() {
    let mut before = full();
    let raft_addr = "b:1".to_owned();
    let api_addr = "b:2".to_owned();
    let levels = Some(LevelRange::OWN);
    before.apply(Command::NoteServer { id: 2, raft_addr, api_addr, levels });
    let acquire = |number| Command::AcquireLock {
        name: "l".into(),
        holder: jti(number),
        owner: String::new(),
        ttl_ms: 9_000,
        queue: number == 8,
    };
    activate_newest_level(&mut before);
    assert!(matches!(before.apply(acquire(8)), Outcome::Queued { .. }));
    let index = before.index;
    let revision = before.state.revision();
    let mut log = resume(before.clone());
    assert_eq!(log.state.cluster_id(), before.state.cluster_id());
    assert_eq!(log.state.node(1_000), before.state.node(1_000), "it is as it was");
    assert!(log.state.is_removed(2), "who was removed stays removed");
    assert_eq!(log.state.value("k").unwrap().value(), [0, 255]);
    let serving = log.state.servers().filter(|server| !server.removed).map(|server| server.id);
    assert_eq!(serving.collect::<Vec<_>>(), [1]);

    // A reader of events that are now lost is told to start over.
    let page = log.state.events_after(revision + 9, usize::MAX);
    assert!(page.first_kept > revision + 10, "{page:?}");
    assert!(log.state.revision() > revision + RESUME_MARGIN);
    // The lock stays with its holder, which may still be running. The queue is empty, and the next
    // fence is above any that may have been issued since the backup.
    let held = HeldLock { name: "l".into(), fence: before.state.lock("l").unwrap().fence };
    assert!(
        matches!(log.refused(acquire(6)), Refusal::LockHeld { fence, .. } if fence == held.fence)
    );
    assert_eq!(
        log.apply(Command::ReleaseLocks { items: vec![held] }),
        Outcome::Released { count: 1 }
    );
    let locked = log.apply(acquire(6));
    assert!(matches!(locked, Outcome::Locked { fence } if fence > index + RESUME_MARGIN));
    // A token still admits nodes, under unused ids. The skipped ids count as removed.
    assert_eq!(log.enrol(1, 9), 1_002 + RESUME_MARGIN_NODES);
    assert!(log.state.is_removed(1_002));
}

#[test]
fn no_server_gets_the_id_of_one_that_joined_after_the_backup() {
    let mut log = full();
    activate_newest_level(&mut log);
    let mut log = resume(log);
    server_token(&mut log, 7, 9);
    assert_eq!(log.refused(join(7, 70, 2)), Refusal::ServerIdTaken { id: 2 });
    assert_eq!(joined(&mut log, join(7, 70, 0)), (2 + RESUME_MARGIN_SERVERS, true));
    // At the end of the range there is none left to skip.
    joined(&mut log, join(7, 71, LAST_SERVER_ID));
    resume(log);
}

#[test]
fn only_a_member_can_resume_the_cluster() {
    let mut log = full();
    let state = log.state.clone();
    assert_eq!(state.resumed(3, UnixMs(log.now)).unwrap_err(), Refusal::ServerNotFound { id: 3 });
    log.apply(Command::RemoveServer { id: 1 });
    let state = log.state.clone();
    assert_eq!(state.resumed(1, UnixMs(log.now)).unwrap_err(), Refusal::ServerRemoved { id: 1 });
}

#[test]
fn a_certificate_that_is_newer_than_the_backup_is_renewed() {
    let mut log = full();
    activate_newest_level(&mut log);
    let mut log = resume(log);
    // The first certificates end after 24 hours.
    let lasting = |key, hours| certificate(key, key, hours * HOUR);
    let renew = |old: &CertificateRecord, new: &CertificateRecord| Command::RenewCertificate {
        node_id: 1_000,
        old_key_hash: old.key_hash.clone(),
        certificate: new.clone(),
    };
    let lost = lasting(50, 25);
    let next = lasting(51, 26);
    assert_eq!(log.refused(renew(&lost, &next)), Refusal::KeyUnknown { node_id: 1_000 });
    let note = |certificate: &CertificateRecord| Command::NoteCertificate {
        node_id: 1_000,
        certificate: certificate.clone(),
    };
    for _ in 0..2 {
        assert_eq!(log.apply(note(&lost)), Outcome::Done);
    }
    assert_eq!(log.apply(renew(&lost, &next)), Outcome::Done);
    // A certificate that is not newer than all of the node's others is refused, and so is another
    // node's key.
    for old in [lasting(52, 25), lasting(53, 26), lasting(2, 27)] {
        assert_eq!(log.refused(note(&old)), Refusal::KeyUnknown { node_id: 1_000 });
    }
    // The lost certificate has replaced the backup's certificate, which can have only one
    // successor.
    assert_eq!(log.apply(renew(&first_certificate(1), &lasting(54, 25))), Outcome::IdentityCopied);
}
