//! What the leader knows of the volumes on the workers' disks.

use serde::Serialize;
use zlayer_core::record::NodeId;
use zlayer_core::service::DiskVolume;
use zlayer_core::state::VolumeUse;

/// The volumes on the workers' disks, compared with their records.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct DisksView<'a> {
    /// Whether the feature level is high enough for volumes to have identities.
    pub(crate) identifies: bool,
    /// The bit in a copy's id which says that its data is not named after a node; 0 below feature
    /// level 9.
    pub(crate) slot_named_bit: u64,
    /// Copies on disks that have no record.
    pub(crate) found: Vec<FoundCopy<'a>>,
    /// Volumes whose workers do not have their data, as qualified `SERVICE.SLOT.NAME`; a shared
    /// one's service is `_NAME`.
    pub(crate) missing: Vec<String>,
    /// The records of the requested service.
    pub(crate) records: Vec<VolumeRecord<'a>>,
    /// Whether the requested service is of the kind `per_node`.
    pub(crate) is_per_node: bool,
    /// The node that the slot could move to; null if there is none, or the service was removed.
    pub(crate) target: Option<NodeId>,
    /// Why there is no target, or why the announced declarations can't be applied together;
    /// otherwise empty.
    pub(crate) obstacle: String,
    /// The other slots that have to move with the slot, because of shared volumes.
    pub(crate) tied: Vec<TiedSlot>,
}

/// A slot with volumes, or a shared volume.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct TiedSlot {
    pub(crate) service: String,
    pub(crate) slot: u32,
    /// Name of one of its volumes.
    pub(crate) name: String,
}

/// A copy on a disk that has no record.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct FoundCopy<'a> {
    pub(crate) node_id: NodeId,
    pub(crate) node_name: &'a str,
    pub(crate) copy: &'a DiskVolume,
}

/// A named volume, with the facts that an operation on it needs.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct VolumeRecord<'a> {
    pub(crate) slot: u32,
    pub(crate) name: &'a str,
    pub(crate) node_id: NodeId,
    /// Id of its copy; 0 if it has none yet.
    pub(crate) id: u64,
    /// Number of failed moves. A copy's "superseded" mark is void if the mark's number is lower.
    pub(crate) failed_moves: u32,
    /// Whether an operation is keeping its slot stopped.
    pub(crate) is_held: bool,
    pub(crate) state: VolumeUse,
    /// Whether its worker has reported its data; null if that is not known.
    pub(crate) has_data: Option<bool>,
}
