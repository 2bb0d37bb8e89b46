//! Jobs, their runs and tasks, as users see them.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;
use zlayer_core::job::{Output, RunState, RunTotals, TaskEnd, Usage};
use zlayer_core::record::NodeId;
use zlayer_core::resources::Amounts;
use zlayer_core::schedule::Schedule;
use zlayer_core::service::{Spec, StopCause, VersionNote};
use zlayer_core::time::UnixMs;
use zlayer_scheduler::verdict::Verdict;

use super::job_listing::{DeclaredKeys, TaskRow};
use super::names::{Qualified, localize_fields};
use super::services::{NodeReason, ReasonCount, ShownState};

/// A summary of a job.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobSummary {
    pub name: Qualified,
    /// The Slurm name of a batch script, or else the first 80 characters of the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// Increases with each change to the job, its runs or its tasks.
    pub revision: u64,
    pub version: u64,
    /// Number of tasks in each new run.
    pub count: u32,
    pub gang: bool,
    pub priority: i32,
    /// Name of the token that started `run`, or else that applied the job.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub owner: String,
    /// What each task of a new run reserves.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub resources: Amounts,
    /// Whether the job is removed automatically some time after its last run.
    pub temporary: bool,
    /// Whether the job is being removed; removal completes once its tasks have stopped.
    pub removing: bool,
    pub schedule: Option<Schedule>,
    pub next_run_ms: Option<UnixMs>,
    /// Runs that have not ended.
    pub active_runs: usize,
    pub totals: RunTotals,
    /// Number of the failed and cancelled runs in `totals` that were retried; absent if none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reopened: Option<u64>,
    /// When a scheduled run was last missed or skipped.
    pub last_missed_ms: Option<UnixMs>,
    pub last_success_ms: Option<UnixMs>,
    /// State of the newest run that has ended.
    pub last_result: Option<RunState>,
    /// The requested run, or else the newest; null before the first run.
    pub run: Option<RunSummary>,
    /// Health of the job.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub verdict: Verdict,
    /// Some keys of its declaration; only in a listing with `tasks`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declared: Option<DeclaredKeys>,
    /// All tasks of `run`, by index; only in a listing with `tasks`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tasks: Option<Vec<TaskRow>>,
}

localize_fields!(JobSummary { name });

/// A summary of a run. `succeeded`, `failed`, `running` and `pending` add up to `count`.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RunSummary {
    pub run: u64,
    pub version: u64,
    pub state: RunState,
    /// The note of that version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<Box<VersionNote>>,
    /// What each of its tasks reserves.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub resources: Amounts,
    /// Who started the run; empty for a scheduled run.
    pub by: String,
    /// The time for which the run was scheduled.
    pub scheduled_ms: Option<UnixMs>,
    pub created_ms: UnixMs,
    /// When a retried run was created; `created_ms` and `started_ms` are those of the retry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_created_ms: Option<UnixMs>,
    /// Milliseconds for which a retried run ran before its last retry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earlier_ms: Option<u64>,
    /// When its next task is expected to start, from the time limits of the running tasks. Absent
    /// unless capacity is reserved for it and those limits are known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_start_ms: Option<UnixMs>,
    pub started_ms: Option<UnixMs>,
    pub ended_ms: Option<UnixMs>,
    pub count: u32,
    pub succeeded: u32,
    /// Tasks that failed and have no retries left, or were cancelled one by one.
    pub failed: u32,
    pub running: u32,
    /// Tasks that are waiting; in a run that has ended, the tasks that never finished.
    pub pending: u32,
    /// Failed attempts that were retried.
    pub retried: u64,
    /// How often tasks were interrupted or requeued; absent if never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarted: Option<u64>,
    /// Estimated time until the run ends.
    pub left_ms: Option<u64>,
    /// What the run is waiting for, or why it ended early.
    pub message: Option<String>,
    /// Health of the run.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub verdict: Verdict,
    /// How its tasks deviate from the declaration, such as a limit that is not enforced.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub notes: Vec<String>,
    /// Sum of the run times of the attempts that have ended, in milliseconds.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub busy_ms: u64,
    /// What those attempts used; null if no worker has reported it.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub usage: Option<Usage>,
    /// Number of tasks whose outputs are stored.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub outputs: usize,
    /// While it waits for its needs, or after one has failed: by name, the run of each needed job
    /// that has not ended as needed, and the version of each needed service (0 for any).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub awaited: BTreeMap<String, u64>,
    /// Number of tasks that have a stored checkpoint; absent if none has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checkpoints: Option<usize>,
    /// The files that its tasks have left on their nodes, other than those outputs; absent if there
    /// are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub left: Option<LeftView>,
    /// When an ended run of a temporary job is deleted, with its logs, outputs and files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept_until_ms: Option<UnixMs>,
}

/// The files that the tasks of a run have left on their nodes.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LeftView {
    /// Number of files that still exist.
    pub files: u64,
    /// Their size, in bytes.
    pub bytes: u64,
    /// Names of the nodes that have them; only the first 100.
    pub nodes: Vec<String>,
    /// Index of a task whose folder has the files of `names`.
    pub task: u32,
    /// Up to three of the files, the largest first.
    pub names: Vec<String>,
    /// Whether a node has deleted some of the files to make room.
    pub deleted: bool,
}

/// A page of jobs, sorted by name.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobsPage {
    pub items: Vec<JobSummary>,
    pub revision: u64,
    /// The page ends before its limit because of its size, and more jobs follow. This only happens
    /// with `tasks`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub more: bool,
}

localize_fields!(JobsPage { items });

/// Tasks that failed in the same way.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FailureView {
    pub end: TaskEnd,
    /// Human-readable form of `end`, such as `exit code 1`.
    pub text: String,
    pub count: u32,
    /// The failed tasks as ranges, each with its first and last index; only the first 100 ranges.
    pub tasks: Vec<[u32; 2]>,
    pub example: FailureExample,
}

/// The first attempt that failed in this way and was not retried.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FailureExample {
    pub task: u32,
    pub attempt: u32,
    pub node_id: NodeId,
    /// Empty for a node that was removed.
    pub node_name: String,
}

/// A node that gets no more tasks of a run. Failures on it were not counted against the retries.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct AvoidedNode {
    pub node_id: NodeId,
    /// Empty for a node that was removed.
    pub node_name: String,
    /// Why the node is avoided.
    pub text: String,
}

/// A replica of a job, which runs tasks one after another and keeps their output.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LaneView {
    pub slot: u32,
    pub fence: u64,
    pub node_id: NodeId,
    /// Empty for a node that was removed.
    pub node_name: String,
    /// Null once the lane has ended.
    pub state: Option<ShownState>,
    pub detail: String,
    /// Why the lane was stopped or abandoned; absent if it ran out of tasks, and below feature
    /// level 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_cause: Option<StopCause>,
    /// Index of the task that the lane is running.
    pub task: Option<u32>,
    pub attempt: Option<u32>,
    /// How often the task was interrupted or requeued; absent if never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarts: Option<u32>,
}

/// The state of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum TaskState {
    Pending,
    Running,
    Succeeded,
    Failed,
}

/// One task.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TaskView {
    pub index: u32,
    pub state: TaskState,
    /// Null for a task that succeeded.
    pub attempt: Option<u32>,
    /// How the task failed.
    pub text: Option<String>,
    /// How often the task was interrupted or requeued; absent if never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarts: Option<u32>,
}

/// The details of a job and one of its runs, without the spec.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobDetails {
    #[serde(flatten)]
    pub summary: JobSummary,
    /// The retained runs, newest first.
    pub runs: Vec<RunSummary>,
    /// Failed tasks of the run by cause, the most frequent first. Of a gang, only the task that
    /// failed first.
    pub failures: Vec<FailureView>,
    /// Nodes that the run avoids, or avoided until it ended; only the first 100.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub avoided: Vec<AvoidedNode>,
    /// Lanes of the run, sorted by fence: all running lanes, and those that ended most recently.
    pub lanes: Vec<LaneView>,
    /// The run's tasks as at most 500 letters, one per `ceil(count / 500)` tasks: `F` if any
    /// failed, else `R` if any is running, else `P` if any is pending, else `S`.
    pub strip: String,
    /// The requested task.
    pub task: Option<TaskView>,
    /// Why no more lanes can be placed.
    pub reasons: Vec<ReasonCount>,
    /// The reason for each node; empty unless requested with `why`.
    pub nodes: Vec<NodeReason>,
    /// The stored outputs of the run, by the index of their task; only if they were asked for.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "schema", schemars(with = "BTreeMap<String, Output>"))]
    pub stored: BTreeMap<u32, Arc<Output>>,
    /// Its stored checkpoints, in the same form; only if the outputs were asked for.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "schema", schemars(with = "BTreeMap<String, Output>"))]
    pub stored_checkpoints: BTreeMap<u32, Arc<Output>>,
}

localize_fields!(JobDetails { ..summary });

/// Full details of a job and one of its runs.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobView {
    #[serde(flatten)]
    pub details: JobDetails,
    pub spec: Spec,
}

localize_fields!(JobView { ..details });
