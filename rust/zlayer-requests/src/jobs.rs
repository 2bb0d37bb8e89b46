//! Requests about jobs, as JSON between the embedding program and the servers. Changes are requests
//! about services.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// A page of jobs, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct JobsQuery {
    /// Only jobs with names after this.
    pub after: String,
    /// Name of the project; none for `default`, `*` for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// Maximum number of jobs, up to 1,000; 0 means 200.
    pub limit: usize,
    /// Only jobs with these names; empty for all.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub names: BTreeSet<String>,
    /// Only jobs with a run that has not ended.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub active: bool,
    /// Only jobs with a run that had not ended before this Unix time, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_since_ms: Option<u64>,
    /// Add `tasks` and `declared` to each job.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tasks: bool,
    /// List the variables with this prefix in `declared`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub env_prefix: Option<String>,
}

/// A request for the state of one job and one of its runs. The request is answered at once, or can
/// wait until the job has changed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct JobQuery {
    /// Name of the job.
    pub name: String,
    /// Number of the run; none for the newest.
    #[serde(default)]
    pub run: Option<u64>,
    /// Index of a task to describe. Only the lanes that may have run it are listed then.
    #[serde(default)]
    pub task: Option<u32>,
    /// List the reason why each node accepts no further lane.
    #[serde(default)]
    pub why: bool,
    /// Wait until the job's revision differs from this.
    #[serde(default)]
    pub after_revision: u64,
    /// Maximum wait in milliseconds, up to 10,000.
    #[serde(default)]
    pub wait_ms: u64,
    /// List the run's stored outputs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outputs: bool,
}
