//! Search for the nodes of new replicas: best first, over the trees of all classes at once.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::record::NodeId;

use super::allocation::Allocation;
use super::avoid::Avoid;
use super::candidates::{Candidate, NO_ZONE, Rank, Scratch};
use super::class::Class;
use super::demand::{Affinity, Demand};
use super::fleet::{Fleet, ServiceId, Slot};
use super::load_tree::{Bound, LoadTree};
use super::node::Availability;

impl Fleet {
    /// Grant places for up to `wanted` more replicas of a service, as many as there is room for.
    ///
    /// # Arguments
    /// * `avoid` - nodes on which the service failed lately.
    pub fn place(
        &mut self,
        service: ServiceId,
        demand: &Demand,
        wanted: u32,
        avoid: &BTreeMap<NodeId, Avoid>,
    ) -> Vec<Allocation> {
        self.build_trees();
        let held: Vec<(u32, u32)> = self.held(service).collect();
        let filter = self.filters.get(&self.classes, demand);
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.fit(self.slots.len(), self.classes.len(), filter.zones());
        for (class, zone) in &filter.classes {
            scratch.zone_of[*class as usize] = *zone;
        }
        let mut search = Search {
            slots: &mut self.slots,
            classes: &self.classes,
            demand,
            avoid,
            scratch: &mut scratch,
        };
        for (index, count) in &held {
            let class = &search.classes[search.slots[*index as usize].class as usize];
            search.count(*index, *count, filter.zone(class.key.zone(&demand.over)));
        }
        for (class, zone) in &filter.classes {
            search.begin(*class, *zone);
        }
        for (index, _) in &held {
            search.queue_node(*index);
        }
        let (grants, taken) = search.run(wanted);
        let touched = held.iter().map(|(index, _)| index).chain(&taken);
        let touched = touched.map(|index| (*index, self.slots[*index as usize].class));
        scratch.reset(touched, filter.classes.iter().map(|(class, _)| *class));
        self.scratch = scratch;
        let mut changed = taken.clone();
        changed.sort_unstable();
        changed.dedup();
        for index in taken {
            self.count_in(service, index);
        }
        for index in changed {
            self.refresh(index);
        }
        grants
    }
}

struct Search<'a> {
    slots: &'a mut [Slot],
    classes: &'a [Class],
    demand: &'a Demand,
    avoid: &'a BTreeMap<NodeId, Avoid>,
    scratch: &'a mut Scratch,
}

impl Search<'_> {
    /// Count replicas that a node has already.
    fn count(&mut self, index: u32, count: u32, zone: Option<usize>) {
        self.scratch.counts[index as usize] = count;
        self.scratch.occupied[self.slots[index as usize].class as usize] += 1;
        if let Some(zone) = zone {
            self.scratch.in_zone[zone] += count;
        }
    }

    /// Queue all members of a class, but for those with replicas of the service.
    fn begin(&mut self, class: u32, zone: u32) {
        let members = self.classes[class as usize].members.len();
        if members > self.scratch.occupied[class as usize] as usize {
            self.queue_below(class, zone, LoadTree::ROOT);
        }
    }

    /// Take the best candidates until enough replicas have a place; return the grants and the indexes of their nodes.
    fn run(mut self, wanted: u32) -> (Vec<Allocation>, Vec<u32>) {
        let (mut grants, mut taken) = (Vec::new(), Vec::new());
        for zone in 0..self.scratch.in_zone.len() as u32 {
            self.queue_zone(zone);
        }
        while grants.len() < wanted as usize {
            let Some(Reverse((_, zone))) = self.scratch.zones.pop() else { break };
            let Some(Reverse((rank, candidate))) = self.scratch.queues[zone as usize].pop() else {
                continue;
            };
            let found = match candidate {
                Candidate::Node(index) => Some(index),
                Candidate::Below { class, place } => {
                    self.descend(class, zone, place as usize, rank)
                }
            };
            if let Some(index) = found {
                let slot = &mut self.slots[index as usize];
                grants.push(slot.room.take(slot.id, self.demand));
                taken.push(index);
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
        (grants, taken)
    }

    /// Go down to the member that the rank of a place is taken from, and leave all others below for later. Returns the
    /// member if it can take a replica at that rank: then it is the best of all candidates.
    fn descend(&mut self, class: u32, zone: u32, mut place: usize, rank: Rank) -> Option<u32> {
        let Class { tree, members, .. } = &self.classes[class as usize];
        let member = loop {
            if let Some(member) = tree.member(place) {
                break member;
            }
            let (left, right) = (2 * place, 2 * place + 1);
            let is_left = self.rank(0, 0, tree.bound(left)) == rank;
            place = if is_left { left } else { right };
            self.scratch.siblings.push((class, if is_left { right } else { left } as u32));
            if !tree.bound(place).may_fit(self.demand) {
                return None;
            }
        };
        let (_, index) = members[member];
        if self.scratch.counts[index as usize] != 0 {
            return None;
        }
        // Queued at its own rank, it comes at once unless it failed lately.
        let (first, candidate) = self.ranked(index)?;
        if first == rank {
            return Some(index);
        }
        self.scratch.queues[zone as usize].push(Reverse((first, candidate)));
        None
    }

    /// Queue what was left for later.
    fn queue_siblings(&mut self, zone: u32) {
        while let Some((class, place)) = self.scratch.siblings.pop() {
            self.queue_below(class, zone, place as usize);
        }
    }

    /// Queue members of a class, unless none of them can have room.
    fn queue_below(&mut self, class: u32, zone: u32, place: usize) {
        let bound = self.classes[class as usize].tree.bound(place);
        if bound.may_fit(self.demand) {
            let rank = self.rank(0, 0, bound);
            let candidate = Candidate::Below { class, place: place as u32 };
            self.scratch.queues[zone as usize].push(Reverse((rank, candidate)));
        }
    }

    /// Queue a node, unless it can't take a replica.
    fn queue_node(&mut self, index: u32) {
        if let Some(entry) = self.ranked(index) {
            let zone = self.scratch.zone_of[self.slots[index as usize].class as usize];
            self.scratch.queues[zone as usize].push(Reverse(entry));
        }
    }

    /// A node with its rank, unless it can't take a replica.
    fn ranked(&self, index: u32) -> Option<(Rank, Candidate)> {
        let slot = &self.slots[index as usize];
        let zone = self.scratch.zone_of[slot.class as usize];
        let count = self.scratch.counts[index as usize];
        let max = self.demand.max_per_node;
        if zone == NO_ZONE
            || slot.availability != Availability::Available
            || (max != 0 && count >= max)
            || slot.room.lacks(self.demand).is_some()
        {
            return None;
        }
        let penalty = match self.avoid.get(&slot.id) {
            Some(avoid) if avoid.retry_in_ms > 0 => return None,
            Some(_) => 1,
            None => 0,
        };
        let on_node = if self.packs() { 0 } else { count };
        let rank = self.rank(penalty, on_node, &slot.room.bound(slot.id));
        Some((rank, Candidate::Node(index)))
    }

    /// Queue a zone by its best candidate, unless it is full.
    fn queue_zone(&mut self, zone: u32) {
        let count = self.scratch.in_zone[zone as usize];
        let max = self.demand.max_per_zone;
        if max != 0 && count >= max {
            return;
        }
        if let Some(Reverse((rank, _))) = self.scratch.queues[zone as usize].peek() {
            let in_zone = if self.packs() { 0 } else { count };
            self.scratch.zones.push(Reverse((Rank { in_zone, ..*rank }, zone)));
        }
    }

    fn packs(&self) -> bool {
        self.demand.affinity == Affinity::Pack
    }

    /// Rank of the first one within bounds.
    fn rank(&self, penalty: u32, on_node: u32, bound: &Bound) -> Rank {
        let (load, id) = if self.packs() { (!bound.most.0, bound.most.1) } else { bound.least };
        Rank { penalty, in_zone: 0, on_node, load, id }
    }
}
