//! The fields that a listing of jobs has with `tasks`.

use std::collections::BTreeMap;

use serde::Serialize;
use zlayer_core::job::TaskEnd;
use zlayer_core::time::UnixMs;

use super::services::ShownState;

/// Some keys of the version that a job's newest run has.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DeclaredKeys {
    pub timeout_ms: Option<u64>,
    pub parallel: u32,
    pub workdir: Option<String>,
    pub user: Option<String>,
    pub select: String,
    /// The variables whose names begin with `env_prefix`; none without that.
    pub env: BTreeMap<String, String>,
}

/// The state of the tasks in a row. Tasks that a run will never start are `cancelled`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum TaskRowState {
    Pending,
    Running,
    Succeeded,
    Failed,
    Cancelled,
}

/// Consecutive tasks with the same state. Ended tasks have a node and timestamps only in runs of up
/// to 1,001 tasks.
#[derive(Clone, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TaskRow {
    pub first: u32,
    pub last: u32,
    pub state: TaskRowState,
    /// How they failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end: Option<TaskEnd>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_ms: Option<UnixMs>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_ms: Option<UnixMs>,
    /// How often the task was interrupted or requeued; absent if never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarts: Option<u32>,
    /// The task is running, and was told to stop.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopping: bool,
    /// For a running task: the state of its replica, as in `lanes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lane_state: Option<ShownState>,
    /// For a running task: what its replica is doing, or why it has not started.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub detail: String,
}

impl TaskRow {
    pub const fn new(first: u32, last: u32, state: TaskRowState) -> Self {
        Self {
            first,
            last,
            state,
            end: None,
            node_name: None,
            started_ms: None,
            ended_ms: None,
            restarts: None,
            stopping: false,
            lane_state: None,
            detail: String::new(),
        }
    }
}
