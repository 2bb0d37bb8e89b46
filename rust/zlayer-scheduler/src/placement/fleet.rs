//! Placement state: the nodes with their free capacity, and where each service has replicas.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::record::NodeId;
use zlayer_core::resources::{Allocation, Demand, ServiceId};

use super::avoid::Avoid;
use super::candidates::Scratch;
use super::class::{Class, ClassKey};
use super::filter::Filters;
use super::load_tree::{Bound, LoadTree};
use super::node::{Availability, Node};
use super::room::NodeResources;

/// Empty classes are dropped once the number of classes exceeds twice the number of nodes by this
/// much.
const CLASSES_SPARE: usize = 64;

/// A node, and the resources on it that are granted to replicas.
#[derive(Debug, Clone)]
pub(super) struct NodeEntry {
    pub(super) id: NodeId,
    pub(super) class: u32,
    pub(super) availability: Availability,
    pub(super) room: NodeResources,
    /// The service of each replica here, in no order.
    pub(super) services: Vec<ServiceId>,
}

impl NodeEntry {
    fn bound(&self) -> Bound {
        match self.availability {
            Availability::Available => self.room.bound(self.id),
            _ => Bound::NONE,
        }
    }
}

/// Capacity that is reserved on one node.
#[derive(Debug, Clone)]
pub(crate) struct Reserved {
    /// The reserved demand. Only its resources and fixed ports are used.
    pub(crate) demand: Demand,
    pub(crate) grant: Allocation,
}

/// All nodes that work can be placed on, and their grants.
#[derive(Debug, Clone, Default)]
pub struct Fleet {
    pub(super) entries: Vec<NodeEntry>,
    by_id: BTreeMap<NodeId, u32>,
    unused: Vec<u32>,
    pub(super) classes: Vec<Class>,
    class_index: BTreeMap<ClassKey, u32>,
    stale_classes: Vec<u32>,
    pub(super) filters: Filters,
    /// Replicas of each service by node, where it has some.
    services: BTreeMap<ServiceId, BTreeMap<u32, u32>>,
    /// Capacity that services keep for their updates.
    pub(super) reserved: BTreeMap<ServiceId, Vec<Reserved>>,
    /// Nodes whose workers are stalled (alive, but making no progress). They get only the work that
    /// suits no other node.
    pub(super) stalled: BTreeSet<NodeId>,
    pub(super) scratch: Scratch,
}

impl Fleet {
    /// Add or update a node. Its grants are kept.
    pub fn set_node(&mut self, node: &Node) {
        let class = self.class_for(node);
        let Some(index) = self.index(node.id) else {
            let entry = NodeEntry {
                id: node.id,
                class,
                availability: node.availability,
                room: NodeResources::new(node),
                services: Vec::new(),
            };
            let index = self.unused.pop().unwrap_or(self.entries.len() as u32);
            if index as usize == self.entries.len() {
                self.entries.push(entry);
            } else {
                self.entries[index as usize] = entry;
            }
            self.by_id.insert(node.id, index);
            self.join(class, node.id, index);
            return;
        };
        let entry = &mut self.entries[index as usize];
        entry.availability = node.availability;
        entry.room.set_capacity(node);
        if entry.class == class {
            self.refresh(index);
        } else {
            let former = std::mem::replace(&mut entry.class, class);
            // Join the new class first: leaving the old one may drop empty classes and renumber the
            // rest.
            self.join(class, node.id, index);
            self.leave(former, node.id);
        }
    }

    /// Set whether new replicas may be placed on a node.
    pub fn set_availability(&mut self, id: NodeId, availability: Availability) {
        if let Some(index) = self.index(id) {
            self.entries[index as usize].availability = availability;
            self.refresh(index);
        }
    }

    /// Change whether a node's worker is stalled.
    pub fn set_stalled(&mut self, id: NodeId, is_stalled: bool) {
        if is_stalled {
            self.stalled.insert(id);
        } else {
            self.stalled.remove(&id);
        }
    }

    /// Whether a node's worker is stalled.
    pub(crate) fn is_stalled(&self, id: NodeId) -> bool {
        self.stalled.contains(&id)
    }

    /// Exclude the stalled nodes from a search, even if no other node suits.
    pub(crate) fn exclude_stalled(&self, avoid: &mut BTreeMap<NodeId, Avoid>) {
        avoid.extend(self.stalled.iter().map(|id| (*id, Avoid { failures: 0, retry_in_ms: 1 })));
    }

    /// Whether a node is stalled, and another node that is not stalled suits this demand.
    pub(crate) fn is_passed_over(&self, node: NodeId, demand: &Demand) -> bool {
        self.stalled.contains(&node) && self.avoids_stalled(demand)
    }

    /// Whether there are stalled nodes, and a node that is not stalled suits the demand. That node
    /// counts even if it is busy, because work can't be taken back from a stalled node.
    pub(super) fn avoids_stalled(&self, demand: &Demand) -> bool {
        !self.stalled.is_empty()
            && self.available_for(demand).any(|entry| {
                !self.stalled.contains(&entry.id) && entry.room.places_if_empty(demand) > 0
            })
    }

    /// Remove a node and its grants.
    pub fn remove_node(&mut self, id: NodeId) {
        let Some(index) = self.by_id.remove(&id) else { return };
        let entry = &mut self.entries[index as usize];
        let class = entry.class;
        for service in std::mem::take(&mut entry.services) {
            if let Some(nodes) = self.services.get_mut(&service) {
                nodes.remove(&index);
                if nodes.is_empty() {
                    self.services.remove(&service);
                }
            }
        }
        self.unused.push(index);
        self.leave(class, id);
    }

    /// Account for an existing grant, such as one from the log. Returns whether the node is known.
    pub fn hold(&mut self, service: ServiceId, demand: &Demand, grant: &Allocation) -> bool {
        let Some(index) = self.index(grant.node) else { return false };
        self.entries[index as usize].room.hold(demand, grant);
        self.add_replica(service, index);
        self.refresh(index);
        true
    }

    /// [`Fleet::hold`] all grants, in a fleet that holds none yet. Going node by node and building
    /// each service's counts in bulk takes about a third of the time.
    ///
    /// # Arguments
    /// * `granted` - returns the grants on a node, each with the position of its service in
    ///   `services`.
    pub fn hold_all<'a, Grants>(
        &mut self,
        services: &[ServiceId],
        granted: impl Fn(NodeId) -> Grants,
    ) where
        Grants: Iterator<Item = (usize, &'a Demand, &'a Allocation)>,
    {
        let mut counts = vec![Vec::<(u32, u32)>::new(); services.len()];
        for index in self.indexes().collect::<Vec<_>>() {
            let entry = &mut self.entries[index as usize];
            for (service, demand, grant) in granted(entry.id) {
                entry.room.hold(demand, grant);
                entry.services.push(services[service]);
                match counts[service].last_mut() {
                    Some((last, count)) if *last == index => *count += 1,
                    _ => counts[service].push((index, 1)),
                }
            }
            self.refresh(index);
        }
        let held = services.iter().zip(counts).filter(|(_, counts)| !counts.is_empty());
        self.services = held.map(|(id, counts)| (*id, counts.into_iter().collect())).collect();
    }

    /// Release a grant, and return whether it was held. `demand` must be the demand that it was
    /// made for.
    pub fn release(&mut self, service: ServiceId, demand: &Demand, grant: &Allocation) -> bool {
        let Some(index) = self.index(grant.node) else { return false };
        if !self.remove_replica(service, index) {
            return false;
        }
        self.entries[index as usize].room.give_back(demand, grant);
        self.refresh(index);
        true
    }

    /// Reserve capacity for a replica on a node if it is free, ignoring all other constraints.
    /// Returns whether it was free.
    pub fn hold_if_free(&mut self, service: ServiceId, demand: &Demand, node: NodeId) -> bool {
        let has_room = |index: &u32| self.entries[*index as usize].room.lacks(demand).is_none();
        let Some(index) = self.index(node).filter(has_room) else { return false };
        self.entries[index as usize].room.take(node, demand);
        self.add_replica(service, index);
        self.refresh(index);
        true
    }

    /// Number of cores of the available nodes that suit a demand, used or not.
    pub fn cores_for(&self, demand: &Demand) -> u32 {
        self.available_for(demand)
            .fold(0, |cores: u32, entry| cores.saturating_add(entry.room.cores()))
    }

    /// The available nodes that suit a demand, whatever their size.
    pub(super) fn available_for(&self, demand: &Demand) -> impl Iterator<Item = &NodeEntry> {
        let classes = self.classes.iter().filter(|class| class.key.lacks(demand).is_none());
        let entries = classes
            .flat_map(|class| &class.members)
            .map(|(_, index)| &self.entries[*index as usize]);
        entries.filter(|entry| {
            entry.availability == Availability::Available && demand.allows(entry.id)
        })
    }

    /// Number of replicas of a service on a node.
    pub fn replicas_on(&self, service: ServiceId, node: NodeId) -> u32 {
        let Some(index) = self.by_id.get(&node) else { return 0 };
        self.services.get(&service).and_then(|nodes| nodes.get(index)).copied().unwrap_or(0)
    }

    /// Return the service of each replica on a node.
    pub fn services_on(&self, node: NodeId) -> &[ServiceId] {
        self.index(node).map_or(&[], |index| &self.entries[index as usize].services)
    }

    /// Return the fleet as it would be if nothing ran, and all nodes that can run replicas were
    /// available.
    #[must_use]
    pub fn emptied(&self) -> Self {
        self.without_work(true)
    }

    /// Return the fleet as it would be if nothing ran. With `opens_nodes`, all nodes that can run replicas are available.
    pub(crate) fn without_work(&self, opens_nodes: bool) -> Self {
        let mut fleet = self.clone();
        fleet.services.clear();
        fleet.reserved.clear();
        fleet.stalled.clear();
        for index in self.indexes() {
            let entry = &mut fleet.entries[index as usize];
            entry.services.clear();
            entry.room.clear();
            if opens_nodes && entry.availability != Availability::RunsNothing {
                entry.availability = Availability::Available;
            }
            fleet.refresh(index);
        }
        fleet
    }

    /// Whether new replicas may be placed on a node.
    pub fn is_available(&self, id: NodeId) -> bool {
        self.availability(id) == Some(Availability::Available)
    }

    /// Return the availability of a node; none if it is not known.
    pub fn availability(&self, id: NodeId) -> Option<Availability> {
        self.index(id).map(|index| self.entries[index as usize].availability)
    }

    /// Whether there are no nodes.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Number of nodes.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn index(&self, id: NodeId) -> Option<u32> {
        self.by_id.get(&id).copied()
    }

    /// Indexes of the nodes in order of their ids.
    pub(super) fn indexes(&self) -> impl Iterator<Item = u32> {
        self.by_id.values().copied()
    }

    /// Replicas of a service by the index of their node.
    pub(super) fn held(&self, service: ServiceId) -> impl Iterator<Item = (u32, u32)> {
        self.services.get(&service).into_iter().flatten().map(|(index, count)| (*index, *count))
    }

    pub(super) fn add_replica(&mut self, service: ServiceId, index: u32) {
        *self.services.entry(service).or_default().entry(index).or_default() += 1;
        self.entries[index as usize].services.push(service);
    }

    fn remove_replica(&mut self, service: ServiceId, index: u32) -> bool {
        let Some(nodes) = self.services.get_mut(&service) else { return false };
        let Some(count) = nodes.get_mut(&index) else { return false };
        *count -= 1;
        if *count == 0 {
            nodes.remove(&index);
        }
        if nodes.is_empty() {
            self.services.remove(&service);
        }
        let held = &mut self.entries[index as usize].services;
        if let Some(position) = held.iter().position(|held| *held == service) {
            held.swap_remove(position);
        }
        true
    }

    /// Update a node's entry in the tree of its class.
    pub(super) fn refresh(&mut self, index: u32) {
        let entry = &self.entries[index as usize];
        let class = &mut self.classes[entry.class as usize];
        if class.is_stale {
            return;
        }
        if let Some(position) = class.position(entry.id) {
            class.tree.set(position, entry.bound());
        }
    }

    /// Build the trees of all classes whose members changed.
    pub(super) fn build_trees(&mut self) {
        for index in std::mem::take(&mut self.stale_classes) {
            let class = &mut self.classes[index as usize];
            if std::mem::take(&mut class.is_stale) {
                let entries = &self.entries;
                let bounds =
                    class.members.iter().map(|(_, index)| entries[*index as usize].bound());
                class.tree = LoadTree::new(bounds);
            }
        }
    }

    fn class_for(&mut self, node: &Node) -> u32 {
        let key = ClassKey::new(node);
        if let Some(class) = self.class_index.get(&key) {
            return *class;
        }
        let class = self.classes.len() as u32;
        self.classes.push(Class::new(key.clone()));
        self.class_index.insert(key, class);
        class
    }

    fn join(&mut self, class: u32, id: NodeId, index: u32) {
        self.classes[class as usize].add(id, index);
        self.stale_classes.push(class);
    }

    fn leave(&mut self, class: u32, id: NodeId) {
        self.classes[class as usize].remove(id);
        self.stale_classes.push(class);
        if self.classes.len() > CLASSES_SPARE + 2 * self.by_id.len() {
            self.drop_empty_classes();
        }
    }

    /// Drop the classes without members, which changes of labels leave behind.
    fn drop_empty_classes(&mut self) {
        self.class_index.clear();
        self.filters = Filters::default();
        self.classes.retain(|class| !class.members.is_empty());
        for (class, index) in self.classes.iter_mut().zip(0..) {
            class.is_stale = true;
            self.class_index.insert(class.key.clone(), index);
            for (_, member) in &class.members {
                self.entries[*member as usize].class = index;
            }
        }
        self.stale_classes = (0..self.classes.len() as u32).collect();
    }
}
