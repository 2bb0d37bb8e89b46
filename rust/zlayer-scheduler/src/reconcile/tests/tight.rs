//! Updates keep the spread, also where there is no room to spare.

use zlayer_core::resources::PortDemand;

use super::{
    Affinity, Availability, Demand, Kind, Labels, Phase, Spec, UpdatePolicy, World, node, spec,
    version,
};

fn placed(place: Demand) -> Spec {
    Spec { place, ..spec() }
}

fn one_per_node() -> Demand {
    Demand { max_per_node: 1, ..Demand::default() }
}

fn large() -> Demand {
    Demand { cpu_millicores: 2_400, ..Demand::default() }
}

/// Run an update to completion, and return the lowest number of replicas during it.
fn update(world: &mut World) -> usize {
    world.update();
    let mut fewest = usize::MAX;
    for _ in 0..100 {
        world.step();
        fewest = fewest.min(world.nodes().len());
    }
    let target = world.service.newest();
    assert_eq!(world.service.rollout.phase, Phase::Done);
    assert!(world.service.replicas().all(|(_, replica)| replica.version == target));
    world.check_fleet();
    fewest
}

#[test]
fn an_update_leaves_each_slot_on_its_node_where_the_spread_is_even() {
    for (wanted, parallel) in [(1, 1), (3, 1), (3, 2), (5, 1), (6, 4)] {
        let policy = UpdatePolicy { parallel, ..spec().update };
        let mut world = World::new(3, wanted, Spec { update: policy, ..spec() });
        world.settle();
        let before = world.nodes();
        assert_eq!(update(&mut world), wanted as usize);
        assert_eq!(world.nodes(), before);
    }
}

#[test]
fn a_packed_slot_that_stops_first_stays_on_its_node() {
    let ports = vec![PortDemand { name: "http".into(), port: 80 }];
    let mut world =
        World::new(2, 1, placed(Demand { affinity: Affinity::Pack, ports, ..Demand::default() }));
    world.set(1_000, Availability::Cordoned);
    world.settle();
    world.bring_back(1_000);
    update(&mut world);
    assert_eq!(world.nodes(), [1_001]);
}

#[test]
fn an_update_evens_out_nodes_and_zones() {
    let mut world = World::new(1, 4, placed(Demand { over: "zone".into(), ..Demand::default() }));
    world.settle();
    for (id, zone) in [(1_000, "a"), (1_001, "a"), (1_002, "b")] {
        world.fleet.set_node(&node(id, Labels::from([("zone".to_owned(), zone.to_owned())])));
    }
    update(&mut world);
    let mut nodes = world.nodes();
    nodes.sort_unstable();
    assert_eq!(nodes, [1_000, 1_001, 1_002, 1_002]);
}

#[test]
fn predecessor_stops_first_if_its_successor_needs_its_resources() {
    let memory = Demand { memory_bytes: 5 << 30, ..Demand::default() };
    let port = vec![PortDemand { name: "http".into(), port: 80 }];
    let pinned = |place| Demand { affinity: Affinity::Pin, ..place };
    let packed = Demand { affinity: Affinity::Pack, ..large() };
    let fixed = pinned(Demand { ports: port, ..Demand::default() });
    for place in [one_per_node(), large(), memory, pinned(large()), packed, fixed] {
        let mut world = World::new(3, 3, placed(place));
        world.settle();
        let before = world.nodes();
        assert_eq!(update(&mut world), 2, "one slot at a time");
        assert_eq!(world.nodes(), before);
    }
    let mut world = World::new(3, 0, Spec { kind: Kind::PerNode, ..placed(large()) });
    world.settle();
    assert_eq!(update(&mut world), 2);
}

#[test]
fn a_successor_starts_first_where_an_equally_good_node_has_room() {
    let mut world = World::new(3, 2, placed(one_per_node()));
    world.settle();
    assert_eq!(update(&mut world), 2);
}

#[test]
fn nothing_is_stopped_for_a_version_that_fits_nowhere() {
    let mut world = World::new(2, 2, placed(large()));
    world.settle();
    let huge = Demand { cpu_millicores: 4_001, ..Demand::default() };
    world.service.update(version(placed(huge))).unwrap();
    assert!((0..400).all(|_| world.step().stop.is_empty()));
    assert_eq!(world.service.rollout.phase, Phase::RolledBack);
}

#[test]
fn pending_slots_do_not_block_updates_and_start_once_there_is_capacity() {
    let mut world = World::new(2, 3, placed(one_per_node()));
    (0..400).for_each(|_| drop(world.step()));
    assert_eq!(world.service.rollout.phase, Phase::Done, "a lack of room is not a failure");
    assert_eq!(update(&mut world), 1);
    assert_eq!(update(&mut world), 1);
    (0..400).for_each(|_| drop(world.step()));
    assert_eq!(world.service.rollout.phase, Phase::Done);
    world.fleet.set_node(&node(1_002, Labels::new()));
    assert_eq!(world.settle(), 1);
}

#[test]
fn a_drain_stays_within_the_limit_of_a_zone() {
    let place = Demand { over: "zone".into(), max_per_zone: 1, ..Demand::default() };
    let mut world = World::new(2, 1, placed(place));
    world.settle();
    world.set(1_000, Availability::Draining);
    let change = world.step();
    assert_eq!((change.start.len(), change.stop.len()), (0, 1));
    world.settle();
    assert_eq!(world.nodes(), [1_001]);
}
