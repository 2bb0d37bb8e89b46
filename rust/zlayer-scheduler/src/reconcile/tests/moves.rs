//! Tests that moves are independent of updates, and that a node's failure does not count against
//! the version.

use zlayer_core::resources::{Affinity, PortDemand};
use zlayer_core::rollout::{Cause, HoldReason, Order};
use zlayer_core::service::Intent;

use super::{Availability, Demand, Phase, Spec, Stage, UpdatePolicy, settled, spec};

#[test]
fn unhealthy_replica_leaves_a_draining_node_immediately() {
    let mut world = settled(2, 1, spec());
    let fence = world.observe(0, Stage::Unhealthy { since: world.now });
    world.set(1_000, Availability::Draining);
    assert_eq!(world.step().stop, [fence]);
    world.observe(0, Stage::Unhealthy { since: world.now });
    (0..200).for_each(|_| drop(world.step()));
    assert_eq!((world.nodes(), world.service.rollout.phase), (vec![1_001], Phase::Done));
    // The successor misses its deadline, so the slot returns. It then moves without a gap.
    let starts = (0..200).flat_map(|_| world.step().start);
    assert_eq!(starts.map(|new| new.grant.node).collect::<Vec<_>>(), [1_000, 1_001]);
    assert_eq!((world.nodes(), world.service.rollout.phase), (vec![1_001], Phase::Done));
}

#[test]
fn an_unhealthy_replica_elsewhere_does_not_block_a_drain() {
    for order in [Order::StartFirst, Order::StopFirst] {
        let update = UpdatePolicy { order, ..spec().update };
        let mut world = settled(4, 3, Spec { update, ..spec() });
        world.observe(1, Stage::Unhealthy { since: world.now });
        world.set(1_000, Availability::Draining);
        world.settle();
        assert_eq!(world.nodes(), [1_003, 1_001, 1_002], "{order:?}");
    }
}

#[test]
fn failed_move_is_retried_without_holding_the_rollout() {
    let mut world = settled(2, 1, spec());
    world.set(1_000, Availability::Draining);
    world.step();
    let fence = world.observe(0, Stage::Starting);
    world.now = world.now.plus(300_000);
    let change = world.step();
    assert_eq!((change.stop, change.timed_out), (vec![fence], vec![1_001]));
    world.settle();
    assert_eq!((world.nodes(), world.service.rollout.phase), (vec![1_001], Phase::Done));
}

#[test]
fn a_replica_with_a_fixed_port_serves_until_its_successor_on_another_node_does() {
    let ports = vec![PortDemand { name: "http".into(), port: 80 }];
    let mut world = settled(2, 2, Spec { place: Demand { ports, ..Demand::default() }, ..spec() });
    world.set(1_000, Availability::Draining);
    assert!((0..400).all(|_| world.step().stop.is_empty()));
    assert_eq!(world.service.rollout.phase, Phase::Done);
}

#[test]
fn a_paused_or_held_update_does_not_block_a_drain_and_is_not_advanced_by_it() {
    for phase in [Phase::Rolling, Phase::Held(HoldReason::Policy)] {
        let mut world = settled(2, 2, spec());
        world.update();
        world.service.rollout.phase = phase;
        world.service.rollout.paused = phase == Phase::Rolling;
        world.set(1_000, Availability::Draining);
        assert_eq!(world.settle(), 1);
        assert_eq!(world.nodes(), [1_001, 1_001]);
        assert!(world.service.replicas().all(|(_, replica)| replica.version == 1));
    }
}

#[test]
fn only_the_versions_own_failures_roll_it_back() {
    for (cause, stage, end) in [
        (Cause::Version, Stage::Failed, Phase::RolledBack),
        (Cause::Node, Stage::Failed, Phase::Done),
        (Cause::Passing, Stage::Failed, Phase::Done),
        (Cause::Node, Stage::Starting, Phase::Done),
    ] {
        let mut world = settled(2, 2, spec());
        world.update();
        world.step();
        let fence = world.observe(0, stage);
        world.view.causes.insert(fence, cause);
        (0..60).for_each(|_| drop(world.step()));
        assert_eq!(world.service.rollout.phase, end, "{cause:?}, {stage:?}");
    }
}

#[test]
fn a_pinned_slot_stops_in_a_drain_and_waits_for_its_node() {
    let place = Demand { affinity: Affinity::Pin, ..Demand::default() };
    for order in [Order::StartFirst, Order::StopFirst] {
        let update = UpdatePolicy { order, parallel: 2, ..spec().update };
        let mut world = settled(3, 2, Spec { place: place.clone(), update, ..spec() });
        world.set(1_000, Availability::Draining);
        assert_eq!((world.settle(), world.nodes()), (0, vec![1_001]));
        world.update();
        assert_eq!((world.settle(), world.service.rollout.phase), (1, Phase::Done));
        world.service.intent = Intent::Stop;
        world.settle();
        world.service.intent = Intent::Run;
        assert_eq!((world.settle(), world.nodes()), (1, vec![1_001]));
        world.bring_back(1_000);
        assert_eq!((world.settle(), world.nodes()), (1, vec![1_000, 1_001]));
        world.fleet.remove_node(1_000);
        world.service.ended(world.service.slots[&0].replicas[0].fence).unwrap();
        assert_eq!((world.settle(), world.nodes()), (1, vec![1_002, 1_001]));
    }
}
