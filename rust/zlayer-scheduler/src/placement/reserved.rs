//! Capacity that a service reserves on nodes before a replica uses it.

use zlayer_core::record::NodeId;
use zlayer_core::resources::{Demand, ServiceId};

use super::fleet::{Fleet, Reserved};

impl Fleet {
    /// Reserve the resources of a demand on a node if all of them are free; return whether they
    /// were reserved.
    ///
    /// A reservation is not a replica: it does not count for the spread, or towards the limits of
    /// nodes and zones.
    pub(crate) fn reserve(&mut self, service: ServiceId, demand: Demand, node: NodeId) -> bool {
        let has_room = |index: &u32| self.entries[*index as usize].room.lacks(&demand).is_none();
        let Some(index) = self.index(node).filter(has_room) else { return false };
        let grant = self.entries[index as usize].room.take(node, &demand);
        self.reserved.entry(service).or_default().push(Reserved { demand, grant });
        self.refresh(index);
        true
    }

    /// Release all reservations of a service.
    pub(crate) fn unreserve(&mut self, service: ServiceId) {
        for Reserved { demand, grant } in self.reserved.remove(&service).unwrap_or_default() {
            if let Some(index) = self.index(grant.node) {
                self.entries[index as usize].room.give_back(&demand, &grant);
                self.refresh(index);
            }
        }
    }

    /// Return all reservations, each with its service.
    pub(crate) fn reservations(&self) -> impl Iterator<Item = (ServiceId, &Reserved)> {
        self.reserved
            .iter()
            .flat_map(|(id, reservations)| reservations.iter().map(|reserved| (*id, reserved)))
    }

    /// Return the resources that are reserved on a node, each with its service.
    pub fn reserved_on(&self, node: NodeId) -> impl Iterator<Item = (ServiceId, &Demand)> {
        let on_node = self.reservations().filter(move |(_, reserved)| reserved.grant.node == node);
        on_node.map(|(service, reserved)| (service, &reserved.demand))
    }

    /// Whether a service has a reservation on a node.
    pub(crate) fn has_reserved(&self, service: ServiceId, node: NodeId) -> bool {
        self.reserved
            .get(&service)
            .into_iter()
            .flatten()
            .any(|reserved| reserved.grant.node == node)
    }
}
