//! A worker gets no replica of a service whose keys it does not know.

use std::collections::BTreeMap;

use zlayer_core::record::PortRange;
use zlayer_core::resources::{Affinity, PortDemand};
use zlayer_core::rollout::Order;
use zlayer_core::service::Kind;

use super::{Demand, Labels, Node, NodeId, Phase, Spec, UpdatePolicy, World, node, spec, version};
use crate::placement::PlacementReason;

/// The same service with a probe of level 4.
fn probed(spec: &Spec) -> Spec {
    let probe = r#"{"probe": {"endpoint": {"scheme": "https", "port": "web", "path": "/"}}}"#;
    Spec { health: Some(serde_json::from_str(probe).unwrap()), ..spec.clone() }
}

fn with_port(affinity: Affinity) -> Spec {
    let ports = vec![PortDemand { name: "web".into(), port: 0 }];
    Spec { place: Demand { ports, affinity, ..Demand::default() }, ..spec() }
}

fn set_level(world: &mut World, id: NodeId, feature_level: u32) {
    let ports = PortRange { first: 20_000, last: 20_009 };
    world.fleet.set_node(&Node { ports, feature_level, ..node(id, Labels::new()) });
}

/// Node 1000 has an old worker, and node 1001 a new one.
fn mixed(wanted: u32, spec: Spec) -> World {
    let mut world = World::new(0, wanted, spec);
    set_level(&mut world, 1_000, 3);
    set_level(&mut world, 1_001, 4);
    world.settle();
    world
}

#[test]
fn only_services_with_newer_keys_skip_an_old_worker() {
    let plain = with_port(Affinity::Spread);
    assert_eq!(mixed(2, plain.clone()).nodes(), [1_000, 1_001]);
    let world = mixed(2, probed(&plain));
    assert_eq!(world.nodes(), [1_001, 1_001]);
    let reasons = world.fleet.explain(1, &probed(&plain).demand(), None, &BTreeMap::new());
    assert_eq!(reasons[0], (1_000, PlacementReason::WorkerTooOld { wants: 4, has: 3 }));
    assert_eq!(mixed(0, Spec { kind: Kind::PerNode, ..probed(&plain) }).nodes(), [1_001]);
}

#[test]
fn a_slot_that_is_bound_to_an_old_worker_waits_for_its_upgrade() {
    let per_node = Spec { kind: Kind::PerNode, ..with_port(Affinity::Spread) };
    for (wanted, bound) in [(2, with_port(Affinity::Pin)), (0, per_node)] {
        for order in [Order::StartFirst, Order::StopFirst] {
            let before = Spec { update: UpdatePolicy { order, ..spec().update }, ..bound.clone() };
            let mut world = mixed(wanted, before.clone());
            world.service.update(version(probed(&before))).unwrap();
            world.settle();
            let on_old: Vec<u64> = (world.service.replicas())
                .filter(|(_, replica)| replica.grant.node == 1_000)
                .map(|(_, replica)| replica.version)
                .collect();
            assert!(!on_old.contains(&2), "{order:?}");
            assert!(order == Order::StopFirst || on_old == [1], "{on_old:?}");
            set_level(&mut world, 1_000, 4);
            world.settle();
            assert_eq!(world.nodes(), [1_000, 1_001], "{order:?}");
            assert_eq!(
                (world.service.rollout.phase, world.service.rollout.target()),
                (Phase::Done, 2)
            );
        }
    }
}
