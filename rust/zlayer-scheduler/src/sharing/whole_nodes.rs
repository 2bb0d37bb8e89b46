//! Quotas for tasks whose size depends on their node, and so is not known until they are placed.

use std::borrow::Cow;
use std::cmp::Reverse;

use zlayer_core::record::NodeId;
use zlayer_core::resources::Demand;
use zlayer_core::usage::Holder;

use super::allowances::Allowances;
use crate::placement::{Avoid, Fleet};

impl Allowances {
    /// Return the demand that a waiting task counts as: its size on the last of the `count` nodes
    /// that suit the quota best, because a gang divides its quota evenly. This is `demand` itself
    /// for a task of a fixed size, or without a quota.
    pub(crate) fn cheapest<'a>(
        &self,
        holder: Holder<'_>,
        demand: &'a Demand,
        count: u32,
        fleet: &Fleet,
    ) -> Cow<'a, Demand> {
        let mut sizes = self.sizes(holder, demand, fleet);
        sizes.sort_by_cached_key(|(_, size)| {
            Reverse((self.places(holder, size), self.places_if_unused(holder, size)))
        });
        sizes.truncate(count as usize);
        sizes.pop().map_or(Cow::Borrowed(demand), |(_, size)| size)
    }

    /// Return the nodes to avoid because `count` tasks of their size would exceed the quota.
    pub(crate) fn oversized_nodes(
        &self,
        holder: Holder<'_>,
        demand: &Demand,
        count: u32,
        fleet: &Fleet,
    ) -> Vec<(NodeId, Avoid)> {
        let sizes = self.sizes(holder, demand, fleet).into_iter();
        let oversized = sizes.filter(|(_, size)| self.places(holder, size) < count);
        oversized.map(|(node, _)| (node, Avoid::FOR_THE_RUN)).collect()
    }

    fn sizes<'a>(
        &self,
        holder: Holder<'_>,
        demand: &'a Demand,
        fleet: &Fleet,
    ) -> Vec<(NodeId, Cow<'a, Demand>)> {
        if demand.is_sized_by_node() && self.has_quota(holder.project) {
            fleet.sizes(demand)
        } else {
            Vec::new()
        }
    }
}
