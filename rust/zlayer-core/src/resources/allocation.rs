//! The resources allocated to a replica.

use serde::{Deserialize, Serialize};

use crate::record::NodeId;

/// The node, ports and devices allocated to one replica.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Allocation {
    /// The node.
    pub node: NodeId,
    /// Ports in the order of the demand.
    pub ports: Vec<u16>,
    /// Devices in the order of the demand.
    pub devices: Vec<DeviceGrant>,
    /// The CPU and memory of a task whose size depends on its node; otherwise those of the demand
    /// apply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share: Option<Box<NodeShare>>,
}

/// The CPU and memory that a replica holds on its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeShare {
    /// Thousandths of a core.
    pub cpu_millicores: u32,
    /// Memory in bytes.
    pub memory_bytes: u64,
}

/// A device, or a share of one.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DeviceGrant {
    /// Kind, such as `gpu`.
    pub kind: String,
    /// Id of the device on its node.
    pub id: String,
    /// Thousandths of the device; 1,000 is the whole.
    pub thousandths: u32,
}
