//! The reasons why a node can't accept a replica.

use std::fmt;

use serde::Serialize;
use zlayer_core::node::container_support::ContainerSupport;
use zlayer_core::node::network_support::NetworkSupport;
use zlayer_core::record::{Liveness, NodeId};
use zlayer_core::resources::Bytes;

/// Why a node can't take one more replica of a service. If several reasons apply, the first in this
/// list is reported.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "reason", rename_all = "snake_case")]
pub enum PlacementReason {
    /// The node is not `Ready`.
    NotReady {
        /// Liveness that the node has instead.
        state: Liveness,
    },
    /// An operator drains the node.
    Draining,
    /// An operator cordoned the node.
    Cordoned,
    /// The node runs no services: its process was started without a guard, the parent process of
    /// replicas.
    RunsNothing,
    /// The node's program has not attached this service, or runs only the services that it has
    /// attached.
    Attached {
        /// The service if it is attached; else empty.
        wants: String,
        /// Services that the node's program asked for.
        has: Vec<String>,
    },
    /// Another operating system.
    Os {
        /// What the service needs.
        wants: String,
        /// What the node has.
        has: String,
    },
    /// Another CPU architecture.
    Arch {
        /// What the service needs.
        wants: String,
        /// What the node has.
        has: String,
    },
    /// A requirement of the selector is not met.
    Label {
        /// The requirement.
        wants: String,
        /// The label's value on the node.
        has: Option<String>,
    },
    /// The node's worker does not know all keys of the service.
    WorkerTooOld {
        /// Feature level of the service.
        wants: u32,
        /// Feature level of the worker.
        has: u32,
    },
    /// The node can't run the service's image or sandbox.
    Containers {
        /// The minimum support that the service needs.
        wants: ContainerSupport,
        /// What the node has.
        has: ContainerSupport,
    },
    /// The node can't run replicas in private networks.
    Network {
        /// Why not.
        has: NetworkSupport,
    },
    /// The slot belongs to another node.
    Pinned {
        /// The node that the slot belongs to.
        to: NodeId,
    },
    /// The declaration excludes the node, or lists only others.
    Excluded,
    /// Replicas of the service failed here recently.
    RecentlyFailed {
        /// Number of recent failures.
        failures: u32,
        /// Time until the node is tried again.
        retry_in_ms: u64,
    },
    /// Too little cpu.
    Cpu {
        /// Thousandths of a core that a replica needs.
        wants: u32,
        /// Thousandths of a core that are free.
        free: u32,
    },
    /// Too little memory.
    Memory {
        /// Bytes that a replica needs.
        wants: u64,
        /// Bytes that are free.
        free: u64,
    },
    /// Too few devices, or none with so large a share free.
    Device {
        /// Kind of the device.
        kind: String,
        /// Thousandths that a replica needs.
        wants: u32,
        /// For whole devices, thousandths of those that are free as a whole; for a share, the
        /// largest free share.
        free: u32,
    },
    /// The task needs the node for itself, but other tasks run there; or another task has the node
    /// for itself.
    Exclusive,
    /// A fixed port is in use.
    Port {
        /// The port.
        port: u16,
    },
    /// Too few ports of the node's range are free.
    PortRange {
        /// Ports that a replica needs of the range.
        wants: usize,
        /// Ports of the range that are free.
        free: usize,
    },
    /// The node has as many replicas of the service as it may.
    MaxPerNode {
        /// The limit.
        max: u32,
    },
    /// The node's zone has as many replicas of the service as it may.
    MaxPerZone {
        /// The zone.
        zone: String,
        /// The limit.
        max: u32,
    },
    /// The node has room, but its worker is stalled, and another node suits.
    Stalled,
    /// The node has room; no further replica is wanted, or other nodes come first.
    NotChosen,
}

/// Kind of a reason, to count nodes by.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs)] // The kinds are those of `PlacementReason`.
pub enum ReasonKind {
    NotReady,
    Draining,
    Cordoned,
    RunsNothing,
    Attached,
    Os,
    Arch,
    Label,
    WorkerTooOld,
    Containers,
    Pinned,
    Excluded,
    RecentlyFailed,
    Cpu,
    Memory,
    Device,
    Port,
    PortRange,
    MaxPerNode,
    MaxPerZone,
    Stalled,
    NotChosen,
}

impl PlacementReason {
    /// Whether the reason is transient: it stops applying when other work leaves the node, or when
    /// enough time has passed.
    pub fn is_passing(&self) -> bool {
        matches!(
            self,
            Self::RecentlyFailed { .. }
                | Self::Cpu { .. }
                | Self::Memory { .. }
                | Self::Device { .. }
                | Self::Exclusive
                | Self::Port { .. }
                | Self::PortRange { .. }
        )
    }

    /// Whether other replicas hold the missing capacity.
    pub fn is_lack_of_room(&self) -> bool {
        match self {
            Self::RecentlyFailed { .. } => false,
            Self::MaxPerNode { .. } | Self::MaxPerZone { .. } => true,
            other => other.is_passing(),
        }
    }

    /// Kind of the reason.
    pub fn kind(&self) -> ReasonKind {
        match self {
            Self::NotReady { .. } => ReasonKind::NotReady,
            Self::Draining => ReasonKind::Draining,
            Self::Cordoned => ReasonKind::Cordoned,
            Self::RunsNothing => ReasonKind::RunsNothing,
            Self::Attached { .. } => ReasonKind::Attached,
            Self::Os { .. } => ReasonKind::Os,
            Self::Arch { .. } => ReasonKind::Arch,
            Self::Label { .. } => ReasonKind::Label,
            Self::WorkerTooOld { .. } => ReasonKind::WorkerTooOld,
            Self::Containers { .. } | Self::Network { .. } => ReasonKind::Containers,
            Self::Pinned { .. } => ReasonKind::Pinned,
            Self::Excluded => ReasonKind::Excluded,
            Self::RecentlyFailed { .. } => ReasonKind::RecentlyFailed,
            Self::Cpu { .. } | Self::Exclusive => ReasonKind::Cpu,
            Self::Memory { .. } => ReasonKind::Memory,
            Self::Device { .. } => ReasonKind::Device,
            Self::Port { .. } => ReasonKind::Port,
            Self::PortRange { .. } => ReasonKind::PortRange,
            Self::MaxPerNode { .. } => ReasonKind::MaxPerNode,
            Self::MaxPerZone { .. } => ReasonKind::MaxPerZone,
            Self::Stalled => ReasonKind::Stalled,
            Self::NotChosen => ReasonKind::NotChosen,
        }
    }
}

/// The alternate form, `{:#}`, is for a node that is too small: it says `has` in place of `free`.
impl fmt::Display for PlacementReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let has = if f.alternate() { "has" } else { "free" };
        match self {
            Self::NotReady { state } => write!(f, "not ready: {state:?}"),
            Self::Draining => f.write_str("draining"),
            Self::Cordoned => f.write_str("cordoned"),
            Self::RunsNothing => f.write_str("runs no services"),
            Self::Attached { wants, has } if wants.is_empty() => {
                write!(f, "attached: a program runs {} there, and nothing else", has.join(", "))
            }
            Self::Attached { wants, .. } => {
                write!(f, "attached: no program there asked for {wants}")
            }
            Self::Os { wants, has } => write!(f, "os: wants {wants}, has {has}"),
            Self::Arch { wants, has } => write!(f, "arch: wants {wants}, has {has}"),
            Self::Label { wants, has: Some(has) } => write!(f, "label: wants {wants}, has {has}"),
            Self::Label { wants, has: None } => write!(f, "label: wants {wants}, has none"),
            Self::WorkerTooOld { wants, has } => {
                write!(f, "worker too old: wants feature level {wants}, has {has}; upgrade it")
            }
            Self::Containers { wants, has } => write!(f, "containers: {}", has.remedy(*wants)),
            Self::Network { has } => write!(f, "network: {}", has.remedy()),
            Self::Pinned { to } => write!(f, "pinned to node {to}"),
            Self::Excluded => f.write_str("excluded by place.exclude or place.nodes"),
            Self::RecentlyFailed { retry_in_ms: u64::MAX, .. } => {
                f.write_str("avoided: the tasks of this run fail there")
            }
            Self::RecentlyFailed { failures, retry_in_ms } => {
                let seconds = retry_in_ms.div_ceil(1_000);
                write!(f, "recently failed: {failures} times, tried again in {seconds} s")
            }
            Self::Cpu { wants, free } => {
                write!(f, "cpu: wants {}, {has} {}", Thousandths(*wants), Thousandths(*free))
            }
            Self::Memory { wants, free } => {
                write!(f, "memory: wants {}, {has} {}", Bytes(*wants), Bytes(*free))
            }
            Self::Device { kind, wants, free } => {
                write!(f, "{kind}: wants {}, {has} {}", Thousandths(*wants), Thousandths(*free))
            }
            Self::Exclusive => f.write_str("exclusive: the node is in use"),
            Self::Port { port } => write!(f, "port {port} is in use"),
            Self::PortRange { wants, free } => write!(f, "ports: wants {wants}, {has} {free}"),
            Self::MaxPerNode { max } => write!(f, "max per node: has {max}"),
            Self::MaxPerZone { zone, max } => write!(f, "max per zone: '{zone}' has {max}"),
            Self::Stalled => f.write_str("stalled"),
            Self::NotChosen => f.write_str("has room"),
        }
    }
}

/// A number of thousandths, as a decimal fraction.
struct Thousandths(u32);

impl fmt::Display for Thousandths {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let whole = self.0 / 1_000;
        let part = self.0 % 1_000;
        if part == 0 {
            return write!(f, "{whole}");
        }
        let digits = format!("{part:03}");
        write!(f, "{whole}.{}", digits.trim_end_matches('0'))
    }
}
