//! Arguments of the commands that declare nodes and change their liveness.

use serde::{Deserialize, Serialize};

use crate::record::{Labels, Liveness, NodeId, Reason};

/// A node that a configuration lists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DeclaredNode {
    /// Id of the node, from 1 to 999.
    pub id: NodeId,
    /// Labels of the node, for placement.
    pub labels: Labels,
}

/// One conditional liveness change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "TransitionItem"))]
#[serde(deny_unknown_fields)]
pub struct Transition {
    /// Id of the node.
    pub node_id: NodeId,
    /// [`crate::record::NodeRecord::epoch`] on which the decision was made.
    pub epoch: u64,
    /// New liveness.
    pub to: Liveness,
    /// Reason of the change.
    pub reason: Reason,
    /// Incarnation of the worker process; 0 keeps the recorded one.
    #[serde(default)]
    pub incarnation: u64,
    /// TTL that the worker was given with this change, milliseconds; 0 keeps the recorded TTL.
    #[serde(default)]
    pub ttl_ms: u64,
    /// Human-readable details.
    #[serde(default)]
    pub detail: String,
    /// Number of this node's earlier changes that were coalesced into this one, because they came
    /// too fast.
    #[serde(default)]
    pub folded: u32,
    /// Whether the node closed or reset the connection.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub closed_by_peer: bool,
}
