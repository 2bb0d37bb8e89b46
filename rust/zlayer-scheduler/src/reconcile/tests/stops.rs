//! Examples showing that reconciliation causes no unrequested outage. The simulator checks all
//! short histories exhaustively.

use zlayer_core::project::{ProjectRecord, Quota};
use zlayer_core::resources::PortDemand;
use zlayer_core::rollout::Order;
use zlayer_core::service::{ServiceVerb, StopCause};
use zlayer_core::time::UnixMs;

use super::{
    Affinity, Availability, Demand, Kind, NodeNames, Phase, Spec, Stage, UpdatePolicy, World,
    settled, spec, version,
};

fn stop_first() -> Spec {
    Spec { update: UpdatePolicy { order: Order::StopFirst, ..spec().update }, ..spec() }
}

fn fixed_port() -> Spec {
    let ports = vec![PortDemand { name: "http".into(), port: 80 }];
    Spec { place: Demand { ports, ..Demand::default() }, ..spec() }
}

impl World {
    fn fences(&self) -> Vec<u64> {
        self.service.replicas().map(|(_, replica)| replica.fence).collect()
    }

    /// Take a step, and describe its first wait.
    fn first_wait(&mut self) -> String {
        self.step().waits[0].describe("web", &NodeNames::default(), self.now)
    }

    /// Advance by `seconds`, asserting that the service always has a replica on a ready node.
    /// Return the causes of the stops.
    fn stay_up(&mut self, seconds: u32) -> Vec<StopCause> {
        let mut causes = Vec::new();
        for _ in 0..seconds {
            causes.extend(self.step().causes.into_values());
            assert!(self.nodes().iter().any(|node| !self.view.not_ready.contains(node)));
        }
        self.check_fleet();
        causes
    }
}

#[test]
fn a_single_replica_is_not_stopped_for_a_version_that_fits_nowhere() {
    for mut spec in [stop_first(), fixed_port(), Spec { singleton: true, ..spec() }] {
        let mut world = settled(2, 1, spec.clone());
        spec.place.memory_bytes = 6_400 << 30;
        world.service.update(version(spec)).unwrap();
        assert_eq!(world.step().pending, [0]);
        assert_eq!(world.stay_up(310), []);
        assert_eq!(world.service.rollout.phase, Phase::RolledBack);
    }
}

#[test]
fn surplus_replica_runs_until_a_remaining_slot_serves() {
    let mut world = settled(3, 3, spec());
    world.observe(0, Stage::Unhealthy { since: world.now });
    world.service.scale(1).unwrap();
    assert_eq!(world.stay_up(5), []);
    assert_eq!(
        world.first_wait(),
        "the remaining slots of web to take over from web.1, 5 s (to accept an outage, scale to 0 first)"
    );
    world.observe(0, Stage::Healthy { since: world.now });
    assert_eq!(world.stay_up(1), [StopCause::ScaleDown; 2]);
}

#[test]
fn surplus_replicas_run_until_a_new_singleton_is_placed() {
    for (memory_bytes, replicas_left) in [(6_400 << 30, 2), (0, 1)] {
        let mut world = settled(3, 3, spec());
        let fence = world.fences()[0];
        world.service.stop(fence).unwrap();
        world.end(&[fence]);
        world.service.scale(1).unwrap();
        let place = Demand { memory_bytes, ..Demand::default() };
        world.service.update(version(Spec { singleton: true, place, ..spec() })).unwrap();
        world.stay_up(2);
        assert_eq!(world.fences().len(), replicas_left);
    }
}

#[test]
fn a_slot_that_lost_its_destination_during_a_drain_returns() {
    let mut world = settled(2, 3, stop_first());
    world.set(1_000, Availability::Draining);
    assert_eq!(world.stay_up(1), [StopCause::Drain]);
    world.fleet.set_availability(1_001, Availability::Cordoned);
    assert_eq!((world.stay_up(5), world.nodes().len()), (vec![], 3));
    world.update();
    world.bring_back(1_001);
    world.settle();
    assert_eq!((world.nodes(), world.service.rollout.phase), (vec![1_001; 3], Phase::Done));
}

#[test]
fn a_new_version_with_fewer_replicas_has_no_gap() {
    let mut world = settled(2, 2, stop_first());
    world.update();
    world.service.scale(1).unwrap();
    assert_eq!(world.stay_up(10), [StopCause::Update, StopCause::ScaleDown]);
    assert_eq!(world.service.rollout.phase, Phase::Done);
}

#[test]
fn a_surplus_replica_keeps_serving_while_a_pinned_one_stops_for_room() {
    let place = Demand { affinity: Affinity::Pin, memory_bytes: 5 << 30, ..Demand::default() };
    let mut world = settled(2, 2, Spec { place, ..spec() });
    world.update();
    world.service.scale(1).unwrap();
    assert_eq!(world.stay_up(10), [StopCause::Update, StopCause::ScaleDown]);
    assert_eq!(world.service.rollout.phase, Phase::Done);
}

#[test]
fn an_update_that_scales_down_within_a_tight_quota_waits_for_the_user_to_accept_an_outage() {
    let of_size =
        |memory_bytes| Spec { place: Demand { memory_bytes, ..Demand::default() }, ..spec() };
    let mut world = World::new(2, 2, of_size(1 << 30));
    world.service.name = "lab..web".to_owned();
    let quota = Quota { memory_bytes: Some(2 << 30), ..Quota::default() };
    world.view.quotas.set_projects([ProjectRecord { quota, ..ProjectRecord::new("lab") }].iter());
    world.settle();
    world.service.update(version(of_size(2 << 30))).unwrap();
    world.service.scale(1).unwrap();
    assert_eq!(world.stay_up(10), [StopCause::ScaleDown]);
    assert!(world.first_wait().ends_with("(to accept an outage, restart the service)"));
}

#[test]
fn scaling_to_one_during_an_update_still_forbids_an_outage() {
    let mut world = settled(1, 2, fixed_port());
    world.update();
    assert!(world.first_wait().ends_with("(to accept an outage, set update.parallel to 2)"));
    world.service.scale(1).unwrap();
    world.service.rollout = world.service.rollout.to_record();
    assert!(world.first_wait().ends_with("(to accept an outage, restart the service)"));
    world.service.carry_out(&ServiceVerb::Restart, UnixMs(1), "").unwrap();
    assert_eq!((world.settle(), world.service.rollout.phase), (1, Phase::Done));
}

#[test]
fn a_rollback_keeps_the_last_replica_that_serves() {
    let mut world = settled(3, 2, stop_first());
    world.update();
    world.settle();
    world.lose(1_001);
    world.service.rollout.roll_back();
    assert_eq!(world.stay_up(20), [StopCause::Replaced, StopCause::Rollback]);
    assert_eq!(world.service.rollout.phase, Phase::RolledBack);
}

#[test]
fn a_rollback_out_of_an_outage_is_not_held() {
    let mut world = settled(2, 2, stop_first());
    world.update();
    world.settle();
    let down = [0, 1].map(|slot| world.observe(slot, Stage::Unhealthy { since: world.now }));
    world.service.rollout.roll_back();
    assert_eq!(world.step().stop, down[..1]);
}

#[test]
fn replicas_that_nothing_has_replaced_are_kept_when_their_nodes_return() {
    for (wanted, spec) in
        [(2, spec()), (2, stop_first()), (0, Spec { kind: Kind::PerNode, ..spec() })]
    {
        let mut world = settled(2, wanted, spec);
        let before = world.fences();
        (1_000..1_002).for_each(|node| world.lose(node));
        world.settle();
        (1_000..1_002).for_each(|node| world.bring_back(node));
        assert_eq!((world.stay_up(10), world.fences()), (vec![], before));
    }
}

#[test]
fn a_replica_on_a_returning_node_stops_once_its_replacement_serves() {
    for spec in [spec(), fixed_port()] {
        let mut world = settled(2, 1, spec);
        world.lose(1_000);
        assert!((0..10).any(|_| !world.step().start.is_empty()));
        world.observe(0, Stage::Starting);
        world.bring_back(1_000);
        assert_eq!(world.stay_up(10), []);
        world.observe(0, Stage::Healthy { since: world.now });
        assert_eq!((world.stay_up(10), world.nodes()), (vec![StopCause::Replaced], vec![1_001]));
    }
}

#[test]
fn a_stopping_replica_on_a_lost_node_makes_room_before_one_that_may_serve() {
    let mut world = settled(2, 1, spec());
    world.update();
    world.step();
    let before = world.fences();
    world.service.stop(before[0]).unwrap();
    world.lose(1_000);
    assert!((0..10).any(|_| !world.step().start.is_empty()));
    assert_eq!((world.fences()[0], world.nodes()), (before[1], vec![1_000, 1_001]));
}

#[test]
fn an_unreported_replica_is_protected_and_justifies_no_stop() {
    let mut world = settled(1, 1, spec());
    let fence = world.observe(0, Stage::Starting);
    world.view.in_doubt.insert(fence);
    world.set(1_000, Availability::Draining);
    assert_eq!(world.stay_up(10), []);

    let mut world = settled(2, 2, stop_first());
    world.view.in_doubt.insert(world.fences()[1]);
    world.update();
    assert_eq!((world.stay_up(400), world.service.rollout.phase), (vec![], Phase::Rolling));
}

#[test]
fn a_slot_that_stops_for_a_version_starts_again_on_its_cordoned_node() {
    for (wanted, spec) in [(1, fixed_port()), (0, Spec { kind: Kind::PerNode, ..fixed_port() })] {
        let mut world = settled(1, wanted, spec);
        world.fleet.set_availability(1_000, Availability::Cordoned);
        world.update();
        assert_eq!((world.settle(), world.service.rollout.phase), (1, Phase::Done));
        for verb in [ServiceVerb::Stop, ServiceVerb::Start] {
            world.service.carry_out(&verb, UnixMs(1), "").unwrap();
            assert_eq!(world.settle(), 0, "the cordon keeps it away after a user's stop");
        }
    }
}

#[test]
fn a_successor_with_a_fixed_port_starts_first_if_it_goes_to_another_node() {
    let mut world = settled(2, 1, fixed_port());
    world.fleet.set_availability(1_000, Availability::Cordoned);
    world.update();
    assert_eq!((world.stay_up(10), world.nodes()), (vec![StopCause::Update], vec![1_001]));
}

#[test]
fn only_a_plain_drain_stops_a_single_replica_that_has_no_other_place() {
    let pinned = Spec { place: Demand { affinity: Affinity::Pin, ..Demand::default() }, ..spec() };
    for spec in [stop_first(), pinned, Spec { singleton: true, ..spec() }] {
        let mut world = settled(1, 1, spec);
        world.set(1_000, Availability::Draining);
        world.view.keep_serving.insert(1_000);
        assert_eq!(world.stay_up(400), []);
        world.view.keep_serving.clear();
        assert_eq!(world.step().causes.into_values().collect::<Vec<_>>(), [StopCause::Drain]);
    }
}

#[test]
fn a_drain_keeps_the_last_replica_that_serves() {
    let mut world = settled(3, 2, stop_first());
    world.observe(1, Stage::Unhealthy { since: world.now });
    world.set(1_000, Availability::Draining);
    assert_eq!(world.stay_up(400), []);
    assert!(world.first_wait().ends_with("(to accept an outage, drain node 1000 with --force)"));
}

#[test]
fn an_update_is_done_only_once_its_version_has_run() {
    let mut world = settled(1, 1, spec());
    world.lose(1_000);
    world.update();
    assert_eq!(world.first_wait(), "a node that can run the new version of web, 0 s");
    assert_eq!((world.settle(), world.service.rollout.phase), (0, Phase::Rolling));
    world.bring_back(1_000);
    assert_eq!((world.settle(), world.service.rollout.phase), (1, Phase::Done));
}

#[test]
fn a_mistyped_selector_does_not_empty_a_per_node_service() {
    let per_node = Spec { kind: Kind::PerNode, ..spec() };
    let mut world = settled(2, 0, per_node.clone());
    let place = Demand { selector: "site=nowhere".parse().unwrap(), ..Demand::default() };
    world.service.update(version(Spec { place, ..per_node })).unwrap();
    assert_eq!(world.stay_up(10), []);
}

#[test]
fn a_slot_that_stopped_with_its_worker_starts_again_on_its_cordoned_node() {
    for (wanted, spec) in [(1, stop_first()), (0, Spec { kind: Kind::PerNode, ..spec() })] {
        let mut world = settled(1, wanted, spec);
        world.set(1_000, Availability::Draining);
        world.view.shutting_down.insert(1_000);
        world.settle();
        assert!(world.nodes().is_empty());
        world.view.shutting_down.clear();
        world.bring_back(1_000);
        world.fleet.set_availability(1_000, Availability::Cordoned);
        assert_eq!((world.settle(), world.nodes()), (1, vec![1_000]));
    }
}

#[test]
fn a_moved_replica_may_take_the_start_time_of_its_probe() {
    let mut slow = Spec { singleton: true, ..spec() };
    slow.update.healthy_within_ms = 5_000;
    let health = serde_json::json!({"probe": {"exec": ["true"]}, "start_within_ms": 60_000});
    slow.health = Some(serde_json::from_value(health).unwrap());
    let mut world = settled(2, 1, slow);
    world.set(1_000, Availability::Draining);
    assert!((0..10).any(|_| !world.step().start.is_empty()));
    world.observe(0, Stage::Starting);
    assert_eq!(world.stay_up(59), []);
    assert!((0..5).any(|_| !world.step().stop.is_empty()), "after that time, it has failed");
}
