//! The query for the volumes on the workers' disks, which only the leader knows.

use serde::{Deserialize, Serialize};
use zlayer_core::record::NodeId;
use zlayer_scheduler::scheduling::Announced;

/// Which volumes to list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct VolumesQuery {
    /// Only the volumes of the service with this qualified name. The response then includes their
    /// records.
    pub service: Option<String>,
    /// Find a node that this slot of the service could move to.
    pub move_slot: Option<u32>,
    /// The only node to consider for that move.
    pub move_to: Option<NodeId>,
    /// Declarations of one project that are about to be applied: check that they can share their
    /// volumes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub announced: Vec<Announced>,
}
