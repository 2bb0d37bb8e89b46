//! A page of a list.

use serde::Serialize;

/// Marks a response from a server that is not the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Stale {
    Stale,
}

/// A page of a list.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct Page<T> {
    pub items: Vec<T>,
    /// Revision at which the page was read.
    pub revision: u64,
    /// Set by a server that is not the leader: the page may be stale.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Stale>,
}
