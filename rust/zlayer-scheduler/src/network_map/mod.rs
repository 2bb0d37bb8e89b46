//! What one node has to know of the private networks: who may talk to whom, where names lead, and which tunnels it needs.
//!
//! A map follows from the control state and the endpoints. The node's worker translates it into
//! network rules, and decides nothing.

mod document;
mod neighbourhood;

pub use document::{
    LocalReplica, NetworkMap, NetworkMembers, NodeAddresses, OpenPort, ReplicaPort, ServiceAddress,
    TunnelPeer,
};
pub use neighbourhood::Neighbourhood;
