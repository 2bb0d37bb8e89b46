//! Computes each node's map of the private networks: which replicas may connect to each other, what
//! names resolve to, and which tunnels the node needs.
//!
//! A map is derived from the control state and the endpoints. The node's worker translates the map
//! into network rules. The worker's only change is to omit targets behind dead tunnels.

mod document;
mod neighbourhood;

pub use document::{
    LocalReplica, NetworkMap, NetworkMembers, NodeAddresses, OpenPort, ReplicaPort, ServiceAddress,
    TunnelPeer,
};
pub use neighbourhood::Neighbourhood;
