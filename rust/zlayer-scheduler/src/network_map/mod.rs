//! Computes each node's map of the private networks: which replicas may connect to each other, what
//! names resolve to, and which tunnels the node needs.
//!
//! A map follows from the control state and the endpoints. The node's worker translates it into
//! network rules, and only leaves out the targets behind its dead tunnels.

mod document;
mod neighbourhood;

pub use document::{
    LocalReplica, NetworkMap, NetworkMembers, NodeAddresses, OpenPort, ReplicaPort, ServiceAddress,
    TunnelPeer,
};
pub use neighbourhood::Neighbourhood;
