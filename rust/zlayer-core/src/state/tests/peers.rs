//! Servers that are nodes themselves.

use super::{Log, labels};
use crate::command::{Command, DeclaredNode, Outcome, Refusal};
use crate::events::record::EventKind;
use crate::record::{Labels, Liveness, NodeId, Reason};

fn join(id: NodeId, name: &str, labels: Labels) -> Command {
    Command::JoinPeer { id, name: name.into(), labels }
}

#[test]
fn a_peer_is_a_node_with_its_own_liveness_and_labels() {
    let mut log = Log::new();
    assert_eq!(log.apply(join(2, "b", Labels::new())), Outcome::Done);
    assert_eq!(log.apply(join(2, "b", Labels::new())), Outcome::Done, "again");
    log.shift(2, Liveness::Ready, Reason::SessionOpened, 7);
    assert_eq!(log.kinds(), [EventKind::Enrolled, EventKind::Joined]);
    let zone = labels(&[("zone", "x")]);
    log.apply(Command::RaiseFeatureLevel { to: 2 });
    log.apply(Command::SetLabels { node_id: 2, set: zone.clone(), unset: Vec::new() });
    // The peer joins again each time its server starts.
    log.apply(join(2, "c", Labels::new()));
    let node = log.state.node(2).unwrap();
    assert_eq!((node.name.as_str(), node.liveness, node.epoch), ("c", Liveness::Ready, 1));
    assert_eq!(node.labels, zone, "an operator's labels stay");
    assert!(!log.state.is_removed(3), "it may come");
    // A peer does not use up a worker id.
    log.token(1, 1);
    assert_eq!(log.enrol(1, 1), 1_000);
}

#[test]
fn a_removed_peer_cannot_rejoin() {
    let mut log = Log::new();
    log.apply(join(2, "b", Labels::new()));
    assert_eq!(log.apply(Command::RemoveNode { node_id: 2, force: false }), Outcome::Done);
    assert!(log.state.is_removed(2));
    assert_eq!(log.refused(join(2, "b", Labels::new())), Refusal::NodeNotFound { node_id: 2 });
    for id in [0, 1_000] {
        assert!(matches!(log.refused(join(id, "b", Labels::new())), Refusal::Invalid { .. }));
    }
    assert!(matches!(log.refused(join(3, "_B", Labels::new())), Refusal::Invalid { .. }));
}

/// A state at feature level 2.
fn log() -> Log {
    let mut log = Log::new();
    log.apply(Command::RaiseFeatureLevel { to: 2 });
    log
}

fn declare(nodes: &[(NodeId, &Labels)]) -> Command {
    let node =
        |(id, labels): &(NodeId, &Labels)| DeclaredNode { id: *id, labels: Labels::clone(labels) };
    Command::DeclareNodes { nodes: nodes.iter().map(node).collect() }
}

#[test]
fn declared_nodes_match_the_list() {
    let mut log = log();
    let none = Labels::new();
    let zone = labels(&[("zone", "x")]);
    assert_eq!(log.apply(declare(&[(1, &none), (2, &none), (3, &none)])), Outcome::Done);
    assert_eq!(log.apply(declare(&[(1, &none), (3, &zone)])), Outcome::Done);
    assert!(log.state.node(2).is_none());
    assert_eq!(log.state.node(3).unwrap().labels, zone);
    // Adding the node to the list again brings it back.
    assert_eq!(log.apply(declare(&[(1, &none), (2, &none)])), Outcome::Done);
    assert!(log.state.node(2).is_some() && log.state.node(3).is_none());
    let before = log.state.node_count();
    for bad in [[(4, &none), (1_000, &none)], [(4, &none), (4, &zone)]] {
        assert!(matches!(log.refused(declare(&bad)), Refusal::Invalid { .. }));
    }
    assert_eq!(log.state.node_count(), before, "nothing of it was done");
}

#[test]
fn nodes_with_the_same_view_choose_the_same_leader() {
    let mut log = log();
    let none = Labels::new();
    log.apply(declare(&[(1, &none), (2, &none), (3, &none)]));
    for own_id in 1..=3 {
        assert_eq!(log.state.lowest_alive(own_id), 1);
    }
    log.shift(1, Liveness::Unreachable, Reason::LeaseExpired, 0);
    assert_eq!([1, 2, 3].map(|own_id| log.state.lowest_alive(own_id)), [1, 2, 2], "own is alive");
    log.shift(2, Liveness::Left, Reason::Leaving, 0);
    assert_eq!(log.state.lowest_alive(3), 3);
    log.shift(1, Liveness::Ready, Reason::SessionOpened, 0);
    assert_eq!(log.state.lowest_alive(3), 1);
}
