//! The resources that a replica requests ([`Demand`]), and those that it holds on a node
//! ([`Allocation`]).

mod allocation;
mod amounts;
mod bytes;
mod demand;
mod node_traits;

pub use allocation::{Allocation, DeviceGrant, NodeShare};
pub use amounts::Amounts;
pub use bytes::Bytes;
pub use demand::{
    Affinity, Demand, DemandError, DeviceDemand, PortDemand, TaskMarker, WHOLE_DEVICE,
};
pub use node_traits::NodeTraits;

/// The id of a service. Ids are never reused.
pub type ServiceId = u64;
