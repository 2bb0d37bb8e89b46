//! Records of volume data that workers find on their disks. The leader records the data, and the
//! record stays until the worker no longer has the data or its node is removed.

use std::sync::Arc;

use crate::command::Outcome;
use crate::record::NodeId;
use crate::service::{DiskNote, DiskRecords, DiskVolume};
use crate::state::control_state::{Applied, State};
use crate::state::rules;

impl State {
    /// Return the records of the workers' disks.
    pub fn disk_records(&self) -> &Arc<DiskRecords> {
        &self.disks
    }

    /// Return the data that blocks a node's removal: copies on its disk that belong to no volume. A
    /// copy that is left over from a move counts only if the volume's current node is gone.
    pub(super) fn data_blocking_removal(&self, node: NodeId) -> impl Iterator<Item = &DiskVolume> {
        self.disks.on(node).iter().filter(move |copy| {
            let volumes = self.volumes.of_slot(&copy.service, copy.slot);
            let is_spare = copy.is_leftover()
                && volumes.is_some_and(|volumes| {
                    volumes.names.contains_key(&copy.name) && self.node(volumes.node).is_some()
                });
            !is_spare && !self.volumes.names(node, copy)
        })
    }

    /// Return the nodes of a restored backup that have not reported their disks since.
    pub fn unreported_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.disks.unreported.iter().copied()
    }

    /// Whether a node has volumes or found data, or has not reported its disk since a restore.
    pub fn may_have_data(&self, node: NodeId) -> bool {
        self.disks.unreported.contains(&node)
            || self.data_blocking_removal(node).next().is_some()
            || self.volumes.slots().any(|(.., volumes)| volumes.node == node)
    }

    pub(in crate::state) fn note_disks(&mut self, disks: &[DiskNote]) -> Applied {
        if !disks.iter().flat_map(|note| &note.found).all(DiskVolume::is_valid) {
            return Err(rules::invalid("found", "names of volumes, each with an id above 0"));
        }
        for note in disks {
            if self.nodes.contains_key(&note.node_id) && self.disks.lacks(note) {
                self.digest.fold(note);
                Arc::make_mut(&mut self.disks).take(note);
            }
        }
        Ok(Outcome::Done)
    }

    /// Forget the disk of a node that is removed.
    pub(super) fn forget_disk(&mut self, node_id: NodeId) {
        let empty = DiskNote { node_id, found: Vec::new(), is_reported: true };
        if self.disks.lacks(&empty) {
            Arc::make_mut(&mut self.disks).take(&empty);
        }
    }

    /// Adjust the disk records after a restore from backup: any node that runs replicas may have
    /// created volumes since.
    pub(in crate::state) fn restore_disks(&mut self) {
        let workers = self.nodes().filter(|node| node.inventory.is_some());
        let unreported = workers.map(|node| node.id).collect();
        let mut found = self.disks.found.clone();
        found.retain(|node, _| self.nodes.contains_key(node));
        self.disks = Arc::new(DiskRecords { found, unreported });
    }
}
