//! The place that a slot must have before its replica stops ahead of its successor.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;
use zlayer_core::resources::{Demand, ServiceId};

use super::avoid::Avoid;
use super::fleet::Fleet;
use super::succession::Outgoing;

/// A node with the resources and the quota for a slot's next replica. Only a search of the fleet
/// makes one, and the stop rule demands one, so no replica stops first without that search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HeldSeat(NodeId);

impl HeldSeat {
    pub(crate) fn node(self) -> NodeId {
        self.0
    }
}

/// What a slot's next replica needs.
#[derive(Clone, Copy)]
pub(crate) struct SeatDemand<'a> {
    pub(crate) service: ServiceId,
    pub(crate) demand: &'a Demand,
    pub(crate) avoid: &'a BTreeMap<NodeId, Avoid>,
    /// The replicas that exit before the next one starts.
    pub(crate) freed: &'a [Outgoing<'a>],
    /// Number of such replicas that the project's quota allows once `freed` have exited.
    pub(crate) quota: u32,
}

impl Fleet {
    /// Return a seat on this node, if it has one.
    pub(crate) fn seat_on(&mut self, wanted: SeatDemand<'_>, node: NodeId) -> Option<HeldSeat> {
        let SeatDemand { service, demand, avoid, freed, quota } = wanted;
        (quota > 0 && self.fits_after(service, demand, node, avoid, freed))
            .then_some(HeldSeat(node))
    }

    /// Return the best seat on any node.
    pub(crate) fn best_seat(&mut self, wanted: SeatDemand<'_>) -> Option<HeldSeat> {
        let SeatDemand { service, demand, avoid, freed, quota } = wanted;
        (quota > 0).then(|| self.choice_after(service, demand, avoid, freed, None))?.map(HeldSeat)
    }
}

#[cfg(test)]
impl HeldSeat {
    /// Return a seat for a test that has no fleet.
    pub(crate) fn assumed(node: NodeId) -> Self {
        Self(node)
    }
}
