//! Search candidates, and the scratch buffers that searches reuse.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use zlayer_core::record::NodeId;

/// A special zone index. It marks a class of nodes on which the service may not be placed.
pub(super) const NO_ZONE: u32 = u32::MAX;

/// Rank of a node among all that have room: the lowest comes first. The rank of a subtree is a
/// lower bound of its nodes' ranks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    /// Sum of two penalties: 2 for recent failures on the node, and 1 if the node has devices that
    /// the replica does not need.
    pub(super) penalty: u32,
    /// Replicas of the service in the zone. Filled in where zones are compared.
    pub(super) in_zone: u32,
    /// Replicas of the service on the node.
    pub(super) on_node: u32,
    /// False only on the node of the replica that is being replaced. That node has the slot's
    /// directory.
    pub(super) is_elsewhere: bool,
    pub(super) load: u64,
    pub(super) id: NodeId,
}

/// A node or a subtree of nodes that a search has yet to examine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Candidate {
    /// The index of a node, which has room.
    Node(u32),
    /// The members of a class in the subtree at this position.
    Below { class: u32, place: u32 },
}

pub(super) type Queue = BinaryHeap<Reverse<(Rank, Candidate)>>;

/// Scratch buffers that searches reuse.
#[derive(Debug, Clone, Default)]
pub(super) struct Scratch {
    /// Replicas of the service by node; all 0 between searches.
    pub(super) counts: Vec<u32>,
    /// The part of `counts` that is being stopped or replaced. These replicas count towards limits,
    /// but not for the spread.
    pub(super) going: Vec<u32>,
    /// Number of successors that prefer each node; all 0 between searches.
    pub(super) homes: Vec<u32>,
    /// Zone by class; all `NO_ZONE` between searches.
    pub(super) zone_of: Vec<u32>,
    /// For each class, the number of its nodes that have replicas of the service; all 0 between
    /// searches.
    pub(super) occupied: Vec<u32>,
    pub(super) in_zone: Vec<u32>,
    pub(super) going_in_zone: Vec<u32>,
    pub(super) queues: Vec<Queue>,
    pub(super) zones: BinaryHeap<Reverse<(Rank, u32)>>,
    /// Subtrees that a descent has skipped, as class and position.
    pub(super) siblings: Vec<(u32, u32)>,
}

impl Scratch {
    /// Resize the buffers for a search.
    pub(super) fn fit(&mut self, nodes: usize, classes: usize, zones: usize) {
        self.counts.resize(nodes, 0);
        self.going.resize(nodes, 0);
        self.homes.resize(nodes, 0);
        self.going_in_zone.clear();
        self.going_in_zone.resize(zones, 0);
        self.zone_of.resize(classes, NO_ZONE);
        self.occupied.resize(classes, 0);
        self.in_zone.clear();
        self.in_zone.resize(zones, 0);
        self.queues.resize_with(zones.max(self.queues.len()), Queue::new);
    }

    /// Reset the buffers. `touched` lists the nodes on which the service has replicas or that a new
    /// replica prefers, each with its class.
    pub(super) fn reset(
        &mut self,
        touched: impl Iterator<Item = (u32, u32)>,
        classes: impl Iterator<Item = u32>,
    ) {
        for (index, class) in touched {
            self.counts[index as usize] = 0;
            self.going[index as usize] = 0;
            self.homes[index as usize] = 0;
            self.occupied[class as usize] = 0;
        }
        for class in classes {
            self.zone_of[class as usize] = NO_ZONE;
        }
        for queue in self.queues.iter_mut().take(self.in_zone.len()) {
            queue.clear();
        }
        self.zones.clear();
    }
}
