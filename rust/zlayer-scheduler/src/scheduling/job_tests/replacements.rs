//! Tests of how replacements are stored, at each feature level.

use zlayer_core::command::Command;
use zlayer_core::record::NodeId;
use zlayer_core::service::{REPLACEMENTS_LEVEL, Spec};

use super::rig::{Rig, quick_service};
use super::worker::status;
use crate::scheduling::{ReplicaCause, ReplicaState, ReplicaStatus};

fn nodes(rig: &Rig) -> Vec<NodeId> {
    rig.state.service("web").unwrap().replicas().map(|(_, replica)| replica.grant.node).collect()
}

/// Start a singleton, and drain its node with `--keep-serving`. Return the cluster and that node.
fn drained_singleton(level: u32) -> (Rig, NodeId) {
    let mut rig = Rig::at_level(level, &[4, 4], 200);
    rig.tick();
    let mut spec = Spec { singleton: true, ..quick_service(1) };
    spec.update.healthy_for_ms = 1_000;
    rig.roll_out("web", 1, spec);
    rig.pass(2_000);
    let node_id = nodes(&rig)[0];
    let reason = String::new();
    rig.commit(Command::SetDraining {
        node_id,
        draining: true,
        force: false,
        keep_serving: true,
        reason,
    });
    (rig, node_id)
}

fn fail_elsewhere(rig: &mut Rig, seat: NodeId) {
    let ended = status(ReplicaState::Ended, "exit code 1");
    let (_, worker) = rig.workers.iter_mut().find(|(node, _)| **node != seat).unwrap();
    worker.refusal = Some(ReplicaStatus { cause: Some(ReplicaCause::Version), ..ended });
}

#[test]
fn a_drain_that_keeps_serving_ends_once_the_successor_is_proven() {
    let (mut rig, seat) = drained_singleton(REPLACEMENTS_LEVEL);
    rig.pass(600);
    assert!(nodes(&rig).len() == 1 && nodes(&rig) != [seat]);
    assert_eq!(rig.state.replicas_left_on(seat), 1);
    rig.pass(1_000);
    assert_eq!(rig.state.replicas_left_on(seat), 0);
    assert!(rig.state.service("web").unwrap().replacements.is_empty());
}

#[test]
fn a_failed_move_returns_and_is_not_repeated_through_an_election_at_any_moment() {
    for election in 0..20 {
        let (mut rig, seat) = drained_singleton(REPLACEMENTS_LEVEL);
        fail_elsewhere(&mut rig, seat);
        let first_fence = rig.state.last_fence();
        for tick in 0..200 {
            if tick == election {
                rig.fail_over(election % 2 == 0);
            }
            rig.tick();
            assert_eq!(rig.state.replicas_left_on(seat), 1, "election at tick {election}");
        }
        assert_eq!(nodes(&rig), [seat], "election at tick {election}");
        assert_eq!(rig.state.last_fence(), first_fence + 2, "election at tick {election}");
    }
}

#[test]
fn at_a_lower_level_a_failed_move_returns_and_nothing_is_stored() {
    let (mut rig, seat) = drained_singleton(REPLACEMENTS_LEVEL - 1);
    fail_elsewhere(&mut rig, seat);
    let first_fence = rig.state.last_fence();
    for _ in 0..200 {
        rig.tick();
        assert!(rig.state.service("web").unwrap().replacements.is_empty());
    }
    assert_eq!((nodes(&rig), rig.state.last_fence()), (vec![seat], first_fence + 2));
}
