//! The network map that a node's worker receives.

use std::collections::{BTreeMap, BTreeSet};

use core::net::{Ipv4Addr, SocketAddr};

use serde::Serialize;
use zlayer_core::record::NodeId;
use zlayer_core::service::PublishedPort;

/// The private networks as one node sees them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NetworkMap {
    /// Its own addresses; none if it needs no hub, or can't have one.
    pub node: Option<NodeAddresses>,
    /// Its replicas that are in a network.
    pub replicas: Vec<LocalReplica>,
    /// Their networks, by qualified name.
    pub networks: BTreeMap<String, NetworkMembers>,
    /// The services in those networks.
    pub services: Vec<ServiceAddress>,
    /// Replicas on lost nodes whose services have other targets. Connections to them are ended.
    pub lost: Vec<Ipv4Addr>,
    /// The ports of routes, which nodes may reach.
    pub routed: Vec<ReplicaPort>,
    /// Its published ports.
    pub published: Vec<OpenPort>,
    /// The other ends of its tunnel.
    pub peers: Vec<TunnelPeer>,
    /// The nodes in its networks to which it can have no tunnel.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub no_tunnel: Vec<NodeId>,
    /// The highest fence of any replica, withdrawal or destination. The worker reports it back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub newest_fence: Option<u64>,
    /// Fences of its replicas that are an ingress for those routes.
    pub ingresses: Vec<u64>,
    /// Why a replica is cut off from others, by its fence.
    pub faults: Vec<(u64, String)>,
}

/// The two ends of the link between a node's own network and its hub.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodeAddresses {
    /// Source address of packets from the node's own processes.
    pub host: Ipv4Addr,
    /// The gateway of its replicas.
    pub hub: Ipv4Addr,
}

/// A replica of the node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LocalReplica {
    /// Fence of the replica.
    pub fence: u64,
    /// Private address of the replica.
    pub address: Ipv4Addr,
    /// The replica's host name; absent if it keeps its node's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
    /// The names of its service. Inside the replica, they resolve to its own address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub own_names: Vec<String>,
}

/// The members of one network.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NetworkMembers {
    /// The replicas, on all nodes. Each may reach all others.
    pub members: BTreeSet<Ipv4Addr>,
    /// The address of each service, by its names.
    pub names: BTreeMap<String, Ipv4Addr>,
    /// The addresses of replicas, by host name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub hosts: BTreeMap<String, Vec<Ipv4Addr>>,
    /// The addresses that `tasks.NAME` resolves to, by each name of a service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tasks: BTreeMap<String, Vec<Ipv4Addr>>,
}

/// The stable address of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServiceAddress {
    /// Private address of the service.
    pub address: Ipv4Addr,
    /// The replicas that new connections go to.
    pub targets: Vec<Ipv4Addr>,
    /// The next best replicas, for use while all targets are behind dead tunnels.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub standby: Vec<Ipv4Addr>,
}

/// A port of one replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReplicaPort {
    /// Address of the replica.
    pub address: Ipv4Addr,
    /// The port.
    pub port: u16,
}

/// A published port on the node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OpenPort {
    /// The port as the service's oldest replica on this node declares it.
    pub declared: PublishedPort,
    /// Where new connections go. Without any, it is not open yet, or no longer.
    pub targets: Vec<ReplicaPort>,
    /// Fences of the replicas that need it.
    pub fences: Vec<u64>,
    /// A replica of the same service, started before the service had a `network`, still listens on
    /// this port.
    pub is_inherited: bool,
}

/// A node at the other end of the tunnel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TunnelPeer {
    /// The peer's node id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<NodeId>,
    /// The peer's display name.
    pub name: String,
    /// Its public key.
    pub key: String,
    /// Where its tunnel listens.
    pub endpoint: SocketAddr,
    /// Its own private addresses.
    pub node: NodeAddresses,
    /// Its replicas that this node may exchange packets with.
    pub replicas: BTreeSet<Ipv4Addr>,
    /// Fences of this node's replicas that rely on the tunnel; none while the peer is not `Ready`.
    pub fences: BTreeSet<u64>,
}
