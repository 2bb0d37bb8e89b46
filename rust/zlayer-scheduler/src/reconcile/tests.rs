#![allow(clippy::unwrap_used)] // A failed unwrap is a failed test.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use zlayer_core::node::container_support::ContainerSupport;
use zlayer_core::node::network_support::NetworkSupport;
use zlayer_core::record::node_names::NodeNames;
use zlayer_core::record::{Labels, Liveness, NodeId, PortRange};
use zlayer_core::resources::{Affinity, Demand};
use zlayer_core::rollout::{Phase, Stage, UpdatePolicy};
use zlayer_core::service::{Disconnect, Kind, NewReplica, Run, ServiceRecord, Spec, VersionRecord};
use zlayer_core::time::{MonoMs, UnixMs};

use super::{Change, Loss, Observed, View, rebalance, reconcile};
use crate::placement::{Availability, Fleet, Node};

mod containers;
mod moves;
mod old_workers;
mod stops;
mod tight;

/// A service on a simulated fleet. Started replicas are healthy a second later, and stopped
/// replicas exit immediately.
struct World {
    service: ServiceRecord,
    fleet: Fleet,
    view: View,
    now: MonoMs,
}

impl World {
    fn new(nodes: u64, wanted: u32, spec: Spec) -> Self {
        let mut fleet = Fleet::default();
        for id in 1_000..1_000 + nodes {
            fleet.set_node(&node(id, Labels::new()));
        }
        let service = ServiceRecord::new(1, "web", wanted, version(spec)).unwrap();
        Self { service, fleet, view: View::default(), now: MonoMs(1_000_000) }
    }

    fn set(&mut self, node: NodeId, availability: Availability) {
        self.fleet.set_availability(node, availability);
        match availability {
            Availability::Draining => drop(self.view.draining.insert(node)),
            _ => drop(self.view.not_ready.insert(node)),
        }
    }

    fn lose(&mut self, node: NodeId) {
        self.set(node, Availability::NotReady(Liveness::Unreachable));
        self.view.lost.insert(node, Loss { since: self.now, epoch: 1, earlier_ms: 0 });
    }

    fn bring_back(&mut self, node: NodeId) {
        self.fleet.set_availability(node, Availability::Available);
        self.view.not_ready.remove(&node);
        self.view.draining.remove(&node);
        self.view.lost.remove(&node);
    }

    /// Check that the fleet's grants match the service's replicas.
    fn check_fleet(&self) {
        for node in 1_000..1_004 {
            let here = self.nodes().iter().filter(|host| **host == node).count();
            assert_eq!(self.fleet.replicas_on(1, node) as usize, here, "node {node}");
        }
    }

    /// Reconcile, and apply the change.
    fn step(&mut self) -> Change {
        self.now = self.now.plus(1_000);
        let change = reconcile(&self.service, &mut self.fleet, &self.view, self.now);
        self.service.rollout = change.rollout.clone();
        for (fence, cause) in &change.causes {
            let (slot, _) = self.service.replica(*fence).unwrap();
            self.service.record_stop_cause(slot, *fence, *cause);
        }
        self.service.change_replacements(&change.replacements);
        self.end(&change.give_up);
        for NewReplica { slot, version, grant } in change.start.clone() {
            let fence = self.service.highest_fence + 1;
            self.service.start(slot, version, fence, grant).unwrap();
            let stage = Stage::Healthy { since: self.now };
            self.view.replicas.insert(fence, Observed { placed: self.now, stage });
        }
        for fence in &change.stop {
            self.service.stop(*fence).unwrap();
        }
        let stopping = self.service.slots.values().flat_map(|slot| &slot.replicas);
        let is_ready = |node: &NodeId| !self.view.not_ready.contains(node);
        let stopping = stopping.filter(|replica| replica.stopping && is_ready(&replica.grant.node));
        let ended: Vec<u64> = stopping.map(|replica| replica.fence).collect();
        self.end(&ended);
        assert_eq!(self.service.check_invariants(), Ok(()));
        change
    }

    fn end(&mut self, fences: &[u64]) {
        for fence in fences {
            let replica = self.service.ended(*fence).unwrap();
            let demand = self.service.versions[&replica.version].spec.place.clone();
            assert!(self.fleet.release(1, &demand, &replica.grant));
        }
    }

    /// Step until nothing changes; return how many replicas were started.
    fn settle(&mut self) -> usize {
        let mut started = 0;
        let mut idle = 0;
        for _ in 0..500 {
            let change = self.step();
            started += change.start.len();
            idle = if change.start.is_empty() && change.stop.is_empty() { idle + 1 } else { 0 };
            if idle > 20 {
                return started;
            }
        }
        panic!("it does not settle: {:?}", self.service);
    }

    /// Roll out the same declaration with another environment.
    fn update(&mut self) {
        let env = BTreeMap::from([("N".to_owned(), self.service.newest().to_string())]);
        let spec = self.service.spec(self.service.newest()).unwrap().clone();
        self.service.update(version(Spec { env, ..spec })).unwrap();
    }

    /// Set the stage of a slot's newest replica, and return its fence.
    fn observe(&mut self, slot: u32, stage: Stage) -> u64 {
        let fence = self.service.slots[&slot].replicas.last().unwrap().fence;
        self.view.replicas.get_mut(&fence).unwrap().stage = stage;
        fence
    }

    fn nodes(&self) -> Vec<NodeId> {
        let replicas = self.service.slots.values().flat_map(|slot| &slot.replicas);
        replicas.map(|replica| replica.grant.node).collect()
    }
}

fn settled(nodes: u64, wanted: u32, spec: Spec) -> World {
    let mut world = World::new(nodes, wanted, spec);
    world.settle();
    world
}

fn node(id: NodeId, labels: Labels) -> Node {
    Node {
        id,
        availability: Availability::Available,
        os: "linux".to_owned(),
        arch: "x86_64".to_owned(),
        labels,
        cpu_millicores: 4_000,
        memory_bytes: 8 << 30,
        devices: Vec::new(),
        ports: PortRange::default(),
        attached: Vec::new(),
        containers: ContainerSupport::NoCrun,
        network: NetworkSupport::NotRoot,
        feature_level: 3,
    }
}

fn version(spec: Spec) -> VersionRecord {
    VersionRecord::new(spec, UnixMs(1), "")
}

fn spec() -> Spec {
    Spec {
        update: UpdatePolicy { healthy_for_ms: 2_000, ..UpdatePolicy::default() },
        disconnect: Disconnect { lost_after_ms: 5_000, ..Disconnect::default() },
        ..Spec::new(Run::Python("a:b".into()))
    }
}

#[test]
fn resuming_a_held_rollout_replaces_failed_replicas() {
    let mut world = World::new(2, 2, spec());
    let change = world.step();
    assert_eq!(change.start.len(), 2);
    let fences: Vec<u64> = world.service.replicas().map(|(_, replica)| replica.fence).collect();
    world.view.ended.extend(&fences);
    world.step();
    assert!(matches!(world.service.rollout.phase, Phase::Held(_)), "{:?}", world.service.rollout);
    let before = world.service.replicas().count();
    world.step();
    assert_eq!(world.service.replicas().count(), before, "nothing moves until somebody decides");
    world.service.rollout.resume();
    world.view.ended.extend(&fences);
    world.settle();
    assert_eq!(world.service.rollout.phase, Phase::Done);
    let slots: Vec<u32> = world.service.replicas().map(|(slot, _)| slot).collect();
    assert_eq!(slots, [0, 1]);
}

#[test]
fn replicas_converge_to_the_wanted_count() {
    let mut world = World::new(3, 6, spec());
    assert_eq!(world.settle(), 6);
    assert_eq!(world.nodes(), [1_000, 1_001, 1_002, 1_000, 1_001, 1_002]);
    assert_eq!(world.service.rollout.phase, Phase::Done);
    let before = world.service.clone();
    assert!(world.step().is_empty(&before));
    world.service.scale(4).unwrap();
    assert_eq!(world.settle(), 0);
    assert_eq!(world.nodes().len(), 4);
    world.service.scale(5).unwrap();
    assert_eq!(world.settle(), 1);
}

#[test]
fn only_lost_replicas_move_and_only_after_lost_after() {
    let mut world = World::new(3, 6, spec());
    world.settle();
    world.now = world.now.plus(600_000);
    world.lose(1_001);
    let change = world.step();
    assert!(change.start.is_empty(), "not before its time");
    assert_eq!(
        change.waits[0].describe("web", &NodeNames::default(), world.now),
        "the return of node 1001, which is lost with web.1, 1 s of 5 s"
    );
    assert_eq!(world.settle(), 2);
    assert!(!world.nodes().contains(&1_001));
}

#[test]
fn replica_stays_pending_until_a_node_matches() {
    let edge = Labels::from([("site".to_owned(), "a".to_owned())]);
    let place = Demand { selector: "site=a".parse().unwrap(), ..Demand::default() };
    let mut world = World::new(3, 1, Spec { place, ..spec() });
    assert_eq!(world.step().pending, [0]);
    world.fleet.set_node(&node(1_000, edge.clone()));
    assert_eq!(world.settle(), 1);
    // The last node with the label is lost.
    world.now = world.now.plus(600_000);
    world.lose(1_000);
    assert_eq!(world.settle(), 0);
    assert_eq!(world.nodes(), [1_000], "it may still serve there");
    assert_eq!(world.step().pending, [0]);
    world.fleet.set_node(&node(1_001, edge));
    assert_eq!(world.settle(), 1);
    assert_eq!(world.nodes(), [1_001]);
}

#[test]
fn a_lost_singleton_is_replaced_only_when_its_worker_has_stopped_it() {
    for (stop_after, moves) in [(None, 0), (Some(9_000), 1)] {
        let disconnect = Disconnect { stop_on_worker_after_ms: stop_after, ..spec().disconnect };
        let mut world = World::new(2, 1, Spec { singleton: true, disconnect, ..spec() });
        world.settle();
        world.now = world.now.plus(600_000);
        world.lose(1_000);
        for _ in 0..9 {
            assert!(world.step().start.is_empty());
        }
        assert_eq!(world.settle(), moves);
    }
}

#[test]
fn drain_starts_the_replacement_before_stopping_a_replica() {
    let mut world = World::new(3, 3, spec());
    world.settle();
    world.set(1_001, Availability::Draining);
    let change = world.step();
    assert_eq!((change.start.len(), change.stop.len()), (1, 0));
    world.settle();
    assert_eq!(world.nodes().len(), 3);
    assert!(!world.nodes().contains(&1_001));
    // With no other node left, the replica keeps running, and the wait names its slot.
    world.set(1_000, Availability::Draining);
    world.set(1_002, Availability::Draining);
    let change = world.step();
    assert!(change.stop.is_empty());
    assert_eq!(change.pending.len(), 1);
    assert!(
        change.waits[0]
            .describe("web", &NodeNames::default(), world.now)
            .starts_with("a node for web.")
    );
}

#[test]
fn forced_drain_stops_replicas_immediately() {
    let mut world = World::new(3, 3, spec());
    world.settle();
    world.set(1_001, Availability::Draining);
    world.view.forced.insert(1_001);
    let change = world.step();
    assert_eq!((change.start.len(), change.stop.len()), (1, 1));
    assert_eq!(world.settle(), 0);
    assert_eq!(world.nodes().len(), 3);
    // Also where no other node has room.
    for node in [1_000, 1_002] {
        world.set(node, Availability::Draining);
        world.view.forced.insert(node);
    }
    world.settle();
    assert_eq!(world.nodes(), [] as [NodeId; 0]);
}

#[test]
fn per_node_service_leaves_unmatched_nodes_gradually() {
    let edge = |site: &str| Labels::from([("site".to_owned(), site.to_owned())]);
    let chosen = |selector: &str| {
        let place = Demand { selector: selector.parse().unwrap(), ..Demand::default() };
        Spec { kind: Kind::PerNode, place, ..spec() }
    };
    let mut world = World::new(4, 0, chosen("site"));
    (1_000..1_004).for_each(|id| world.fleet.set_node(&node(id, edge("a"))));
    assert_eq!(world.settle(), 4);
    // Labels change.
    (1_002..1_004).for_each(|id| world.fleet.set_node(&node(id, Labels::new())));
    assert_eq!(world.step().stop.len(), 1, "as many at a time as an update changes");
    world.settle();
    assert_eq!(world.nodes(), [1_000, 1_001]);
    // The selector changes: replicas on excluded nodes stop once the others have the new version.
    world.fleet.set_node(&node(1_001, edge("b")));
    world.service.update(version(chosen("site=a"))).unwrap();
    while world.service.rollout.phase != Phase::Done {
        assert!(world.nodes().contains(&1_001));
        world.step();
    }
    world.settle();
    assert_eq!(world.nodes(), [1_000]);
}

#[test]
fn per_node_service_runs_on_every_available_node() {
    let mut world = World::new(3, 0, Spec { kind: Kind::PerNode, ..spec() });
    world.lose(1_002);
    assert_eq!(world.settle(), 2);
    assert_eq!(world.nodes(), [1_000, 1_001]);
    let next = Spec {
        env: BTreeMap::from([("N".to_owned(), "2".to_owned())]),
        ..world.service.versions[&1].spec.clone()
    };
    world.service.update(version(next)).unwrap();
    assert_eq!(world.settle(), 2, "a dead node does not block");
    assert_eq!(world.service.rollout.phase, Phase::Done);
    world.set(1_001, Availability::Draining);
    world.settle();
    assert_eq!(world.nodes(), [1_000]);
}

#[test]
fn a_pinned_slot_waits_for_its_node_while_it_is_updated() {
    let place = Demand { affinity: Affinity::Pin, ..Demand::default() };
    let mut world = World::new(3, 3, Spec { place, ..spec() });
    world.settle();
    let before = world.nodes();
    let next = Spec {
        singleton: false,
        env: BTreeMap::from([("N".to_owned(), "2".to_owned())]),
        ..world.service.versions[&1].spec.clone()
    };
    world.service.update(version(next)).unwrap();
    assert_eq!(world.settle(), 3);
    assert_eq!(world.nodes(), before);
}

#[test]
fn a_change_that_was_not_committed_gives_its_places_back() {
    let place = Demand { cpu_millicores: 4_000, ..Demand::default() };
    let mut world = World::new(2, 2, Spec { place, ..spec() });
    for _ in 0..3 {
        let change = reconcile(&world.service, &mut world.fleet, &world.view, world.now);
        assert_eq!(change.start.len(), 2);
        change.undo(&world.service, &mut world.fleet);
    }
    assert_eq!(world.settle(), 2);
}

#[test]
fn rebalance_moves_only_replicas_on_crowded_nodes() {
    let mut world = World::new(3, 6, spec());
    world.lose(1_002);
    world.now = world.now.plus(600_000);
    world.settle();
    assert_eq!(world.nodes(), [1_000, 1_001, 1_000, 1_001, 1_000, 1_001]);
    world.bring_back(1_002);
    assert_eq!(world.settle(), 0, "nothing moves by itself");
    let moves = |world: &mut World, max_moves| {
        let moves = rebalance(&world.service, &mut world.fleet, &BTreeMap::new(), max_moves);
        world.check_fleet();
        moves
    };
    assert_eq!(moves(&mut world, 1).len(), 1);
    for fence in moves(&mut world, 9) {
        world.service.leave(fence).unwrap();
    }
    assert_eq!(world.settle(), 2);
    let on = |node| world.nodes().iter().filter(|host| **host == node).count();
    assert_eq!([on(1_000), on(1_001), on(1_002)], [2, 2, 2]);
    assert_eq!(moves(&mut world, 9), [] as [u64; 0]);
}

#[derive(Debug, Clone)]
enum Op {
    Lose(u64),
    Return(u64),
    Drain(u64),
    Scale(u32),
    Update(u32),
    Steps(u64),
}

fn an_op() -> impl Strategy<Value = Op> {
    prop_oneof![
        (0..4_u64).prop_map(Op::Lose),
        (0..4_u64).prop_map(Op::Return),
        (0..4_u64).prop_map(Op::Drain),
        (0..6_u32).prop_map(Op::Scale),
        (0..3_u32).prop_map(Op::Update),
        (1..9_u64).prop_map(Op::Steps),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, ..ProptestConfig::default() })]

    #[test]
    fn wanted_replicas_run_after_any_history(
        ops in vec(an_op(), 0..30),
        singleton in any::<bool>(),
    ) {
        let mut world = World::new(4, 1, Spec { singleton, ..spec() });
        for op in ops {
            match op {
                Op::Lose(node) => world.lose(1_000 + node),
                Op::Return(node) => world.bring_back(1_000 + node),
                Op::Drain(node) => world.set(1_000 + node, Availability::Draining),
                Op::Scale(wanted) => drop(world.service.scale(wanted)),
                Op::Update(number) => {
                    let env = BTreeMap::from([("N".to_owned(), number.to_string())]);
                    world.service.update(version(Spec { singleton, env, ..spec() })).unwrap();
                }
                Op::Steps(steps) => (0..steps).for_each(|_| drop(world.step())),
            }
            world.check_fleet();
        }
        (1_000..1_004).for_each(|node| world.bring_back(node));
        // Lost nodes may have counted as failures of the version, which only an operator can clear.
        world.service.rollout.resume();
        world.settle();
        world.check_fleet();
        prop_assert_eq!(world.nodes().len(), world.service.wanted as usize);
        let target = world.service.rollout.target();
        let replicas = world.service.slots.values().flat_map(|slot| &slot.replicas);
        prop_assert!(replicas.clone().all(|replica| replica.version == target && !replica.stopping));
        let before = world.service.clone();
        prop_assert!(world.step().is_empty(&before), "no move without a cause");
    }
}
