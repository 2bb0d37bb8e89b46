//! What the log knows of the workers' disks beyond its volumes: found data, and the disks that a restore has left unknown.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::volume_identity::DiskVolume;
use crate::level_range::FeatureLevel;
use crate::record::NodeId;

/// Level from which the log records [`DiskRecords`].
pub const DISK_RECORDS_LEVEL: FeatureLevel = 7;

/// Maximum number of found copies that are recorded, the same as the limit on volumes. Each
/// further node may still record one copy.
const FOUND_MAX: usize = 10_000;

/// Maximum number of found copies recorded per node. This keeps a log entry small.
const FOUND_ON_NODE_MAX: usize = 500;

/// The copies on a node's disk that belong to no recorded volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DiskNote {
    /// Id of the node.
    pub node_id: NodeId,
    /// The copies; they replace those that were recorded.
    pub found: Vec<DiskVolume>,
    /// Its worker has reported to the leader, so the disk is known again after a restore.
    pub is_reported: bool,
}

/// Found data by node, and the nodes that may have some.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DiskRecords {
    /// The copies that no volume's record named when they were noted.
    pub found: BTreeMap<NodeId, Vec<DiskVolume>>,
    /// The nodes of a restored backup that have not reported since.
    pub unreported: BTreeSet<NodeId>,
}

impl DiskRecords {
    /// Whether nothing is recorded.
    pub fn is_empty(&self) -> bool {
        self.found.is_empty() && self.unreported.is_empty()
    }

    /// Return the copies that are recorded for a node.
    pub fn on(&self, node: NodeId) -> &[DiskVolume] {
        self.found.get(&node).map_or(&[], Vec::as_slice)
    }

    /// Whether a note would change anything.
    pub fn lacks(&self, note: &DiskNote) -> bool {
        note.is_reported && self.unreported.contains(&note.node_id)
            || self.on(note.node_id) != self.within_limits(note)
    }

    /// Record a note, as far as there is room.
    pub(crate) fn take(&mut self, note: &DiskNote) {
        match self.within_limits(note) {
            [] => self.found.remove(&note.node_id),
            copies => self.found.insert(note.node_id, copies.to_vec()),
        };
        if note.is_reported {
            self.unreported.remove(&note.node_id);
        }
    }

    /// Return the copies of a note that fit within the limits. The first always fits, so that the
    /// node is known to hold data.
    pub fn within_limits<'a>(&self, note: &'a DiskNote) -> &'a [DiskVolume] {
        let recorded = self.on(note.node_id).len();
        if note.found.len() <= recorded.max(1) {
            return &note.found;
        }
        let free = FOUND_MAX.saturating_sub(self.found.values().map(Vec::len).sum());
        &note.found[..note.found.len().min((recorded + free).clamp(1, FOUND_ON_NODE_MAX))]
    }
}
