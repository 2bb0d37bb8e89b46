//! Volume identities, which tie a named volume's record to its data, and the operations that change
//! them.
//!
//! Each copy of a volume's data has an id, which its worker keeps beside it. A slot starts only on
//! the copy that the log names. A move or an import makes a new copy, and switches to it while a
//! [`Hold`] keeps the slot empty.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::level_range::FeatureLevel;
use crate::record::NodeId;
use crate::time::UnixMs;

/// Level from which volumes have identities, and workers report those on their disks.
pub const VOLUME_IDENTITY_LEVEL: FeatureLevel = 6;

/// Time after which a hold that is not renewed ends, milliseconds. This covers several renewals
/// and an election.
pub const HOLD_MS: u64 = 15_000;

/// Identifies the copy of the data that belongs to a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct VolumeIdentity {
    /// Id of the copy. 0 means that the copy was created by a worker too old to assign ids, so it
    /// is whichever directory has the volume's name on its node.
    pub id: u64,
    /// Whether the copy has been created. Until then its worker may create it, and starts no
    /// program on it.
    pub made: bool,
}

/// Keeps a slot without a replica while its volumes are copied or replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hold {
    /// Random number of the operation that owns the hold.
    pub token: u64,
    /// Number of renewals. The leader times them by its own monotonic clock.
    pub renewals: u32,
    /// When the hold was acquired or last renewed.
    pub renewed_ms: UnixMs,
    /// Whether a move has reached the point at which the old copy of the data may be marked as
    /// superseded.
    pub is_handed_over: bool,
}

impl Hold {
    /// Whether the hold was renewed recently, by the cluster's time. Data safety does not depend on
    /// this, because an operation whose hold was taken over can't switch.
    pub fn is_fresh(&self, now: UnixMs) -> bool {
        now.0.abs_diff(self.renewed_ms.0) < HOLD_MS
    }
}

/// A step of an operation on the volumes of one slot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum VolumeChange {
    /// Stop the slot's replica, and start none.
    Hold,
    /// Keep the hold. Refused once it has ended, since a replica may have changed the data.
    Renew,
    /// Renew the hold, and record that the source of a move is about to be marked as superseded.
    HandOver,
    /// End the hold, and keep using the existing data.
    Release,
    /// End the hold, and switch to other copies.
    Switch {
        /// The node that has the copies.
        node_id: NodeId,
        /// Ids of the copies, by volume name.
        ids: BTreeMap<String, u64>,
    },
}

/// An identity that the leader gives to a volume, or has learned from its worker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VolumeNote {
    /// Slot of the volume.
    pub slot: u32,
    /// Name of the volume in the declaration.
    pub name: String,
    /// The node that has the volume's data.
    pub node: NodeId,
    /// Which copy of the data belongs to the volume.
    pub identity: VolumeIdentity,
    /// Whether this is the shared volume of this name, rather than one of the slot's own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared: bool,
    /// Whether a worker has made the volume for an image's `VOLUME`. No version declares such a
    /// volume, so this note creates its record. Requires feature level 10.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_image: bool,
}

/// New copies of one slot's volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct SlotCopies {
    /// Qualified name of the volumes' service, or the key of a shared volume.
    pub service: String,
    /// The slot that has the volumes.
    pub slot: u32,
    /// Random number of the operation that holds the slot.
    pub token: u64,
    /// Ids of the copies, by volume name.
    pub ids: BTreeMap<String, u64>,
}

/// A copy of a volume on a worker's disk.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DiskVolume {
    /// Qualified name of the volume's service.
    pub service: String,
    /// The slot for which the copy was made.
    pub slot: u32,
    /// Name of the volume in the declaration.
    pub name: String,
    /// Id of the copy.
    pub id: u64,
    /// Set if a move has marked this copy as superseded: the slot's `failed_moves` at that time.
    /// The mark is void once that count is higher.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub superseded_at: Option<u32>,
    /// The copy was received by a move or an import, and has not been put to use.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_staged: bool,
}
