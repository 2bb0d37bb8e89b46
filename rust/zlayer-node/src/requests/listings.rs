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
    /// Nodes on the page at most; 0 stands for 1,000.
    pub limit: usize,
    /// Only nodes in one of these states: `Ready`, `Suspect`, `Unreachable`, `Draining`, `Left`. Empty for all.
    #[cfg_attr(feature = "schema", schemars(with = "Vec<crate::answers::nodes::NodeState>"))]
    pub states: Vec<String>,
    /// Only nodes with all of these labels.
    pub labels: Labels,
    /// Only nodes that it selects.
    pub selector: Selector,
    /// Leave out what needs a scan of all replicas of a node: its pinned services, and its devices and volumes in use.
    pub brief: bool,
}

/// Which tokens to list. As JSON.
#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct TokensQuery {
    /// Only tokens with ids above this, in the order of text.
    pub after: String,
    /// Only tokens whose ids begin so.
    pub prefix: String,
    /// Tokens on the page at most; 0 stands for 1,000.
    pub limit: usize,
}
