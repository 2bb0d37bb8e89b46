//! Tests of the desired state that nodes copy to each other in mode `static`.

use std::collections::BTreeMap;

use super::Log;
use crate::access::api_token::{ApiScope, ApiSecret};
use crate::command::{Command, DeclaredNode, Outcome};
use crate::desired::DesiredState;
use crate::events::record::EventKind;
use crate::record::{Labels, NodeId};
use crate::resources::Allocation;
use crate::service::{NewReplica, Run, ServiceStep, ServiceVerb, Spec};
use crate::time::UnixMs;

/// The control state of one of three nodes.
fn node() -> Log {
    let mut log = Log::new();
    log.apply(Command::RaiseFeatureLevel { to: 2 });
    let nodes = (1..=3).map(|id| DeclaredNode { id, labels: Labels::new() }).collect();
    assert_eq!(log.apply(Command::DeclareNodes { nodes }), Outcome::Done);
    log
}

/// Have a leader set the replica count, and start one replica.
fn scale(log: &mut Log, leader: NodeId, replicas: u32, on: NodeId) {
    let known = log.state.service("web");
    let (if_revision, slot) =
        known.map_or((0, 0), |known| (known.revision, known.slots.len() as u32));
    let spec = Box::new(Spec::new(Run::Exec(vec!["true".into()])));
    let verb = Some(ServiceVerb::Apply { replicas: Some(replicas), spec });
    let grant = Allocation { node: on, ports: Vec::new(), devices: Vec::new() };
    let start = vec![NewReplica { slot, version: 1, grant }];
    let step = Box::new(ServiceStep { start, ..ServiceStep::default() });
    let change = Command::ChangeService { name: "web".into(), if_revision, verb, step };
    let command = Command::ByLeader { leader, is_backed: false, command: Box::new(change) };
    assert!(matches!(log.apply(command), Outcome::Written { .. }));
}

/// All desired state of a node.
fn all(log: &Log) -> Vec<DesiredState> {
    log.state.desired_beyond(&BTreeMap::new()).collect()
}

fn copy(from: &Log, to: &mut Log) {
    let items = from.state.desired_beyond(to.state.lineages()).collect();
    assert_eq!(to.apply(Command::Adopt { items }), Outcome::Done);
}

fn fences(log: &Log, node: NodeId) -> Vec<u64> {
    let assigned = log.state.assignments(node).map(|all| all.items().map(|item| item.fence));
    assigned.into_iter().flatten().collect()
}

fn wanted(log: &Log) -> u32 {
    log.state.service("web").unwrap().wanted
}

#[test]
fn a_copy_has_the_services_and_what_each_node_runs() {
    let (mut one, mut two) = (node(), node());
    scale(&mut one, 1, 2, 1);
    scale(&mut one, 1, 2, 2);
    let cordon = Command::SetCordoned { node_id: 3, cordoned: true };
    one.apply(Command::ByLeader { leader: 1, is_backed: true, command: Box::new(cordon) });
    assert_ne!(one.state.desired_digest(), two.state.desired_digest());
    copy(&one, &mut two);
    assert_eq!(one.state.desired_digest(), two.state.desired_digest());
    for id in 1..=2 {
        assert_eq!(fences(&two, id), fences(&one, id));
        assert_eq!(fences(&two, id).len(), 1);
    }
    assert!(two.state.node(3).unwrap().cordoned);
    assert_eq!(two.state.assignments_hash(1), one.state.assignments_hash(1));
    assert_eq!(two.state.desired_beyond(one.state.lineages()).count(), 0);
    let (index, before) = (two.state.applied_index(), two.state.revision());
    copy(&one, &mut two);
    assert_eq!(two.state.assigned_after(index), Some([].into()), "it was known");
    assert_eq!(two.state.revision(), before);
    // The next leader continues from the copy, with its own fences.
    scale(&mut two, 2, 3, 3);
    copy(&two, &mut one);
    assert_eq!((wanted(&one), fences(&one, 3)), (3, fences(&two, 3)));
    assert!(fences(&two, 3)[0] > fences(&two, 2)[0]);
    assert!(!one.kinds().contains(&EventKind::Conflict));
}

#[test]
fn of_two_changes_that_were_made_apart_every_node_keeps_the_same() {
    let (mut one, mut two, mut three) = (node(), node(), node());
    scale(&mut one, 1, 2, 1);
    copy(&one, &mut two);
    copy(&one, &mut three);
    // The network is partitioned between nodes 1 and 3, and each side scales the service.
    scale(&mut one, 1, 5, 1);
    scale(&mut three, 3, 7, 3);
    scale(&mut three, 3, 8, 3);
    assert!(fences(&one, 1).iter().all(|fence| !fences(&three, 3).contains(fence)));
    let (mut there, here) = (three.clone(), one.clone());
    copy(&three, &mut one);
    copy(&here, &mut there);
    assert_eq!((wanted(&one), wanted(&there)), (8, 8), "3 changed it more often");
    assert_eq!(one.state.desired_digest(), there.state.desired_digest());
    assert_eq!(fences(&one, 1).len(), 1, "what 1 has started alone is to stop");
    assert!(one.kinds().contains(&EventKind::Conflict));
    let lost = one.state.superseded("web").unwrap();
    assert_eq!((lost.leader, lost.wanted), (1, Some(5)), "what did not count is kept");
    assert_eq!(there.state.superseded("web"), Some(lost));
    // A node that has seen neither change learns the outcome.
    copy(&one, &mut two);
    assert_eq!(wanted(&two), 8);
    scale(&mut one, 1, 6, 1);
    assert!(one.state.superseded("web").is_none(), "somebody has decided");
    copy(&one, &mut two);
    assert!(two.state.superseded("web").is_none());
}

#[test]
fn the_leader_learns_of_a_conflict_that_another_node_has_found() {
    let (mut one, mut two, mut three) = (node(), node(), node());
    scale(&mut one, 1, 2, 1);
    copy(&one, &mut three);
    scale(&mut one, 1, 5, 1);
    copy(&one, &mut two);
    scale(&mut three, 3, 7, 3);
    scale(&mut three, 3, 8, 3);
    // Node 3 reconnects to node 2 before node 1, and considers node 2 the leader.
    copy(&three, &mut two);
    copy(&two, &mut one);
    copy(&one, &mut three);
    for log in [&one, &two, &three] {
        let lost = log.state.superseded("web").unwrap();
        assert_eq!((wanted(log), lost.leader, lost.wanted), (8, 1, Some(5)));
        assert_eq!(log.kinds().iter().filter(|kind| **kind == EventKind::Conflict).count(), 1);
    }
}

#[test]
fn several_leaders_are_an_event() {
    let mut one = node();
    assert_eq!(one.apply(Command::NoteLeaders { leaders: vec![1, 3] }), Outcome::Done);
    assert_eq!(one.kinds().last(), Some(&EventKind::SplitBrain));
}

#[test]
fn a_removed_service_does_not_come_back_with_an_old_copy() {
    let (mut one, mut two) = (node(), node());
    scale(&mut one, 1, 1, 2);
    copy(&one, &mut two);
    let service = one.state.service("web").unwrap();
    let (if_revision, fence) = (service.revision, service.highest_fence);
    let step = Box::new(ServiceStep { forget: vec![fence], ..ServiceStep::default() });
    let verb = Some(ServiceVerb::Remove);
    let remove = Command::ChangeService { name: "web".into(), if_revision, verb, step };
    one.apply(Command::ByLeader { leader: 1, is_backed: true, command: Box::new(remove) });
    assert!(one.state.service("web").is_none());
    let old = all(&two);
    copy(&one, &mut two);
    assert!(two.state.service("web").is_none() && fences(&two, 2).is_empty());
    one.apply(Command::Adopt { items: old });
    assert!(one.state.service("web").is_none());
    // It can be declared again.
    scale(&mut two, 2, 1, 2);
    copy(&two, &mut one);
    assert_eq!(fences(&one, 2).len(), 1);
}

#[test]
fn a_snapshot_keeps_what_was_changed_by_whom() {
    let mut one = node();
    scale(&mut one, 1, 1, 2);
    let json = serde_json::to_string(&one.state).unwrap();
    let read: crate::state::State = serde_json::from_str(&json).unwrap();
    assert_eq!(read.desired_digest(), one.state.desired_digest());
    assert_eq!(read.desired_beyond(&BTreeMap::new()).collect::<Vec<_>>(), all(&one));
    assert_eq!(read.assignments_hash(2), one.state.assignments_hash(2));
}

#[test]
fn an_api_token_is_copied_and_its_revocation_wins_over_rotations_of_the_larger_part() {
    let secret = |digit: u8| ApiSecret { hash: digit.to_string().repeat(64), expires_ms: None };
    let decide = |log: &mut Log, leader, is_backed, command| {
        let command = Command::ByLeader { leader, is_backed, command: Box::new(command) };
        assert_eq!(command.min_level(), 4);
        assert_eq!(log.apply(command), Outcome::Done);
    };
    let name = || "ci".to_owned();
    let [mut one, mut three] = [node(), node()];
    for log in [&mut one, &mut three] {
        log.apply(Command::RaiseFeatureLevel { to: 4 });
    }
    let (scope, grants) = (ApiScope::Monitor, Vec::new());
    let create = Command::CreateApiToken {
        name: name(),
        scope,
        grants,
        project: None,
        user: None,
        secret: secret(1),
    };
    decide(&mut one, 1, true, create);
    copy(&one, &mut three);
    assert!(three.state.secret_holder(&secret(1).hash).is_some());

    decide(&mut three, 3, false, Command::RevokeApiToken { name: name() });
    for digit in 2..5 {
        let (secret, keep_until_ms) = (secret(digit), UnixMs(0));
        decide(&mut one, 1, true, Command::RotateApiToken { name: name(), secret, keep_until_ms });
    }
    copy(&one, &mut three);
    copy(&three, &mut one);
    assert_eq!((one.state.api_tokens().count(), three.state.api_tokens().count()), (0, 0));
    assert_eq!(one.state.desired_digest(), three.state.desired_digest());
}
