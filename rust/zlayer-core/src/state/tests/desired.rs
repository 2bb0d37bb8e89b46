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
fn scale(log: &mut Log, leader: NodeId, replicas: u32, node_id: NodeId) {
    let existing = log.state.service("web");
    let (if_revision, slot) =
        existing.map_or((0, 0), |existing| (existing.revision, existing.slots.len() as u32));
    let spec = Box::new(Spec::new(Run::Exec(vec!["true".into()])));
    let verb = Some(ServiceVerb::Apply { replicas: Some(replicas), spec });
    let grant = Allocation { node: node_id, ports: Vec::new(), devices: Vec::new(), share: None };
    let start = vec![NewReplica { slot, version: 1, grant }];
    let step = Box::new(ServiceStep { start, ..ServiceStep::default() });
    let change = Command::ChangeService { name: "web".into(), if_revision, verb, step };
    let command = Command::ByLeader { leader, is_backed: false, command: Box::new(change) };
    assert!(matches!(log.apply(command), Outcome::Written { .. }));
}

/// All desired state of a node.
fn all(log: &Log) -> Vec<DesiredState> {
    log.state.desired_state_missing_from(&BTreeMap::new()).collect()
}

fn copy(from: &Log, to: &mut Log) {
    let items = from.state.desired_state_missing_from(to.state.lineages()).collect();
    assert_eq!(to.apply(Command::Adopt { items }), Outcome::Done);
}

fn fences(log: &Log, node: NodeId) -> Vec<u64> {
    let assigned =
        log.state.assignments(node).map(|assignments| assignments.items().map(|item| item.fence));
    assigned.into_iter().flatten().collect()
}

fn wanted(log: &Log) -> u32 {
    log.state.service("web").unwrap().wanted
}

#[test]
fn a_copy_has_the_services_and_what_each_node_runs() {
    let mut node1 = node();
    let mut node2 = node();
    scale(&mut node1, 1, 2, 1);
    scale(&mut node1, 1, 2, 2);
    let cordon = Command::SetCordoned { node_id: 3, cordoned: true };
    node1.apply(Command::ByLeader { leader: 1, is_backed: true, command: Box::new(cordon) });
    assert_ne!(node1.state.desired_digest(), node2.state.desired_digest());
    copy(&node1, &mut node2);
    assert_eq!(node1.state.desired_digest(), node2.state.desired_digest());
    for id in 1..=2 {
        assert_eq!(fences(&node2, id), fences(&node1, id));
        assert_eq!(fences(&node2, id).len(), 1);
    }
    assert!(node2.state.node(3).unwrap().cordoned);
    assert_eq!(node2.state.assignments_hash(1), node1.state.assignments_hash(1));
    assert_eq!(node2.state.desired_state_missing_from(node1.state.lineages()).count(), 0);
    let index = node2.state.applied_index();
    let before = node2.state.revision();
    copy(&node1, &mut node2);
    assert_eq!(node2.state.assigned_after(index), Some([].into()), "it was known");
    assert_eq!(node2.state.revision(), before);
    // The next leader continues from the copy, with its own fences.
    scale(&mut node2, 2, 3, 3);
    copy(&node2, &mut node1);
    assert_eq!((wanted(&node1), fences(&node1, 3)), (3, fences(&node2, 3)));
    assert!(fences(&node2, 3)[0] > fences(&node2, 2)[0]);
    assert!(!node1.kinds().contains(&EventKind::Conflict));
}

#[test]
fn all_nodes_resolve_concurrent_changes_the_same_way() {
    let mut node1 = node();
    let mut node2 = node();
    let mut node3 = node();
    scale(&mut node1, 1, 2, 1);
    copy(&node1, &mut node2);
    copy(&node1, &mut node3);
    // The network is partitioned between nodes 1 and 3, and each side scales the service.
    scale(&mut node1, 1, 5, 1);
    scale(&mut node3, 3, 7, 3);
    scale(&mut node3, 3, 8, 3);
    assert!(fences(&node1, 1).iter().all(|fence| !fences(&node3, 3).contains(fence)));
    let mut there = node3.clone();
    let here = node1.clone();
    copy(&node3, &mut node1);
    copy(&here, &mut there);
    assert_eq!((wanted(&node1), wanted(&there)), (8, 8), "3 changed it more often");
    assert_eq!(node1.state.desired_digest(), there.state.desired_digest());
    assert_eq!(fences(&node1, 1).len(), 1, "what 1 has started alone is to stop");
    assert!(node1.kinds().contains(&EventKind::Conflict));
    let lost = node1.state.superseded("web").unwrap();
    assert_eq!((lost.leader, lost.wanted), (1, Some(5)), "what did not count is kept");
    assert_eq!(there.state.superseded("web"), Some(lost));
    // A node that has seen neither change learns the outcome.
    copy(&node1, &mut node2);
    assert_eq!(wanted(&node2), 8);
    scale(&mut node1, 1, 6, 1);
    assert!(node1.state.superseded("web").is_none(), "somebody has decided");
    copy(&node1, &mut node2);
    assert!(node2.state.superseded("web").is_none());
}

#[test]
fn the_leader_learns_of_a_conflict_that_another_node_has_found() {
    let mut node1 = node();
    let mut node2 = node();
    let mut node3 = node();
    scale(&mut node1, 1, 2, 1);
    copy(&node1, &mut node3);
    scale(&mut node1, 1, 5, 1);
    copy(&node1, &mut node2);
    scale(&mut node3, 3, 7, 3);
    scale(&mut node3, 3, 8, 3);
    // Node 3 reconnects to node 2 before node 1, and considers node 2 the leader.
    copy(&node3, &mut node2);
    copy(&node2, &mut node1);
    copy(&node1, &mut node3);
    for log in [&node1, &node2, &node3] {
        let lost = log.state.superseded("web").unwrap();
        assert_eq!((wanted(log), lost.leader, lost.wanted), (8, 1, Some(5)));
        assert_eq!(log.kinds().iter().filter(|kind| **kind == EventKind::Conflict).count(), 1);
    }
}

#[test]
fn several_leaders_cause_a_split_brain_event() {
    let mut node1 = node();
    assert_eq!(node1.apply(Command::NoteLeaders { leaders: vec![1, 3] }), Outcome::Done);
    assert_eq!(node1.kinds().last(), Some(&EventKind::SplitBrain));
}

#[test]
fn a_removed_service_does_not_come_back_with_an_old_copy() {
    let mut node1 = node();
    let mut node2 = node();
    scale(&mut node1, 1, 1, 2);
    copy(&node1, &mut node2);
    let service = node1.state.service("web").unwrap();
    let if_revision = service.revision;
    let fence = service.highest_fence;
    let step = Box::new(ServiceStep { forget: vec![fence], ..ServiceStep::default() });
    let verb = Some(ServiceVerb::Remove);
    let remove = Command::ChangeService { name: "web".into(), if_revision, verb, step };
    node1.apply(Command::ByLeader { leader: 1, is_backed: true, command: Box::new(remove) });
    assert!(node1.state.service("web").is_none());
    let old = all(&node2);
    copy(&node1, &mut node2);
    assert!(node2.state.service("web").is_none() && fences(&node2, 2).is_empty());
    node1.apply(Command::Adopt { items: old });
    assert!(node1.state.service("web").is_none());
    // It can be declared again.
    scale(&mut node2, 2, 1, 2);
    copy(&node2, &mut node1);
    assert_eq!(fences(&node1, 2).len(), 1);
}

#[test]
fn a_snapshot_keeps_the_lineages() {
    let mut node1 = node();
    scale(&mut node1, 1, 1, 2);
    let json = serde_json::to_string(&node1.state).unwrap();
    let read: crate::state::State = serde_json::from_str(&json).unwrap();
    assert_eq!(read.desired_digest(), node1.state.desired_digest());
    assert_eq!(read.desired_state_missing_from(&BTreeMap::new()).collect::<Vec<_>>(), all(&node1));
    assert_eq!(read.assignments_hash(2), node1.state.assignments_hash(2));
}

#[test]
fn an_api_token_is_copied_and_its_revocation_wins_over_rotations_in_the_majority() {
    let secret = |digit: u8| ApiSecret { hash: digit.to_string().repeat(64), expires_ms: None };
    let decide = |log: &mut Log, leader, is_backed, command| {
        let command = Command::ByLeader { leader, is_backed, command: Box::new(command) };
        assert_eq!(log.apply(command), Outcome::Done);
    };
    let name = || "ci".to_owned();
    let [mut node1, mut node3] = [node(), node()];
    for log in [&mut node1, &mut node3] {
        log.apply(Command::RaiseFeatureLevel { to: 4 });
    }
    let scope = ApiScope::Monitor;
    let grants = Vec::new();
    let create = Command::CreateApiToken {
        name: name(),
        scope,
        grants,
        project: None,
        user: None,
        secret: secret(1),
    };
    decide(&mut node1, 1, true, create);
    copy(&node1, &mut node3);
    assert!(node3.state.secret_holder(&secret(1).hash).is_some());

    decide(&mut node3, 3, false, Command::RevokeApiToken { name: name() });
    for digit in 2..5 {
        let secret = secret(digit);
        let keep_until_ms = UnixMs(0);
        decide(
            &mut node1,
            1,
            true,
            Command::RotateApiToken { name: name(), secret, keep_until_ms },
        );
    }
    copy(&node1, &mut node3);
    copy(&node3, &mut node1);
    assert_eq!((node1.state.api_tokens().count(), node3.state.api_tokens().count()), (0, 0));
    assert_eq!(node1.state.desired_digest(), node3.state.desired_digest());
}
