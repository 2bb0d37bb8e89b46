//! The volumes that workers have reported on their disks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zlayer_core::record::{NodeId, NodeRecord};
use zlayer_core::service::{DiskRecords, DiskVolume, VOLUME_IDENTITY_LEVEL, Volumes};
use zlayer_core::time::MonoMs;

/// The volume copies on each node: from the worker's latest report, or else from the log. A node's
/// entry is kept until the node is removed.
#[derive(Debug, Clone, Default)]
pub struct Disks {
    by_node: BTreeMap<NodeId, Vec<DiskVolume>>,
    /// The nodes that have a copy of any volume of a service.
    by_service: BTreeMap<String, BTreeSet<NodeId>>,
    /// Nodes whose workers predate volume identities, and so report no volumes.
    older: BTreeSet<NodeId>,
    /// The log's disk records, as last read.
    records: Arc<DiskRecords>,
    /// Keys of the volumes whose copies have changed since their users were last reconciled.
    pub(super) changed: BTreeSet<String>,
    /// Whether the log is known to list all found data (volume copies that belong to no volume
    /// record). A comparison with the workers' reports sets this flag, and any change clears it.
    pub(super) is_recorded: bool,
    /// Earliest time at which the workers' reports are next compared with the log's disk records.
    pub(super) next_round: MonoMs,
}

impl Disks {
    /// Replace a node's copies with those in a worker's report.
    pub(super) fn set(&mut self, node: NodeId, volumes: &[DiskVolume]) {
        if self.by_node.get(&node).map_or(&[][..], Vec::as_slice) == volumes {
            return;
        }
        let before = self.by_node.remove(&node).unwrap_or_default();
        for volume in &before {
            if let Some(nodes) = self.by_service.get_mut(&volume.service)
                && nodes.remove(&node)
                && nodes.is_empty()
            {
                self.by_service.remove(&volume.service);
            }
        }
        for volume in volumes {
            self.by_service.entry(volume.service.clone()).or_default().insert(node);
        }
        if !volumes.is_empty() {
            self.by_node.insert(node, volumes.to_vec());
        }
        self.changed.extend(before.iter().chain(volumes).map(|copy| copy.service.clone()));
        self.is_recorded = false;
    }

    /// Store the log's records, and return the previous ones if they differ.
    pub(super) fn replace_records(
        &mut self,
        records: &Arc<DiskRecords>,
    ) -> Option<Arc<DiskRecords>> {
        if Arc::ptr_eq(&self.records, records) {
            return None;
        }
        self.is_recorded = false;
        Some(std::mem::replace(&mut self.records, Arc::clone(records)))
    }

    /// Return the nodes that have not reported since a restore, according to the log.
    pub(super) fn unreported(&self) -> impl Iterator<Item = NodeId> {
        self.records.unreported.iter().copied()
    }

    /// If the log has a disk record for this node, make sure that the node's reported volumes are
    /// compared with that record again. Called when the node reports or changes state.
    pub(super) fn recheck_node(&mut self, node: NodeId) {
        if self.records.unreported.contains(&node) || self.records.found.contains_key(&node) {
            self.is_recorded = false;
        }
    }

    /// Forget the volume copies that an operator has discarded on an unreachable node: those that
    /// belong to a volume record in `before`, but to none in `now`.
    pub(super) fn forget_discarded(&mut self, node: NodeId, before: &Volumes, now: &Volumes) {
        let stays = |copy: &&DiskVolume| !before.names(node, copy) || now.names(node, copy);
        let kept: Vec<DiskVolume> = self.on(node).iter().filter(stays).cloned().collect();
        self.set(node, &kept);
    }

    /// Forget the nodes that have left the cluster.
    pub(super) fn retain(&mut self, is_member: impl Fn(NodeId) -> bool) {
        let known = self.by_node.keys().chain(&self.older).copied();
        for id in known.filter(|id| !is_member(*id)).collect::<Vec<_>>() {
            self.follow(id, None);
        }
    }

    /// Update a node from the control state; `None` means that it was removed.
    pub(super) fn follow(&mut self, id: NodeId, node: Option<&NodeRecord>) {
        self.recheck_node(id);
        if node.is_some_and(is_older) {
            self.older.insert(id);
        } else {
            self.older.remove(&id);
        }
        if node.is_none() {
            self.set(id, &[]);
        }
    }

    /// Whether a node's worker predates volume identities.
    pub fn is_older(&self, node: NodeId) -> bool {
        self.older.contains(&node)
    }

    /// Return the number of copies on a node.
    pub fn count_on(&self, node: NodeId) -> usize {
        self.by_node.get(&node).map_or(0, Vec::len)
    }

    /// Return all copies, in order of their nodes.
    pub fn all(&self) -> impl Iterator<Item = (NodeId, &DiskVolume)> {
        self.by_node.iter().flat_map(|(node, copies)| copies.iter().map(move |copy| (*node, copy)))
    }

    /// Return the copies on one node.
    pub fn on(&self, node: NodeId) -> &[DiskVolume] {
        self.by_node.get(&node).map_or(&[], Vec::as_slice)
    }

    /// Return the copies of a service's volumes, in order of their nodes.
    pub fn of_service(&self, service: &str) -> Vec<(NodeId, &DiskVolume)> {
        let nodes = self.by_service.get(service).into_iter().flatten();
        let copies = nodes.flat_map(|node| self.on(*node).iter().map(move |copy| (*node, copy)));
        copies.filter(|(_, copy)| copy.service == service).collect()
    }
}

/// Whether a node runs services with a release that predates volume identities.
fn is_older(node: &NodeRecord) -> bool {
    let inventory = node.inventory.as_ref();
    inventory.is_some_and(|inventory| inventory.feature_level < Some(VOLUME_IDENTITY_LEVEL))
}
