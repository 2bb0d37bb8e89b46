//! The control state's record of the workers' disks: data that belongs to no volume, and the disks
//! whose contents are unknown after a restore.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::volume_identity::DiskVolume;
use crate::level_range::FeatureLevel;
use crate::record::NodeId;

/// Level from which the log records [`DiskRecords`].
pub const DISK_RECORDS_LEVEL: FeatureLevel = 7;

/// Maximum number of recorded copies of data that belong to no volume, the same as the limit on
/// volumes. Beyond the limit, each node may still record one copy.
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
    /// The copies, which replace those recorded for the node.
    pub found: Vec<DiskVolume>,
    /// Whether the node's worker has reported to the leader, so that its disk is known again after
    /// a restore.
    pub is_reported: bool,
}

/// Data that belongs to no volume, by node, and the nodes that may have such data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DiskRecords {
    /// The copies that belonged to no volume when they were recorded.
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

    /// Record a note, truncated to the limits.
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
