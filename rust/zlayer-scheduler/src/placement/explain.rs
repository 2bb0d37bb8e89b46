//! Explains why each node cannot take one more replica.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;
use zlayer_core::resources::{Allocation, Demand, ServiceId};

use super::avoid::Avoid;
use super::fleet::Fleet;
use super::node::Availability;
use super::reason::PlacementReason;

/// The inputs that are shared by the explanations for all nodes.
struct ExplainContext<'a> {
    demand: &'a Demand,
    pinned: Option<NodeId>,
    avoid: &'a BTreeMap<NodeId, Avoid>,
    avoids_stalled: bool,
    /// Replicas by node.
    counts: BTreeMap<u32, u32>,
    /// Replicas by zone.
    in_zone: BTreeMap<&'a str, u32>,
}

impl Fleet {
    /// Return for each node, in order of ids, why it does not take one more replica of a service.
    ///
    /// # Arguments
    /// * `pinned` - the node that the replica's slot belongs to.
    /// * `avoid` - nodes on which the service failed recently.
    pub fn explain(
        &self,
        service: ServiceId,
        demand: &Demand,
        pinned: Option<NodeId>,
        avoid: &BTreeMap<NodeId, Avoid>,
    ) -> Vec<(NodeId, PlacementReason)> {
        let context = self.context(service, demand, pinned, avoid);
        // If a class does not match the demand, the same reason applies to all nodes of that class.
        let mut class_reason: BTreeMap<u32, Option<PlacementReason>> = BTreeMap::new();
        self.indexes()
            .map(|index| {
                let entry = &self.entries[index as usize];
                let class_reason = class_reason
                    .entry(entry.class)
                    .or_insert_with(|| self.classes[entry.class as usize].key.lacks(demand));
                (entry.id, self.reason(index, class_reason.as_ref(), &context))
            })
            .collect()
    }

    /// Whether a node's operating system, architecture and labels are what a service asks for.
    pub fn suits(&self, node: NodeId, demand: &Demand) -> bool {
        let class = |index| &self.classes[self.entries[index as usize].class as usize];
        demand.allows(node)
            && self.index(node).is_some_and(|index| class(index).key.lacks(demand).is_none())
    }

    /// Grant a place on this node and no other, even if it is stalled.
    ///
    /// # Errors
    /// The reason that the node does not take the replica.
    pub fn place_on(
        &mut self,
        service: ServiceId,
        demand: &Demand,
        node: NodeId,
        avoid: &BTreeMap<NodeId, Avoid>,
    ) -> Result<Allocation, PlacementReason> {
        let index = self.check_on(service, demand, node, avoid)?;
        let grant = self.entries[index as usize].room.take(node, demand);
        self.add_replica(service, index);
        self.refresh(index);
        Ok(grant)
    }

    /// Return the index of a node if it takes one more replica, or the reason that it does not.
    pub(super) fn check_on(
        &self,
        service: ServiceId,
        demand: &Demand,
        node: NodeId,
        avoid: &BTreeMap<NodeId, Avoid>,
    ) -> Result<u32, PlacementReason> {
        let index = self.index(node).ok_or(PlacementReason::Pinned { to: node })?;
        let class_reason =
            self.classes[self.entries[index as usize].class as usize].key.lacks(demand);
        let context = self.context(service, demand, None, avoid);
        match self.reason(index, class_reason.as_ref(), &context) {
            PlacementReason::NotChosen | PlacementReason::Stalled => Ok(index),
            reason => Err(reason),
        }
    }

    /// The zone that a node is in for a service; none if the node is not known.
    pub fn zone_of(&self, node: NodeId, demand: &Demand) -> Option<&str> {
        self.index(node).map(|index| self.zone(index, demand))
    }

    /// Return two counts for each node that runs the service: the service's replicas in the node's
    /// zone, and those on the node itself.
    pub fn zone_and_node_replica_counts(
        &self,
        service: ServiceId,
        demand: &Demand,
    ) -> BTreeMap<NodeId, (u32, u32)> {
        let avoid = BTreeMap::new();
        let ExplainContext { counts, in_zone, .. } = self.context(service, demand, None, &avoid);
        let of_node = |(index, count): (u32, u32)| {
            let in_zone = in_zone.get(self.zone(index, demand)).copied().unwrap_or(count);
            (self.entries[index as usize].id, (in_zone, count))
        };
        counts.into_iter().map(of_node).collect()
    }

    fn context<'a>(
        &'a self,
        service: ServiceId,
        demand: &'a Demand,
        pinned: Option<NodeId>,
        avoid: &'a BTreeMap<NodeId, Avoid>,
    ) -> ExplainContext<'a> {
        let counts: BTreeMap<u32, u32> = self.held(service).collect();
        let mut in_zone = BTreeMap::new();
        for (index, count) in &counts {
            *in_zone.entry(self.zone(*index, demand)).or_default() += count;
        }
        let avoids_stalled = pinned.is_none() && self.avoids_stalled(demand);
        ExplainContext {
            demand,
            pinned: pinned.or(demand.node),
            avoid,
            avoids_stalled,
            counts,
            in_zone,
        }
    }

    fn zone(&self, index: u32, demand: &Demand) -> &str {
        self.classes[self.entries[index as usize].class as usize].key.zone(&demand.over)
    }

    fn reason(
        &self,
        index: u32,
        class_reason: Option<&PlacementReason>,
        context: &ExplainContext<'_>,
    ) -> PlacementReason {
        let entry = &self.entries[index as usize];
        match entry.availability {
            Availability::Available => {}
            Availability::NotReady(state) => return PlacementReason::NotReady { state },
            Availability::Draining => return PlacementReason::Draining,
            Availability::Cordoned => return PlacementReason::Cordoned,
            Availability::RunsNothing => return PlacementReason::RunsNothing,
        }
        if let Some(reason) = class_reason {
            return reason.clone();
        }
        if let Some(to) = context.pinned.filter(|to| *to != entry.id) {
            return PlacementReason::Pinned { to };
        }
        if context.demand.excludes(entry.id) {
            return PlacementReason::Excluded;
        }
        if let Some(&Avoid { failures, retry_in_ms }) = context.avoid.get(&entry.id)
            && retry_in_ms > 0
        {
            return PlacementReason::RecentlyFailed { failures, retry_in_ms };
        }
        if let Some(reason) = entry.room.lacks(context.demand) {
            return reason;
        }
        let Demand { max_per_node, max_per_zone, .. } = *context.demand;
        let count = context.counts.get(&index).copied().unwrap_or(0);
        if max_per_node != 0 && count >= max_per_node {
            return PlacementReason::MaxPerNode { max: max_per_node };
        }
        let zone = self.zone(index, context.demand);
        let count = context.in_zone.get(zone).copied().unwrap_or(0);
        if max_per_zone != 0 && count >= max_per_zone {
            return PlacementReason::MaxPerZone { zone: zone.to_owned(), max: max_per_zone };
        }
        if context.avoids_stalled && self.stalled.contains(&entry.id) {
            return PlacementReason::Stalled;
        }
        PlacementReason::NotChosen
    }
}
