//! Finds the nodes for new replicas with a best-first search over the trees of all classes.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use zlayer_core::record::NodeId;
use zlayer_core::resources::{Affinity, Allocation, Demand, ServiceId};

use super::avoid::Avoid;
use super::candidates::{Candidate, NO_ZONE, Rank, Scratch};
use super::class::Class;
use super::fleet::{Fleet, NodeEntry};
use super::load_tree::{Bound, LoadTree};
use super::node::Availability;

/// A place that a search has granted.
pub(super) struct Placement {
    pub(super) grant: Allocation,
    /// Sort key for the spread, lower is better: recent failures, replicas in the zone, replicas on
    /// the node.
    pub(super) spread: (u32, u32, u32),
    pub(super) index: u32,
    /// The node's next port before this grant, for undoing it.
    pub(super) next_port: u16,
}

impl Fleet {
    /// Grant places for up to `wanted` more replicas of a service, as many as there is room for.
    ///
    /// # Arguments
    /// * `avoid` - nodes on which the service failed recently.
    pub fn place(
        &mut self,
        service: ServiceId,
        demand: &Demand,
        wanted: u32,
        avoid: &BTreeMap<NodeId, Avoid>,
    ) -> Vec<Allocation> {
        let placements = self.search(service, demand, wanted, avoid, &[], &[]);
        placements.into_iter().map(|placement| placement.grant).collect()
    }

    /// Grant places, the best first.
    ///
    /// # Arguments
    /// * `going` - the node of each replica that is held, but does not count for the spread.
    /// * `homes` - for each new replica, a node that comes before others which are as good for the
    ///   spread.
    pub(super) fn search(
        &mut self,
        service: ServiceId,
        demand: &Demand,
        wanted: u32,
        avoid: &BTreeMap<NodeId, Avoid>,
        going: &[NodeId],
        homes: &[NodeId],
    ) -> Vec<Placement> {
        self.build_trees();
        let mut avoid = Cow::Borrowed(avoid);
        if demand.node.is_some() || demand.lists_nodes() {
            let others = self.entries.iter().map(|entry| entry.id).filter(|id| !demand.allows(*id));
            avoid.to_mut().extend(others.map(|id| (id, Avoid::FOR_THE_RUN)));
        }
        if self.avoids_stalled(demand) {
            avoid.to_mut().extend(self.stalled.iter().map(|id| (*id, Avoid::FOR_THE_RUN)));
        }
        let avoid = &*avoid;
        let going: Vec<u32> = going.iter().filter_map(|node| self.index(*node)).collect();
        let homes: Vec<u32> = homes.iter().filter_map(|node| self.index(*node)).collect();
        let held: Vec<(u32, u32)> = self.held(service).collect();
        let filter = self.filters.get(&self.classes, demand);
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.fit(self.entries.len(), self.classes.len(), filter.zones());
        for (class, zone) in &filter.classes {
            scratch.zone_of[*class as usize] = *zone;
        }
        let mut search = Search {
            entries: &mut self.entries,
            classes: &self.classes,
            demand,
            avoid,
            scratch: &mut scratch,
        };
        for (index, count) in &held {
            let class = &search.classes[search.entries[*index as usize].class as usize];
            search.count(*index, *count, filter.zone(class.key.zone(&demand.over)));
        }
        for index in going {
            let class = &search.classes[search.entries[index as usize].class as usize];
            search.discount(index, filter.zone(class.key.zone(&demand.over)));
        }
        for index in &homes {
            search.prefer(*index);
        }
        for (class, zone) in &filter.classes {
            search.begin(*class, *zone);
        }
        for (index, _) in &held {
            search.queue_node(*index);
        }
        let placements = search.run(wanted);
        let mut changed: Vec<u32> = placements.iter().map(|placement| placement.index).collect();
        let touched = held.iter().map(|(index, _)| index).chain(&changed).chain(&homes);
        let touched = touched.map(|index| (*index, self.entries[*index as usize].class));
        scratch.reset(touched, filter.classes.iter().map(|(class, _)| *class));
        self.scratch = scratch;
        for index in &changed {
            self.add_replica(service, *index);
        }
        changed.sort_unstable();
        changed.dedup();
        for index in changed {
            self.refresh(index);
        }
        placements
    }
}

struct Search<'a> {
    entries: &'a mut [NodeEntry],
    classes: &'a [Class],
    demand: &'a Demand,
    avoid: &'a BTreeMap<NodeId, Avoid>,
    scratch: &'a mut Scratch,
}

impl Search<'_> {
    /// Record the number of replicas that a node already has.
    fn count(&mut self, index: u32, count: u32, zone: Option<usize>) {
        self.scratch.counts[index as usize] = count;
        self.scratch.occupied[self.entries[index as usize].class as usize] += 1;
        if let Some(zone) = zone {
            self.scratch.in_zone[zone] += count;
        }
    }

    /// Ignore one outgoing (stopping or replaced) replica on this node when spreading new replicas.
    fn discount(&mut self, index: u32, zone: Option<usize>) {
        let going = &mut self.scratch.going[index as usize];
        if *going < self.scratch.counts[index as usize] {
            *going += 1;
            if let Some(zone) = zone {
                self.scratch.going_in_zone[zone] += 1;
            }
        }
    }

    /// Record that one more replica prefers this node. A node without replicas is queued here,
    /// rather than found through its tree.
    fn prefer(&mut self, index: u32) {
        let at = index as usize;
        self.scratch.homes[at] += 1;
        if self.scratch.homes[at] == 1 && self.scratch.counts[at] == 0 {
            self.queue_node(index);
        }
    }

    /// Queue all members of a class, except those with replicas of the service.
    fn begin(&mut self, class: u32, zone: u32) {
        let members = self.classes[class as usize].members.len();
        if members > self.scratch.occupied[class as usize] as usize {
            self.queue_subtree(class, zone, LoadTree::ROOT);
        }
    }

    /// Take the best candidates until enough replicas have a place.
    fn run(mut self, wanted: u32) -> Vec<Placement> {
        let mut grants = Vec::new();
        for zone in 0..self.scratch.in_zone.len() as u32 {
            self.queue_zone(zone);
        }
        while grants.len() < wanted as usize {
            let Some(Reverse((Rank { in_zone, .. }, zone))) = self.scratch.zones.pop() else {
                break;
            };
            let Some(Reverse((rank, candidate))) = self.scratch.queues[zone as usize].pop() else {
                continue;
            };
            let chosen = match candidate {
                Candidate::Node(index) => Some(index),
                Candidate::Below { class, place } => {
                    self.descend(class, zone, place as usize, rank)
                }
            };
            if let Some(index) = chosen {
                let entry = &mut self.entries[index as usize];
                let next_port = entry.room.next_port();
                let grant = entry.room.take(entry.id, self.demand);
                let spread = (rank.penalty, in_zone, rank.on_node);
                grants.push(Placement { grant, spread, index, next_port });
                let homes = &mut self.scratch.homes[index as usize];
                *homes = homes.saturating_sub(1);
                self.scratch.counts[index as usize] += 1;
                self.scratch.in_zone[zone as usize] += 1;
                self.queue_node(index);
            }
            if grants.len() < wanted as usize {
                self.queue_siblings(zone);
                self.queue_zone(zone);
            }
        }
        self.scratch.siblings.clear();
        grants
    }

    /// Descend to the member that gives a subtree its rank, and save the skipped siblings for
    /// later. Returns the member if it can take a replica at that rank, which makes it the best of
    /// all candidates.
    fn descend(&mut self, class: u32, zone: u32, mut place: usize, rank: Rank) -> Option<u32> {
        let Class { tree, members, .. } = &self.classes[class as usize];
        let member = loop {
            if let Some(member) = tree.member(place) {
                break member;
            }
            let left = 2 * place;
            let right = 2 * place + 1;
            let is_left = self.rank(class, false, 0, tree.bound(left)) == rank;
            place = if is_left { left } else { right };
            self.scratch.siblings.push((class, if is_left { right } else { left } as u32));
            if !tree.bound(place).may_fit(self.demand) {
                return None;
            }
        };
        let (_, index) = members[member];
        if self.scratch.counts[index as usize] != 0 || self.scratch.homes[index as usize] != 0 {
            return None;
        }
        // The member's own rank equals the subtree's, unless the service failed on that node
        // recently. In that case the node is queued again with its own rank.
        let (first, candidate) = self.ranked(index)?;
        if first == rank {
            return Some(index);
        }
        self.scratch.queues[zone as usize].push(Reverse((first, candidate)));
        None
    }

    /// Queue the subtrees that the last descent skipped.
    fn queue_siblings(&mut self, zone: u32) {
        while let Some((class, place)) = self.scratch.siblings.pop() {
            self.queue_subtree(class, zone, place as usize);
        }
    }

    /// Queue members of a class, unless none of them can have room.
    fn queue_subtree(&mut self, class: u32, zone: u32, place: usize) {
        let bound = self.classes[class as usize].tree.bound(place);
        if bound.may_fit(self.demand) {
            let rank = self.rank(class, false, 0, bound);
            let candidate = Candidate::Below { class, place: place as u32 };
            self.scratch.queues[zone as usize].push(Reverse((rank, candidate)));
        }
    }

    /// Queue a node, unless it can't take a replica.
    fn queue_node(&mut self, index: u32) {
        if let Some(entry) = self.ranked(index) {
            let zone = self.scratch.zone_of[self.entries[index as usize].class as usize];
            self.scratch.queues[zone as usize].push(Reverse(entry));
        }
    }

    /// A node with its rank, unless it can't take a replica.
    fn ranked(&self, index: u32) -> Option<(Rank, Candidate)> {
        let entry = &self.entries[index as usize];
        let zone = self.scratch.zone_of[entry.class as usize];
        let count = self.scratch.counts[index as usize];
        let max = self.demand.max_per_node;
        if zone == NO_ZONE
            || entry.availability != Availability::Available
            || (max != 0 && count >= max)
            || entry.room.lacks(self.demand).is_some()
        {
            return None;
        }
        let has_failed = match self.avoid.get(&entry.id) {
            Some(avoid) if avoid.retry_in_ms > 0 => return None,
            avoid => avoid.is_some(),
        };
        let on_node = if self.packs() { 0 } else { count - self.scratch.going[index as usize] };
        let rank = self.rank(entry.class, has_failed, on_node, &entry.room.bound(entry.id));
        let is_elsewhere = self.scratch.homes[index as usize] == 0;
        Some((Rank { is_elsewhere, ..rank }, Candidate::Node(index)))
    }

    /// Queue a zone by its best candidate, unless it is full.
    fn queue_zone(&mut self, zone: u32) {
        let count = self.scratch.in_zone[zone as usize];
        let max = self.demand.max_per_zone;
        if max != 0 && count >= max {
            return;
        }
        if let Some(Reverse((rank, _))) = self.scratch.queues[zone as usize].peek() {
            let staying = count - self.scratch.going_in_zone[zone as usize];
            let in_zone = if self.packs() { 0 } else { staying };
            self.scratch.zones.push(Reverse((Rank { in_zone, ..*rank }, zone)));
        }
    }

    fn packs(&self) -> bool {
        match self.demand.affinity {
            Affinity::Pack => true,
            Affinity::Auto => !self.demand.devices.is_empty(),
            Affinity::Spread | Affinity::Pin => false,
        }
    }

    /// Return the rank of the best member within `bound`.
    fn rank(&self, class: u32, has_failed: bool, on_node: u32, bound: &Bound) -> Rank {
        let ((load, id), blocks_devices) = match self.demand.affinity {
            Affinity::Spread | Affinity::Pin => (bound.least, false),
            Affinity::Pack => ((!bound.most.0, bound.most.1), false),
            Affinity::Auto if self.packs() => (bound.tightest, false),
            Affinity::Auto => (bound.least, self.classes[class as usize].key.has_devices),
        };
        let penalty = 2 * u32::from(has_failed) + u32::from(blocks_devices);
        Rank { penalty, in_zone: 0, on_node, is_elsewhere: true, load, id }
    }
}
