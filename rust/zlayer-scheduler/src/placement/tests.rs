#![allow(clippy::unwrap_used)] // A failed unwrap is a failed test.

mod examples;
mod golden;
mod properties;
mod reference;

use std::collections::BTreeMap;

use zlayer_core::node::container_support::ContainerSupport;
use zlayer_core::node::network_support::NetworkSupport;
use zlayer_core::record::{Device, Labels, NodeId, PortRange};
use zlayer_core::resources::{Allocation, Demand};

use super::{Availability, Fleet, Node};

/// A Linux node of four cores and 8 GiB, with ports 20000-20009.
fn node(id: NodeId, labels: &[(&str, &str)]) -> Node {
    Node {
        id,
        availability: Availability::Available,
        os: "linux".to_owned(),
        arch: "x86_64".to_owned(),
        labels: owned(labels),
        cpu_millicores: 4_000,
        memory_bytes: 8 << 30,
        devices: Vec::new(),
        ports: PortRange { first: 20_000, last: 20_009 },
        attached: Vec::new(),
        containers: ContainerSupport::NoCrun,
        network: NetworkSupport::NotRoot,
        feature_level: 3,
    }
}

fn owned(labels: &[(&str, &str)]) -> Labels {
    labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn gpu(id: &str) -> Device {
    Device { kind: "gpu".to_owned(), id: id.to_owned() }
}

fn fleet(nodes: &[Node]) -> Fleet {
    let mut fleet = Fleet::default();
    for node in nodes {
        fleet.set_node(node);
    }
    fleet
}

/// Place replicas without avoiding any node.
fn place(fleet: &mut Fleet, service: u64, demand: &Demand, wanted: u32) -> Vec<Allocation> {
    fleet.place(service, demand, wanted, &BTreeMap::new())
}

fn nodes_of(grants: &[Allocation]) -> Vec<NodeId> {
    grants.iter().map(|grant| grant.node).collect()
}
