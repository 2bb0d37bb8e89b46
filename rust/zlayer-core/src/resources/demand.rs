//! What one replica of a service needs of a node.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Not;

use serde::{Deserialize, Serialize};

use super::allocation::{Allocation, NodeShare};
use super::node_traits::NodeTraits;
use crate::names::labels::{KEY_RULE, NAME_RULE, is_label_key, is_name};
use crate::node::container_support::ContainerDemand;
use crate::record::NodeId;
use crate::selector::Selector;

/// Thousandths of a whole device.
pub const WHOLE_DEVICE: u32 = 1_000;

/// Maximum number of ports of a replica.
const PORTS_MAX: usize = 16;

/// Maximum number of nodes in `nodes`, and in `exclude`.
const LISTED_NODES_MAX: usize = 1_000;

/// Maximum number of kinds of devices of a replica.
const DEVICES_MAX: usize = 8;

/// Maximum number of whole devices of one kind per replica, several times what one machine has.
const WHOLE_DEVICES_MAX: u32 = 64;

/// Maximum length in bytes of `os` and `arch`, the same as for the strings in a node's profile.
const TEXT_MAX: usize = 128;

/// What one replica needs, and where replicas of its service prefer to be.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Demand {
    /// Name of the service if it is attached, that is, run by the programs that embed the workers;
    /// else empty. The service's record fills it in.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub attached: String,
    /// Lowest feature level of the node's worker. It is never stored: `Spec::demand` fills it in.
    #[serde(skip)]
    pub feature_level: u32,
    /// Container support that the replica needs. Like `feature_level`, it is never stored.
    #[serde(skip)]
    pub container: ContainerDemand,
    /// Operating system; empty for any.
    pub os: String,
    /// CPU architecture; empty for any.
    pub arch: String,
    /// Labels of the node.
    pub selector: Selector,
    /// Thousandths of a core.
    pub cpu_millicores: u32,
    /// Memory in bytes.
    pub memory_bytes: u64,
    /// Devices, with one entry for each kind.
    pub devices: Vec<DeviceDemand>,
    /// Ports, in the order in which they are granted.
    pub ports: Vec<PortDemand>,
    /// Which of several suitable nodes is preferred.
    pub affinity: Affinity,
    /// Key of the label that distinguishes zones; if empty, all nodes are one zone. Nodes without
    /// the label form one zone.
    pub over: String,
    /// Maximum number of replicas of the service on one node; 0 for any number.
    pub max_per_node: u32,
    /// Maximum number of replicas of the service in one zone; 0 for any number.
    pub max_per_zone: u32,
    /// Id of the only node that the replica may be placed on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// Ids of the only nodes that the replica may be placed on; empty for any. This field and the
    /// next are not sent to workers.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub nodes: BTreeSet<NodeId>,
    /// Ids of the nodes that the replica is never placed on.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub exclude: BTreeSet<NodeId>,
    /// Partitions, features and GPU type of the node. This field and the next two require feature
    /// level 8, and are not sent to workers.
    #[serde(skip_serializing_if = "NodeTraits::is_empty")]
    pub traits: NodeTraits,
    /// The task shares its node with no other task that reserves resources, and gets all whole
    /// cores and GPUs that services leave. The amounts of this demand are minimums.
    #[serde(skip_serializing_if = "Not::not")]
    pub exclusive: bool,
    /// The task gets all memory that services leave on its node, and at least `memory_bytes`.
    #[serde(skip_serializing_if = "Not::not")]
    pub all_memory: bool,
    /// Whether the demand belongs to a job. It is never stored: the version's record fills it in.
    #[serde(skip)]
    pub is_task: TaskMarker,
}

/// Marks the demand of a job. It is derived from the rest of the spec, so comparisons ignore it.
#[derive(Debug, Clone, Copy, Default, Eq)]
pub struct TaskMarker(pub bool);

impl PartialEq for TaskMarker {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// Preference among suitable nodes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Affinity {
    /// As many zones and nodes as possible.
    #[default]
    Spread,
    /// As few nodes as possible.
    Pack,
    /// As `Spread` at first; from then on a slot stays on its node, and waits for it.
    Pin,
    /// Keeps devices usable; only for jobs. A task with devices goes to the suitable node with the
    /// fewest free devices. Tasks without devices are spread, first over the nodes without devices.
    Auto,
}

/// Devices of one kind.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DeviceDemand {
    /// Kind, such as `gpu`.
    pub kind: String,
    /// Less than 1,000: a share of one device. Else a multiple of 1,000: whole devices.
    pub thousandths: u32,
}

impl DeviceDemand {
    /// Number of whole devices; 0 for a share.
    pub fn whole(&self) -> u32 {
        self.thousandths / WHOLE_DEVICE
    }
}

/// A port that the replica listens on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct PortDemand {
    /// Name for the replica's environment.
    pub name: String,
    /// The port; 0 for one of the node's range.
    pub port: u16,
}

/// A demand that nothing could meet, or that contradicts itself.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {why}")]
pub struct DemandError {
    /// The field, such as `ports[1].name`.
    pub field: String,
    /// What the field must be.
    pub why: String,
}

impl Demand {
    /// Whether `node`, `nodes` and `exclude` allow this node.
    pub fn allows(&self, node: NodeId) -> bool {
        self.node.is_none_or(|only| only == node) && !self.excludes(node)
    }

    /// Whether `nodes` or `exclude` rules out this node.
    pub fn excludes(&self, node: NodeId) -> bool {
        self.exclude.contains(&node) || !self.nodes.is_empty() && !self.nodes.contains(&node)
    }

    /// Whether `nodes` or `exclude` is set.
    pub fn lists_nodes(&self) -> bool {
        !self.nodes.is_empty() || !self.exclude.is_empty()
    }

    /// Whether the amounts that a task gets depend on the size of its node.
    pub fn is_sized_by_node(&self) -> bool {
        self.exclusive || self.all_memory
    }

    /// Return the CPU and memory that a replica with this demand and this grant holds.
    pub fn share(&self, grant: &Allocation) -> NodeShare {
        let Self { cpu_millicores, memory_bytes, .. } = *self;
        grant.share.as_deref().copied().unwrap_or(NodeShare { cpu_millicores, memory_bytes })
    }

    /// Return the demand with the amounts that a replica was granted in place of the minimums.
    pub fn as_granted(&self, grant: &Allocation) -> Cow<'_, Self> {
        let Some(&NodeShare { cpu_millicores, memory_bytes }) = grant.share.as_deref() else {
            return Cow::Borrowed(self);
        };
        let by_kind = grant.devices.chunk_by(|device, next| device.kind == next.kind);
        let devices = by_kind.map(|devices| DeviceDemand {
            kind: devices[0].kind.clone(),
            thousandths: devices.iter().map(|device| device.thousandths).sum(),
        });
        Cow::Owned(Self {
            cpu_millicores,
            memory_bytes,
            devices: devices.collect(),
            ..self.clone()
        })
    }

    /// Check the shape of the demand.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(&self) -> Result<(), DemandError> {
        for (field, text) in [("os", &self.os), ("arch", &self.arch)] {
            if text.len() > TEXT_MAX || text.chars().any(char::is_control) {
                return error(field, format!("at most {TEXT_MAX} bytes, no control characters"));
            }
        }
        if !self.over.is_empty() && !is_label_key(&self.over) {
            return error("over", format!("the key of a label is {KEY_RULE}"));
        }
        if self.max_per_zone != 0 && self.over.is_empty() {
            return error("max_per_zone", "needs `over`, the label that tells zones apart");
        }
        for (field, ids) in [("nodes", &self.nodes), ("exclude", &self.exclude)] {
            if ids.len() > LISTED_NODES_MAX {
                return error(
                    field,
                    format!("at most {LISTED_NODES_MAX} nodes, got {}: use labels", ids.len()),
                );
            }
        }
        if self.node.is_some() && !self.nodes.is_empty() {
            return error("nodes", "either this or `node`");
        }
        if let Some(id) = self.node.iter().chain(&self.nodes).find(|id| self.exclude.contains(id)) {
            return error("exclude", format!("node {id} is also asked for: remove one of the two"));
        }
        if let Some((field, reason)) = self.traits.problem() {
            return error(field, reason);
        }
        self.check_devices()?;
        self.check_ports()
    }

    fn check_devices(&self) -> Result<(), DemandError> {
        if self.devices.len() > DEVICES_MAX {
            return error("devices", format!("at most {DEVICES_MAX} kinds"));
        }
        let mut kinds = BTreeSet::new();
        for (index, device) in self.devices.iter().enumerate() {
            if !is_name(&device.kind) || !kinds.insert(&device.kind) {
                let reason = format!("a kind that is given once, {NAME_RULE}");
                return error(format!("devices[{index}].kind"), reason);
            }
            let amount = device.thousandths;
            let is_share = (1..WHOLE_DEVICE).contains(&amount);
            let is_whole = amount.is_multiple_of(WHOLE_DEVICE)
                && (1..=WHOLE_DEVICES_MAX).contains(&device.whole());
            if !is_share && !is_whole {
                let reason = format!(
                    "1 to 999 thousandths of one device, or 1 to {WHOLE_DEVICES_MAX} whole ones; got {amount} thousandths"
                );
                return error(format!("devices[{index}].thousandths"), reason);
            }
        }
        Ok(())
    }

    fn check_ports(&self) -> Result<(), DemandError> {
        if self.ports.len() > PORTS_MAX {
            return error("ports", format!("at most {PORTS_MAX}"));
        }
        let mut names = BTreeSet::new();
        let mut numbers = BTreeSet::new();
        for (index, port) in self.ports.iter().enumerate() {
            if !is_name(&port.name) || !names.insert(&port.name) {
                let reason = format!("a name that is given once, {NAME_RULE}");
                return error(format!("ports[{index}].name"), reason);
            }
            if port.port != 0 && !numbers.insert(port.port) {
                return error(
                    format!("ports[{index}].port"),
                    format!("{} is given twice", port.port),
                );
            }
        }
        Ok(())
    }

    /// Whether the demand includes CPU, memory or devices, which limits the replicas that fit on a
    /// node.
    pub fn has_resources(&self) -> bool {
        self.cpu_millicores > 0 || self.memory_bytes > 0 || !self.devices.is_empty()
    }

    /// Whether a replica uses resources or fixed ports that another service's replica could need.
    pub fn reserves_capacity(&self) -> bool {
        self.has_resources() || self.ports.iter().any(|port| port.port != 0)
    }

    /// Return the thousandths of devices of a kind.
    pub fn device(&self, kind: &str) -> u32 {
        self.devices
            .iter()
            .find(|device| device.kind == kind)
            .map_or(0, |device| device.thousandths)
    }

    /// Whether the demand includes at least as much CPU, memory and devices as `other`.
    pub fn covers(&self, other: &Self) -> bool {
        self.cpu_millicores >= other.cpu_millicores
            && self.memory_bytes >= other.memory_bytes
            && (self.exclusive || !other.exclusive)
            && (self.all_memory || !other.all_memory)
            && other.devices.iter().all(|device| self.device(&device.kind) >= device.thousandths)
    }

    /// Whether `other`, which may belong to any service, fits wherever this demand fits.
    pub fn implies(&self, other: &Self) -> bool {
        let Self {
            attached,
            feature_level,
            container,
            os,
            arch,
            selector,
            cpu_millicores: _,
            memory_bytes: _,
            devices: _,
            ports,
            affinity: _,
            over: _,
            max_per_node,
            max_per_zone,
            node,
            nodes,
            exclude,
            traits,
            exclusive: _,
            all_memory: _,
            is_task: _,
        } = other;
        self.covers(other)
            && (*max_per_node, *max_per_zone) == (0, 0)
            && self.feature_level >= *feature_level
            && self.container == *container
            && (ports.is_empty() || self.ports == *ports)
            && (node.is_none() || self.node == *node)
            && (nodes.is_empty() || self.nodes == *nodes)
            && exclude.is_subset(&self.exclude)
            && (traits.is_empty() || self.traits == *traits)
            && (&self.attached, &self.os, &self.arch, &self.selector)
                == (attached, os, arch, selector)
    }

    /// Number of ports that come from the node's range.
    pub fn range_ports(&self) -> usize {
        self.ports.iter().filter(|port| port.port == 0).count()
    }

    /// Thousandths of devices of all kinds.
    pub fn device_thousandths(&self) -> u32 {
        self.devices.iter().map(|device| device.thousandths).sum()
    }
}

fn error<T>(field: impl Into<String>, reason: impl Into<String>) -> Result<T, DemandError> {
    Err(DemandError { field: field.into(), why: reason.into() })
}
