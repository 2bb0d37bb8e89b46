//! The resources that a replica requests ([`Demand`]), and those that it holds on a node
//! ([`Allocation`]).

mod allocation;
mod amounts;
mod bytes;
mod demand;

pub use allocation::{Allocation, DeviceGrant};
pub use amounts::Amounts;
pub use bytes::Bytes;
pub use demand::{Affinity, Demand, DemandError, DeviceDemand, PortDemand, WHOLE_DEVICE};

/// The id of a service. Ids are never reused.
pub type ServiceId = u64;
