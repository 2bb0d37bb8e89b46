//! Measures how close each node comes to fitting one more replica, so that messages can name the
//! closest.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use zlayer_core::record::{Liveness, NodeId};
use zlayer_core::resources::{Demand, ServiceId};

use super::avoid::Avoid;
use super::fleet::Fleet;
use super::node::Availability;
use super::reason::{PlacementReason, ReasonKind};

/// Why a node does not take one more replica, and how close it comes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Miss {
    /// The node.
    pub node: NodeId,
    /// Why the node can't take the replica.
    pub reason: PlacementReason,
    /// Whether the node would be too small even if it were empty. If so, the field `free` of
    /// `reason` holds the node's whole capacity.
    pub is_too_small: bool,
    gap: Gap,
    /// Thousandths of the demand that are missing.
    shortfall: u64,
}

/// What has to happen before a node takes the replica, the easiest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Gap {
    /// Other work has to end.
    Busy,
    /// The job's own tasks have to end.
    OwnTasks,
    /// The node has to become available.
    Closed,
    /// The service's own replicas hold the CPU, memory or devices.
    Filled,
    /// The node's worker has shut down, and may never return.
    Left,
    /// The service's own replicas hold a port, or have reached their limit for a node or a zone.
    Limited,
    /// The node has too little of some resource.
    Small,
    /// The node is large enough, but has other labels or another platform.
    Unsuited,
    /// The node has none of some resource, such as a GPU, or is both too small and unsuited.
    Unfit,
    /// The node could not run the replica, and is not available either; or the slot belongs to
    /// another node.
    Irrelevant,
    /// Nothing: the node has room.
    None,
}

impl Miss {
    /// Return the sort key of a miss, the nearest first. Nodes with room come last.
    pub fn distance(&self) -> impl Ord + use<> {
        (self.gap, self.shortfall, Reverse::<ReasonKind>(self.reason.kind()), self.node)
    }

    /// Whether the node is available, and could not run the replica even if it were empty.
    pub fn is_lasting(&self) -> bool {
        matches!(self.gap, Gap::Small | Gap::Unsuited | Gap::Unfit)
    }

    /// Whether the node could run the replica if it were available and empty.
    pub fn could_fit(&self) -> bool {
        !self.is_lasting() && self.gap != Gap::Irrelevant
    }

    /// Adjust the ranking of this miss for a job. A job's own tasks make room when they end, which
    /// a service's replicas do not, so the job need not wait for an unavailable node to return.
    pub(crate) fn rank_for_job(&mut self) {
        if matches!(self.gap, Gap::Filled | Gap::Limited) {
            self.gap = Gap::OwnTasks;
        }
    }
}

impl Fleet {
    /// As [`Fleet::explain`], with how close each node comes. A permanent shortage is reported in
    /// preference to a resource that is only in use.
    pub fn misses(
        &self,
        service: ServiceId,
        demand: &Demand,
        pinned: Option<NodeId>,
        avoid: &BTreeMap<NodeId, Avoid>,
    ) -> Vec<Miss> {
        let reasons = self.explain(service, demand, pinned, avoid);
        let miss = |(index, (node, reason)): (u32, (NodeId, PlacementReason))| {
            let entry = &self.entries[index as usize];
            let lack = entry.room.lacks_even_if_empty(demand);
            let (now, empty) = entry.room.shortfall(demand);
            let is_open = entry.availability == Availability::Available;
            let has_left = entry.availability == Availability::NotReady(Liveness::Left);
            let is_full =
                matches!(reason.kind(), ReasonKind::Cpu | ReasonKind::Memory | ReasonKind::Device);
            let gap = match (self.suits(node, demand), &lack) {
                _ if reason == PlacementReason::NotChosen => Gap::None,
                _ if reason == PlacementReason::RunsNothing => Gap::Irrelevant,
                _ if pinned.is_some_and(|to| to != node) => Gap::Irrelevant,
                (true, None) if has_left => Gap::Left,
                (true, None) if !is_open || reason == PlacementReason::Stalled => Gap::Closed,
                (true, None) if self.replicas_on(service, node) > 0 => {
                    if is_full {
                        Gap::Filled
                    } else {
                        Gap::Limited
                    }
                }
                (true, None) if reason.kind() == ReasonKind::MaxPerZone => Gap::Limited,
                (true, None) => Gap::Busy,
                _ if !is_open => Gap::Irrelevant,
                (true, Some(_)) if empty < 1_000 => Gap::Small,
                (false, None) => Gap::Unsuited,
                _ => Gap::Unfit,
            };
            let shortfall = if lack.is_some() { empty } else { now };
            let lack = lack.filter(|_| reason.is_passing());
            Miss {
                node,
                is_too_small: lack.is_some(),
                reason: lack.unwrap_or(reason),
                gap,
                shortfall,
            }
        };
        self.indexes().zip(reasons).map(miss).collect()
    }
}
