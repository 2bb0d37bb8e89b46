//! Recorded placements on small random fleets. Implementations of the same rules in other languages
//! are tested against them.
//!
//! The fleets are read from the file, so a change of the generator does not affect them. After a
//! change of the rules, rewrite the file with
//! `ZLAYER_WRITE_GOLDEN=1 cargo test -p zlayer-scheduler placement`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use proptest::collection::vec;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use zlayer_core::node::container_support::ContainerSupport;
use zlayer_core::node::network_support::NetworkSupport;
use zlayer_core::record::{Device, Labels, NodeId, PortRange};
use zlayer_core::resources::{Allocation, Demand};

use super::super::{Availability, Avoid, Fleet, Node};
use super::properties::{a_demand, a_node, avoided};
use super::reference::Reference;

const FILE: &str = "../../tests/contract/golden/placement.json";

/// Fleets in the file.
const CASES: usize = 200;

/// Minimum number of grants per case, because demands that no node meets test little.
const GRANTS_MIN: usize = 5;

/// A fleet, the demand of each service by number, and a sequence of placements.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    nodes: Vec<Value>,
    demands: Vec<Value>,
    placements: Vec<Placement>,
}

/// `avoid` has the time until each avoided node is tried again.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Placement {
    service: usize,
    wanted: u32,
    avoid: BTreeMap<NodeId, u64>,
    grants: Vec<Allocation>,
}

/// A node as stored in the file. `cordoned` stands for every kind of unavailability.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct StoredNode {
    id: NodeId,
    cordoned: bool,
    os: String,
    arch: String,
    labels: Labels,
    cpu_millicores: u32,
    memory_bytes: u64,
    devices: Vec<Device>,
    ports: PortRange,
    attached: Vec<String>,
}

impl From<Node> for StoredNode {
    fn from(node: Node) -> Self {
        Self {
            id: node.id,
            cordoned: node.availability != Availability::Available,
            os: node.os,
            arch: node.arch,
            labels: node.labels,
            cpu_millicores: node.cpu_millicores,
            memory_bytes: node.memory_bytes,
            devices: node.devices,
            ports: node.ports,
            attached: node.attached,
        }
    }
}

impl From<StoredNode> for Node {
    fn from(kept: StoredNode) -> Self {
        Self {
            id: kept.id,
            availability: if kept.cordoned {
                Availability::Cordoned
            } else {
                Availability::Available
            },
            os: kept.os,
            arch: kept.arch,
            labels: kept.labels,
            cpu_millicores: kept.cpu_millicores,
            memory_bytes: kept.memory_bytes,
            devices: kept.devices,
            ports: kept.ports,
            attached: kept.attached,
            containers: ContainerSupport::NoCrun,
            network: NetworkSupport::NotRoot,
            feature_level: 3,
        }
    }
}

/// Serialize a value without the fields that have their default.
fn without_defaults<T: Default + Serialize>(item: &T) -> Value {
    let default = serde_json::to_value(T::default()).unwrap();
    let mut value = serde_json::to_value(item).unwrap();
    value.as_object_mut().unwrap().retain(|key, value| default.get(key) != Some(value));
    value
}

fn generate_cases() -> Vec<Case> {
    let placement = (0..3_usize, 1..9_u32, avoided());
    let case = (vec(a_node(), 3..9), vec(a_demand(), 3..=3), vec(placement, 3..6));
    // The seed is fixed.
    let mut runner = TestRunner::deterministic();
    let mut cases = Vec::new();
    while cases.len() < CASES {
        let (nodes, demands, placements) = case.new_tree(&mut runner).unwrap().current();
        let mut reference = Reference::default();
        for node in &nodes {
            reference.set_node(node);
        }
        let nodes = reference.nodes.values().cloned();
        let nodes = nodes.map(|node| without_defaults(&StoredNode::from(node))).collect();
        let placements = placements.into_iter().map(|(service, wanted, avoid)| {
            let grants = reference.place(service as u64, &demands[service], wanted, &avoid);
            let avoid = avoid.into_iter().map(|(node, avoid)| (node, avoid.retry_in_ms)).collect();
            Placement { service, wanted, avoid, grants }
        });
        let placements: Vec<_> = placements.collect();
        if reference.replicas.len() >= GRANTS_MIN {
            cases.push(Case {
                nodes,
                demands: demands.iter().map(without_defaults).collect(),
                placements,
            });
        }
    }
    cases
}

/// Write the file, one case per line.
fn write(path: &Path, cases: &[Case]) {
    let lines: Vec<_> = cases.iter().map(|case| serde_json::to_string(case).unwrap()).collect();
    fs::write(path, format!("[\n{}\n]\n", lines.join(",\n"))).unwrap();
}

#[test]
fn placement_matches_the_golden_file() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(FILE);
    if std::env::var_os("ZLAYER_WRITE_GOLDEN").is_some() {
        write(&path, &generate_cases());
    }
    let cases: Vec<Case> = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    assert_eq!(cases.len(), CASES);
    for (index, case) in cases.into_iter().enumerate() {
        let mut fleet = Fleet::default();
        let mut reference = Reference::default();
        for node in case.nodes {
            let node = Node::from(serde_json::from_value::<StoredNode>(node).unwrap());
            fleet.set_node(&node);
            reference.set_node(&node);
        }
        let demands =
            case.demands.into_iter().map(|demand| serde_json::from_value(demand).unwrap());
        let demands: Vec<Demand> = demands.collect();
        for Placement { service, wanted, avoid, grants } in case.placements {
            let avoid = avoid.into_iter();
            let avoid = avoid.map(|(node, retry_in_ms)| (node, Avoid { failures: 1, retry_in_ms }));
            let avoid = avoid.collect();
            let demand = &demands[service];
            let id = service as u64;
            assert_eq!(fleet.place(id, demand, wanted, &avoid), grants, "case {index}");
            assert_eq!(reference.place(id, demand, wanted, &avoid), grants, "case {index}");
        }
    }
}
