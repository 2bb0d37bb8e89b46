//! A copy of one node's resources, for working out what will fit there later.

use zlayer_core::record::NodeId;
use zlayer_core::resources::{Allocation, Demand, WHOLE_DEVICE};

use super::fleet::Fleet;
use super::room::NodeResources;

/// A copy of one node's resources. It knows no other placement constraint.
#[derive(Debug, Clone)]
pub(crate) struct NodeCopy {
    node: NodeId,
    resources: NodeResources,
}

impl Fleet {
    /// Copy the resources of a node, with its current grants.
    pub(crate) fn copy_node(&self, node: NodeId) -> Option<NodeCopy> {
        let resources = self.entries[self.index(node)? as usize].room.clone();
        Some(NodeCopy { node, resources })
    }

    /// Return the available nodes that would take a replica with this demand if they were empty.
    pub(crate) fn nodes_for(&self, demand: &Demand) -> impl Iterator<Item = NodeId> {
        self.available_for(demand)
            .filter(|entry| entry.room.places_if_empty(demand) > 0)
            .map(|entry| entry.id)
    }
}

impl NodeCopy {
    /// Whether the resources of a demand are free.
    pub(crate) fn fits(&self, demand: &Demand) -> bool {
        self.resources.lacks(demand).is_none()
    }

    /// Grant the resources of a demand, if they are free.
    pub(crate) fn take(&mut self, demand: &Demand) -> Option<Allocation> {
        self.fits(demand).then(|| self.resources.take(self.node, demand))
    }

    /// Reserve room for a replica, and return whether there was room. The replica may later get
    /// other devices than this copy would choose. That is harmless for whole devices, which are
    /// interchangeable. A share could land on any device, so it counts as a whole device.
    pub(crate) fn set_aside(&mut self, demand: &Demand) -> bool {
        let mut rounded = demand.clone();
        for device in &mut rounded.devices {
            device.thousandths = device.thousandths.max(WHOLE_DEVICE);
        }
        self.take(&rounded).is_some()
    }

    /// Account for a grant, even if its resources are in use.
    pub(crate) fn hold(&mut self, demand: &Demand, grant: &Allocation) {
        self.resources.hold(demand, grant);
    }

    /// Release a grant.
    pub(crate) fn release(&mut self, demand: &Demand, grant: &Allocation) {
        self.resources.give_back(demand, grant);
    }
}
