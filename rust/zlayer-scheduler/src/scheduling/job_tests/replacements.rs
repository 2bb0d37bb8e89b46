//! Tests of what a slot keeps while its replica is replaced, and of how that is stored at each
//! feature level.

use zlayer_core::command::Command;
use zlayer_core::record::NodeId;
use zlayer_core::rollout::{OnFailure, Order};
use zlayer_core::service::{REPLACEMENTS_LEVEL, Run, ServiceVerb, Spec, Volume, VolumeChange};

use super::rig::{Rig, quick_service};
use super::worker::status;
use crate::scheduling::{ReplicaCause, ReplicaState, ReplicaStatus};

fn nodes(rig: &Rig) -> Vec<NodeId> {
    rig.state.service("web").unwrap().replicas().map(|(_, replica)| replica.grant.node).collect()
}

/// Start a singleton, and drain its node with `--keep-serving`. Return the cluster and that node.
fn drained_singleton() -> (Rig, NodeId) {
    let mut rig = Rig::at_level(REPLACEMENTS_LEVEL, &[4, 4], 200);
    rig.tick();
    let mut spec = Spec { singleton: true, ..quick_service(1) };
    spec.update.healthy_for_ms = 1_000;
    rig.roll_out("web", 1, spec);
    rig.pass(2_000);
    let node_id = nodes(&rig)[0];
    drain_keep_serving(&mut rig, node_id);
    (rig, node_id)
}

pub(super) fn drain_keep_serving(rig: &mut Rig, node_id: NodeId) {
    let reason = String::new();
    rig.commit(Command::SetDraining {
        node_id,
        draining: true,
        force: false,
        keep_serving: true,
        reason,
    });
}

/// Return the node and the version of each replica of `web`, in the order of slots.
fn places(rig: &Rig) -> Vec<(NodeId, u64)> {
    let replicas = rig.state.service("web").unwrap().replicas();
    replicas.map(|(_, replica)| (replica.grant.node, replica.version)).collect()
}

/// Make a cluster with one node of four cores for each value of the label `pool`.
fn pools<const N: usize>(pools: [&str; N]) -> (Rig, [NodeId; N]) {
    let mut rig = Rig::at_level(REPLACEMENTS_LEVEL, &[], 200);
    let nodes = pools.map(|pool| {
        let node = rig.add_node(4, Some(5));
        set_pool(&mut rig, node, pool);
        node
    });
    rig.tick();
    (rig, nodes)
}

fn set_pool(rig: &mut Rig, node_id: NodeId, pool: &str) {
    let set = [("pool".into(), pool.into())].into();
    rig.commit(Command::SetLabels { node_id, set, unset: Vec::new() });
}

/// Declare a service that stops first, and whose replicas are proven after a second.
fn in_pool(pool: &str, cores: u32) -> Spec {
    let mut spec = quick_service(cores);
    spec.place.selector = format!("pool={pool}").parse().unwrap();
    spec.update.order = Order::StopFirst;
    spec.update.healthy_for_ms = 1_000;
    spec
}

fn with_volume(program: &str) -> Spec {
    let volumes = [("data".into(), Volume::default())].into();
    Spec { run: Run::Exec(vec![program.into()]), volumes, ..in_pool("any", 1) }
}

/// Stop slot 0 as a copy of its volume does, and let the slot start on `node_id`.
fn copy_volume(rig: &mut Rig, node_id: NodeId) {
    let change =
        |change| Command::ChangeVolumes { service: "web".into(), slot: 0, token: 1, change };
    let is_export = nodes(rig)[0] == node_id;
    rig.commit(change(VolumeChange::Hold));
    rig.pass(500);
    let switch = VolumeChange::Switch { node_id, ids: [("data".into(), 7)].into() };
    rig.commit(change(if is_export { VolumeChange::Release } else { switch }));
}

/// Apply a new version, and let time pass until slot 0 has it and is proven.
fn update_first_slot(rig: &mut Rig, replicas: u32, spec: Spec, pauses: bool) {
    rig.roll_out("web", replicas, spec);
    while places(rig).first().is_none_or(|(_, version)| *version != 2) {
        rig.tick();
    }
    if pauses {
        rig.request("web", ServiceVerb::Pause).unwrap();
    }
    rig.pass(1_500);
}

fn fail_elsewhere(rig: &mut Rig, seat: NodeId) {
    let ended = status(ReplicaState::Ended, "exit code 1");
    let (_, worker) = rig.workers.iter_mut().find(|(node, _)| **node != seat).unwrap();
    worker.refusal = Some(ReplicaStatus { cause: Some(ReplicaCause::Version), ..ended });
}

#[test]
fn a_drain_that_keeps_serving_ends_once_the_successor_is_proven() {
    let (mut rig, seat) = drained_singleton();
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
        let (mut rig, seat) = drained_singleton();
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
fn a_restart_that_fails_on_every_open_node_returns_to_the_cordoned_one() {
    let (mut rig, [a, _]) = pools(["any", "any"]);
    rig.roll_out("web", 1, in_pool("any", 1));
    rig.pass(2_000);
    rig.commit(Command::SetCordoned { node_id: a, cordoned: true });
    fail_elsewhere(&mut rig, a);
    rig.request("web", ServiceVerb::Restart).unwrap();
    rig.pass(10_000);
    assert_eq!(places(&rig), [(a, 1)]);
}

#[test]
fn no_rival_takes_the_relabelled_node_that_an_update_has_left() {
    let (mut rig, [a, b]) = pools(["old", "new"]);
    rig.roll_out("web", 1, in_pool("old", 3));
    rig.pass(2_000);
    set_pool(&mut rig, a, "retired");
    rig.roll_out("rival", 1, in_pool("retired", 3));
    rig.roll_out("web", 1, in_pool("new", 3));
    rig.pass(400);
    assert_eq!(places(&rig), [(b, 2)]);
    rig.request("web", ServiceVerb::RollBack { to: None }).unwrap();
    rig.pass(10_000);
    assert_eq!(places(&rig), [(a, 1)]);
}

#[test]
fn a_move_during_an_update_keeps_the_place_for_a_rollback() {
    let (mut rig, [a, b, c]) = pools(["old", "new", "none"]);
    rig.roll_out("web", 2, in_pool("old", 1));
    rig.pass(2_000);
    rig.commit(Command::SetCordoned { node_id: a, cordoned: true });
    update_first_slot(&mut rig, 2, in_pool("new", 1), true);
    set_pool(&mut rig, c, "new");
    drain_keep_serving(&mut rig, b);
    rig.pass(3_000);
    assert_eq!(places(&rig), [(c, 2), (a, 1)]);
    rig.fail_over(true);
    rig.pass(500);
    rig.request("web", ServiceVerb::RollBack { to: None }).unwrap();
    rig.pass(10_000);
    assert_eq!(places(&rig), [(a, 1), (a, 1)]);
}

#[test]
fn a_copy_of_a_volume_takes_no_updated_slot_back_to_the_former_version() {
    for (pauses, is_export) in [(true, true), (true, false), (false, true), (false, false)] {
        let (mut rig, [a, b]) = pools(["any", "none"]);
        rig.roll_out("web", 3, with_volume("one"));
        rig.pass(2_000);
        set_pool(&mut rig, b, "any");
        update_first_slot(&mut rig, 3, with_volume("two"), pauses);
        let destination = if is_export { a } else { b };
        copy_volume(&mut rig, destination);
        rig.pass(200);
        assert_eq!(places(&rig)[0], (destination, 2), "{pauses} {is_export}");
    }
}

#[test]
fn a_drain_that_keeps_serving_waits_until_a_slot_is_proven_beside_its_moved_volume() {
    let (mut rig, [a, b]) = pools(["any", "any"]);
    rig.roll_out("web", 1, with_volume("one"));
    rig.pass(2_000);
    drain_keep_serving(&mut rig, a);
    copy_volume(&mut rig, b);
    rig.pass(500);
    assert_eq!((nodes(&rig), rig.state.replicas_left_on(a)), (vec![b], 1));
    rig.pass(1_500);
    assert_eq!(rig.state.replicas_left_on(a), 0);
}

#[test]
fn a_rollback_that_fails_after_a_first_healthy_report_returns_to_the_cordoned_node() {
    let (mut rig, [a, b]) = pools(["any", "any"]);
    rig.roll_out("web", 1, in_pool("any", 1));
    rig.pass(2_000);
    rig.commit(Command::SetCordoned { node_id: a, cordoned: true });
    let env = [("TAG".into(), "broken".into())].into();
    rig.roll_out("web", 1, Spec { env, ..in_pool("any", 1) });
    rig.pass(200);
    assert_eq!(places(&rig), [(b, 1)]);
    fail_elsewhere(&mut rig, a);
    rig.pass(10_000);
    assert_eq!(places(&rig), [(a, 1)]);
}

#[test]
fn a_new_leader_keeps_the_version_of_an_updated_slot_that_stops_for_a_copy() {
    let (mut rig, [a]) = pools(["any"]);
    rig.roll_out("web", 2, with_volume("one"));
    rig.pass(2_000);
    update_first_slot(&mut rig, 2, with_volume("two"), true);
    rig.fail_over(true);
    rig.pass(200);
    copy_volume(&mut rig, a);
    rig.pass(2_000);
    assert_eq!(places(&rig), [(a, 2), (a, 1)]);
}

#[test]
fn a_drain_that_keeps_serving_waits_for_the_trial_of_an_update_that_has_left_the_node() {
    let (mut rig, [a, b]) = pools(["old", "new"]);
    rig.roll_out("web", 1, in_pool("old", 1));
    rig.pass(2_000);
    rig.roll_out("web", 1, in_pool("new", 1));
    drain_keep_serving(&mut rig, a);
    assert_eq!((nodes(&rig), rig.state.replicas_left_on(a)), (vec![b], 1));
    rig.pass(1_500);
    assert_eq!(rig.state.replicas_left_on(a), 0);
}

#[test]
fn a_move_whose_drain_has_ended_leaves_one_replica_in_a_held_slot() {
    let (mut rig, [a, b]) = pools(["any", "none"]);
    let mut spec = in_pool("any", 1);
    spec.update.order = Order::StartFirst;
    spec.update.on_failure = OnFailure::Hold;
    spec.update.healthy_within_ms = 2_000;
    rig.roll_out("web", 1, spec.clone());
    rig.pass(2_000);
    spec.place.cpu_millicores = 4_000;
    spec.place.selector = "pool=absent".parse().unwrap();
    rig.roll_out("web", 1, spec);
    rig.pass(5_000);
    assert!(rig.state.service("web").unwrap().rollout.holds_update());
    set_pool(&mut rig, b, "any");
    rig.drain(a, true, false);
    rig.pass(400);
    assert_eq!(places(&rig), [(a, 1), (b, 1)]);
    rig.drain(a, false, false);
    rig.pass(5_000);
    assert_eq!(places(&rig), [(b, 1)]);
}
