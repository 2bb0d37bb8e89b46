//! Requests about the queue and about usage, as JSON between the embedding program and the servers.

use serde::{Deserialize, Serialize};
use zlayer_core::time::UnixMs;

/// A part of the queue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct QueueQuery {
    /// Only this project; none for all.
    pub project: Option<String>,
    /// Only the entries of this owner.
    pub owner: Option<String>,
    /// Only the entries that wait for something.
    pub waiting: bool,
    /// Entries to skip.
    pub offset: usize,
    /// Maximum number of entries, up to 1,000; 0 returns only the totals.
    pub limit: usize,
}

/// Usage from some time until now.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct AccountingQuery {
    /// Only this project; none for all.
    pub project: Option<String>,
    /// Start of the period.
    pub since_ms: UnixMs,
}
