//! Checks whether work could fit on the fleet's total capacity, regardless of current use.

use std::borrow::Cow;
use std::collections::BTreeMap;

use zlayer_core::record::NodeId;
use zlayer_core::resources::{Allocation, Amounts, Demand, ServiceId};

use super::fleet::{Fleet, NodeEntry};
use super::node::Availability;

impl Fleet {
    /// Return the resources of the available nodes, used or not.
    pub fn capacity(&self) -> Amounts {
        let mut sum = Amounts::default();
        for entry in self.indexes().map(|index| &self.entries[index as usize]) {
            if entry.availability == Availability::Available {
                entry.room.add_capacity(&mut sum);
            }
        }
        sum
    }

    /// Return the amounts that a task would get on each node that could run it, available or not.
    pub(crate) fn sizes<'a>(&self, demand: &'a Demand) -> Vec<(NodeId, Cow<'a, Demand>)> {
        let classes = self.classes.iter().filter(|class| class.key.lacks(demand).is_none());
        classes
            .flat_map(|class| &class.members)
            .map(|(id, index)| (*id, &self.entries[*index as usize].room))
            .filter(|(id, room)| demand.allows(*id) && room.places_if_empty(demand) > 0)
            .map(|(id, room)| (id, room.sized(demand)))
            .collect()
    }

    /// Whether all resources of a grant are free on its node.
    pub(crate) fn is_free(&self, demand: &Demand, grant: &Allocation) -> bool {
        self.index(grant.node)
            .is_some_and(|index| self.entries[index as usize].room.is_free(demand, grant))
    }

    /// Whether the fleet's nodes are too few, too small or of the wrong kind to run `wanted`
    /// replicas at once. False if no node runs replicas at all.
    pub fn is_too_small_for(&self, demand: &Demand, wanted: u32) -> bool {
        !self.could_ever_hold(demand, wanted) && self.could_ever_hold(&Demand::default(), 1)
    }

    /// Whether the nodes could run this many replicas at once if all of them were ready and empty.
    pub fn could_ever_hold(&self, demand: &Demand, wanted: u32) -> bool {
        self.could_hold(demand, wanted, |entry| entry.room.places_if_empty(demand))
    }

    /// Whether the usable nodes could run this many replicas at once when their tasks have ended.
    ///
    /// # Arguments
    /// * `service_demand` - returns the demand of each replica of a service; `None` for a job.
    pub(crate) fn could_hold_after_tasks<'a>(
        &self,
        demand: &Demand,
        wanted: u32,
        is_usable: impl Fn(NodeId) -> bool,
        service_demand: impl Fn(ServiceId) -> Option<&'a Demand>,
    ) -> bool {
        self.could_hold(demand, wanted, |entry| {
            if !is_usable(entry.id) {
                return 0;
            }
            let mut room = entry.room.clone();
            room.clear();
            let mut take =
                |demand: &Demand| room.lacks(demand).is_none().then(|| room.take(entry.id, demand));
            for held in entry.services.iter().filter_map(|service| service_demand(*service)) {
                take(held);
            }
            (0..wanted).map_while(|_| take(demand)).count() as u64
        })
    }

    /// Whether the nodes that suit `demand` have room for `wanted` replicas, within the demand's
    /// limits per node and per zone.
    fn could_hold(
        &self,
        demand: &Demand,
        wanted: u32,
        places_on: impl Fn(&NodeEntry) -> u64,
    ) -> bool {
        let limit = |max: u32| if max == 0 { u64::MAX } else { max.into() };
        let mut places = 0_u64;
        let mut in_zone = BTreeMap::<&str, u64>::new();
        for class in self.classes.iter().filter(|class| class.key.lacks(demand).is_none()) {
            let in_zone = in_zone.entry(class.key.zone(&demand.over)).or_default();
            let entries = class
                .members
                .iter()
                .map(|(_, index)| &self.entries[*index as usize])
                .filter(|entry| demand.allows(entry.id));
            for entry in entries.filter(|entry| entry.availability != Availability::RunsNothing) {
                let here = places_on(entry).min(wanted.into());
                let here = here.min(limit(demand.max_per_node));
                let here = here.min(limit(demand.max_per_zone) - *in_zone);
                *in_zone += here;
                places += here;
                if places >= wanted.into() {
                    return true;
                }
            }
        }
        wanted == 0
    }
}
