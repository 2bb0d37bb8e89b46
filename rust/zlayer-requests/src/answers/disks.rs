//! What the leader knows of the volumes on the workers' disks.

use serde::Serialize;
use zlayer_core::record::NodeId;
use zlayer_core::service::DiskVolume;
use zlayer_core::state::VolumeUse;

/// The volumes on the workers' disks, compared with their records.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DisksView<'a> {
    /// Always true. A server of 0.6.0 reads this field in the answer of a newer leader.
    pub identifies: bool,
    /// The bit in a copy's id which says that its data is not named after a node.
    pub slot_named_bit: u64,
    /// Copies on disks that have no record.
    pub found: Vec<FoundCopy<'a>>,
    /// Volumes whose workers do not have their data, as qualified `SERVICE.SLOT.NAME`; a shared
    /// one's service is `_NAME`.
    pub missing: Vec<String>,
    /// The records of the requested service.
    pub records: Vec<VolumeRecord<'a>>,
    /// Whether the requested service is of the kind `per_node`.
    pub is_per_node: bool,
    /// The node that the slot could move to; null if there is none, or the service was removed.
    pub target: Option<NodeId>,
    /// Why there is no target, or why the announced declarations can't be applied together;
    /// otherwise empty.
    pub obstacle: String,
    /// The other slots that have to move with the slot, because of shared volumes.
    pub tied: Vec<TiedSlot>,
}

/// A slot with volumes, or a shared volume.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TiedSlot {
    pub service: String,
    pub slot: u32,
    /// Name of one of its volumes.
    pub name: String,
}

/// A copy on a disk that has no record.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FoundCopy<'a> {
    pub node_id: NodeId,
    pub node_name: &'a str,
    pub copy: &'a DiskVolume,
}

/// A named volume, with the facts that an operation on it needs.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct VolumeRecord<'a> {
    pub slot: u32,
    pub name: &'a str,
    pub node_id: NodeId,
    /// Id of its copy; 0 if it has none yet.
    pub id: u64,
    /// Number of failed moves. A copy's "superseded" mark is void if the mark's number is lower.
    pub failed_moves: u32,
    /// Whether an operation is keeping its slot stopped.
    pub is_held: bool,
    pub state: VolumeUse,
    /// Whether its worker has reported its data; null if that is not known.
    pub has_data: Option<bool>,
}
