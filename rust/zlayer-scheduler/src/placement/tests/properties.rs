//! Compares random sequences of operations on a small fleet with the reference implementation.

use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use zlayer_core::node::container_support::ContainerDemand;
use zlayer_core::record::{Liveness, NodeId, PortRange};
use zlayer_core::resources::{Affinity, Demand, DeviceDemand, PortDemand};

use super::super::{Availability, Avoid, Fleet, Node, PlacementReason};
use super::reference::Reference;
use super::{gpu, node};

/// Choose one of the values, usually the first, because each of the others rules out many nodes.
fn mostly<T: Clone + std::fmt::Debug + 'static>(values: Vec<T>) -> impl Strategy<Value = T> {
    let first = Just(values[0].clone());
    prop_oneof![first, select(values)]
}

#[derive(Debug, Clone)]
enum Op {
    SetNode(Node),
    SetAvailability(NodeId, Availability),
    RemoveNode(NodeId),
    Place { service: usize, wanted: u32, avoid: BTreeMap<NodeId, Avoid> },
    PlaceOn { service: usize, node: NodeId },
    Release { pick: usize },
}

pub(super) fn a_node() -> impl Strategy<Value = Node> {
    let label = || select(vec!["a", "b", ""]);
    let amounts = (0..9_u32, 0..9_u64, 0..4_usize, 0..4_u16);
    let attached = mostly(vec![vec![], vec![], vec!["x"], vec!["x", "y"]]);
    (1..9_u64, availability(), label(), label(), amounts, attached).prop_map(
        |(id, availability, zone, disk, (cpu, memory, gpus, ports), attached)| {
            let labels = [("zone", zone), ("disk", disk)];
            let labels: Vec<_> =
                labels.into_iter().filter(|(_, value)| !value.is_empty()).collect();
            let mut node = node(id, &labels);
            node.availability = availability;
            node.os = if id == 8 { "darwin".to_owned() } else { node.os };
            node.arch = if id == 7 { "aarch64".to_owned() } else { node.arch };
            node.cpu_millicores = cpu * 1_000;
            node.memory_bytes = memory << 30;
            node.devices = ["g0", "g1", "g2"].into_iter().take(gpus).map(gpu).collect();
            node.ports.last = 20_000 + ports;
            node.attached = attached.into_iter().map(str::to_owned).collect();
            node
        },
    )
}

fn availability() -> impl Strategy<Value = Availability> {
    prop_oneof![
        8 => Just(Availability::Available),
        1 => Just(Availability::NotReady(Liveness::Suspect)),
        1 => Just(Availability::Draining),
        1 => Just(Availability::Cordoned),
    ]
}

pub(super) fn a_demand() -> impl Strategy<Value = Demand> {
    let place = (
        mostly(vec!["", "zone in (a,b)", "disk=a", "!disk", "zone!=a"]),
        select(vec!["", "zone", "disk"]),
        select(vec![
            Affinity::Spread,
            Affinity::Spread,
            Affinity::Pack,
            Affinity::Pin,
            Affinity::Auto,
            Affinity::Auto,
        ]),
        0..3_u32,
        0..4_u32,
    );
    let amounts = (
        select(vec![0_u32, 1, 500, 1_000, 2_500]),
        select(vec![0_u64, 1, 3 << 28, 1 << 30]),
        mostly(vec![0_u32, 0, 200, 700, 1_000, 2_000]),
        select(vec![vec![], vec![0], vec![0, 0], vec![80], vec![20_001, 0], vec![0, 20_001]]),
    );
    let attached = mostly(vec!["", "", "x", "y"]);
    let system = mostly(vec![("", ""), ("linux", "x86_64"), ("darwin", ""), ("", "aarch64")]);
    (attached, system, place, amounts).prop_map(
        |(
            attached,
            (os, arch),
            (selector, over, affinity, per_node, per_zone),
            (cpu, memory, gpu, ports),
        )| {
            let ports = ports.into_iter().enumerate();
            let demand = Demand {
                attached: attached.to_owned(),
                container: ContainerDemand::default(),
                feature_level: 0,
                os: os.to_owned(),
                arch: arch.to_owned(),
                selector: selector.parse().unwrap(),
                cpu_millicores: cpu,
                memory_bytes: memory,
                devices: (gpu != 0)
                    .then(|| DeviceDemand { kind: "gpu".to_owned(), thousandths: gpu })
                    .into_iter()
                    .collect(),
                ports: ports
                    .map(|(index, port)| PortDemand { name: format!("p{index}"), port })
                    .collect(),
                affinity,
                over: over.to_owned(),
                node: None,
                max_per_node: per_node,
                max_per_zone: if over.is_empty() { 0 } else { per_zone },
                ..Demand::default()
            };
            demand.check().unwrap();
            demand
        },
    )
}

pub(super) fn avoided() -> impl Strategy<Value = BTreeMap<NodeId, Avoid>> {
    proptest::collection::btree_map(
        1..9_u64,
        (1..6_u32, select(vec![0_u64, 0, 9_000]))
            .prop_map(|(failures, retry_in_ms)| Avoid { failures, retry_in_ms }),
        0..3,
    )
    .prop_map(BTreeMap::from_iter)
}

fn an_op() -> impl Strategy<Value = Op> {
    prop_oneof![
        3 => a_node().prop_map(Op::SetNode),
        1 => (1..9_u64, availability()).prop_map(|(id, to)| Op::SetAvailability(id, to)),
        1 => (1..9_u64).prop_map(Op::RemoveNode),
        6 => (0..4_usize, 0..9_u32, avoided())
            .prop_map(|(service, wanted, avoid)| Op::Place { service, wanted, avoid }),
        1 => (0..4_usize, 1..9_u64).prop_map(|(service, node)| Op::PlaceOn { service, node }),
        4 => (0..99_usize).prop_map(|pick| Op::Release { pick }),
    ]
}

fn check_reasons(fleet: &Fleet, reference: &Reference, service: u64, demand: &Demand) {
    let reasons = fleet.explain(service, demand, None, &BTreeMap::new());
    let ids: BTreeSet<_> = reasons.iter().map(|(id, _)| *id).collect();
    assert_eq!(reasons.len(), reference.nodes.len(), "one reason for each node");
    assert_eq!(ids, reference.nodes.keys().copied().collect());
    for (id, reason) in reasons {
        assert_eq!(reason, reference.reason(service, demand, id, &BTreeMap::new()), "node {id}");
    }
}

fn run(nodes: &[Node], demands: &[Demand], ops: Vec<Op>) {
    let mut fleet = Fleet::default();
    let mut reference = Reference::default();
    for node in nodes {
        fleet.set_node(node);
        reference.set_node(node);
    }
    for op in ops {
        match op {
            Op::SetNode(node) => {
                fleet.set_node(&node);
                reference.set_node(&node);
            }
            Op::SetAvailability(id, to) => {
                fleet.set_availability(id, to);
                reference.nodes.entry(id).and_modify(|node| node.availability = to);
            }
            Op::RemoveNode(id) => {
                fleet.remove_node(id);
                reference.remove_node(id);
            }
            Op::Place { service, wanted, avoid } => {
                let id = service as u64;
                let demand = &demands[service];
                let before = reference.replicas.len();
                let grants = fleet.place(id, demand, wanted, &avoid);
                assert_eq!(grants, reference.place(id, demand, wanted, &avoid));
                assert_eq!(reference.replicas.len() - before, grants.len());
                if grants.len() < wanted as usize {
                    let pending = fleet.explain(id, demand, None, &avoid);
                    assert!(
                        pending.iter().all(|(_, reason)| *reason != PlacementReason::NotChosen)
                    );
                }
            }
            Op::PlaceOn { service, node } => {
                let id = service as u64;
                let demand = &demands[service];
                let wanted = match reference.nodes.get(&node) {
                    Some(_) => reference.reason(id, demand, node, &BTreeMap::new()),
                    None => PlacementReason::Pinned { to: node },
                };
                match fleet.place_on(id, demand, node, &BTreeMap::new()) {
                    // Only the node is checked: ports and devices are chosen by the same code as in
                    // `place`.
                    Ok(grant) => {
                        assert_eq!((grant.node, wanted), (node, PlacementReason::NotChosen));
                        assert!(fleet.release(id, demand, &grant));
                        // Only the fleet's next port has advanced, so reset it in both.
                        let kept = reference.nodes[&node].clone();
                        fleet.set_node(&Node { ports: PortRange::default(), ..kept.clone() });
                        fleet.set_node(&kept);
                        reference.set_node(&Node { ports: PortRange::default(), ..kept.clone() });
                        reference.set_node(&kept);
                    }
                    Err(reason) => assert_eq!(reason, wanted),
                }
            }
            Op::Release { pick } => {
                if reference.replicas.is_empty() {
                    continue;
                }
                let index = pick % reference.replicas.len();
                let (service, demand, grant) = reference.replicas.swap_remove(index);
                assert!(fleet.release(service, &demand, &grant));
            }
        }
        for (service, demand) in demands.iter().enumerate() {
            check_reasons(&fleet, &reference, service as u64, demand);
        }
    }
    check_same_as_held(&mut fleet, &reference);
}

/// Check that a new fleet with the same grants has the same free capacity, and that releasing all
/// grants frees everything.
fn check_same_as_held(fleet: &mut Fleet, reference: &Reference) {
    let mut again = Fleet::default();
    reference.nodes.values().for_each(|node| again.set_node(node));
    for (service, demand, grant) in &reference.replicas {
        assert!(again.hold(*service, demand, grant));
    }
    for id in reference.nodes.keys() {
        assert_eq!(free(fleet, *id), free(&again, *id));
    }
    for (service, demand, grant) in &reference.replicas {
        assert!(fleet.release(*service, demand, grant));
        assert!(!fleet.release(99, demand, grant));
    }
    let mut empty = Fleet::default();
    reference.nodes.values().for_each(|node| empty.set_node(node));
    for id in reference.nodes.keys() {
        assert_eq!(free(fleet, *id), free(&empty, *id));
    }
}

/// Return the free resources of a node, ignoring the order of ports.
fn free(fleet: &Fleet, id: NodeId) -> (super::super::load_tree::Bound, Option<PlacementReason>) {
    let entry = &fleet.entries[fleet.index(id).unwrap() as usize];
    let ports = vec![PortDemand { name: "p".to_owned(), port: 0 }; 99];
    let everything = Demand { ports, ..Demand::default() };
    (entry.room.bound(id), entry.room.lacks(&everything))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 600, ..ProptestConfig::default() })]

    #[test]
    fn placement_and_reasons_match_the_reference(
        nodes in vec(a_node(), 0..8),
        demands in vec(a_demand(), 4..=4),
        ops in vec(an_op(), 0..24),
    ) {
        run(&nodes, &demands, ops);
    }
}
