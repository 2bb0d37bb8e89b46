//! A worker's report on its node's private networks.

use serde::{Deserialize, Serialize};

use crate::level_range::FeatureLevel;
use crate::record::NodeId;

/// Feature level from which workers send a [`NetworkReport`], and the leader reads it.
pub const NETWORK_REPORTS_LEVEL: FeatureLevel = 8;

/// Maximum number of nodes in each list of a report. The range of private addresses has room for
/// about as many nodes.
pub const REPORTED_PEERS_MAX: usize = 8_192;

/// The network map that a node has loaded, and the tunnels of that map that do not work.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NetworkReport {
    /// The highest fence in the map. Fences rise, so the map has all older replicas too.
    pub newest_fence: u64,
    /// Peers that have not answered a ping lately, or since they got a new replica.
    pub unconfirmed: Vec<NodeId>,
    /// Peers that have not answered for so long that their tunnels count as dead.
    pub silent: Vec<NodeId>,
}

impl NetworkReport {
    /// Return the peers whose tunnels are not known to work.
    pub fn unreached(&self) -> impl Iterator<Item = NodeId> {
        self.unconfirmed.iter().chain(&self.silent).copied()
    }
}
