//! The properties of a node that placement uses.

use zlayer_core::level_range::UNANNOUNCED_WORKER;
use zlayer_core::node::container_support::ContainerSupport;
use zlayer_core::node::network_support::NetworkSupport;
use zlayer_core::record::{Device, Labels, Liveness, NodeId, NodeRecord, PortRange};

/// A node that replicas may be placed on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// Id of the node.
    pub id: NodeId,
    /// Whether new replicas may be placed here.
    pub availability: Availability,
    /// Operating system, such as `linux`.
    pub os: String,
    /// CPU architecture, such as `x86_64`.
    pub arch: String,
    /// Labels of the node.
    pub labels: Labels,
    /// Capacity in thousandths of a core.
    pub cpu_millicores: u32,
    /// Capacity in bytes.
    pub memory_bytes: u64,
    /// Devices, such as GPUs.
    pub devices: Vec<Device>,
    /// Ports that are handed out to replicas.
    pub ports: PortRange,
    /// Services that the node's embedding program runs itself; the node accepts no others. Empty if
    /// the node starts processes.
    pub attached: Vec<String>,
    /// Highest feature level of the services that its worker can run.
    pub feature_level: u32,
    /// Which containers it can run.
    pub containers: ContainerSupport,
    /// Whether it can run replicas in private networks.
    pub network: NetworkSupport,
}

/// Whether new replicas may be placed on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Availability {
    /// New replicas are placed here.
    Available,
    /// The node is not `Ready`.
    NotReady(Liveness),
    /// An operator is draining the node.
    Draining,
    /// An operator has cordoned the node.
    Cordoned,
    /// The node runs no services, because its process has reported no inventory.
    RunsNothing,
}

impl Node {
    /// Describe a member of the cluster. `drains`: whether the node is being drained, by an
    /// operator or because its worker is shutting down.
    pub fn from_record(record: &NodeRecord, drains: bool) -> Self {
        let inventory = record.inventory.clone();
        let availability = match record.liveness {
            _ if inventory.is_none() => Availability::RunsNothing,
            Liveness::Ready if drains => Availability::Draining,
            Liveness::Ready if record.cordoned => Availability::Cordoned,
            Liveness::Ready => Availability::Available,
            state => Availability::NotReady(state),
        };
        let inventory = inventory.unwrap_or_default();
        Self {
            id: record.id,
            availability,
            os: inventory.os,
            arch: inventory.arch,
            labels: record.all_labels().into_owned(),
            cpu_millicores: inventory.cpu_millicores,
            memory_bytes: inventory.memory_bytes,
            devices: inventory.devices,
            ports: inventory.ports,
            attached: inventory.attached,
            containers: inventory.containers,
            network: inventory.network.map_or_default(|network| network.support),
            feature_level: inventory.feature_level.unwrap_or(UNANNOUNCED_WORKER),
        }
    }
}
