//! Queries for pages of nodes and tokens.

use serde::Deserialize;
use zlayer_core::record::{Labels, NodeId};
use zlayer_core::selector::Selector;

/// Which nodes to list. As JSON.
#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct NodesQuery {
    /// Only nodes with ids above this.
    pub after_id: NodeId,
    /// Maximum number of nodes; 0 means 1,000.
    pub limit: usize,
    /// Only nodes in one of these states: `Ready`, `Suspect`, `Unreachable`, `Draining`, `Left`.
    /// Empty for all.
    #[cfg_attr(feature = "schema", schemars(with = "Vec<crate::answers::nodes::NodeState>"))]
    pub states: Vec<String>,
    /// Only nodes with all of these labels.
    pub labels: Labels,
    /// Only nodes that match this selector.
    pub selector: Selector,
    /// Omit the fields that need a scan of all replicas of a node: its pinned services, and its
    /// devices and volumes in use.
    pub brief: bool,
}

/// Which tokens to list. As JSON.
#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct TokensQuery {
    /// Only tokens whose ids sort after this.
    pub after: String,
    /// Only tokens whose ids start with this.
    pub prefix: String,
    /// Maximum number of tokens; 0 means 1,000.
    pub limit: usize,
}
