//! Task outcomes, as workers report them.

use std::fmt;

use serde::{Deserialize, Serialize};

/// How an attempt of a task ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum TaskEnd {
    /// The task exited with code 0.
    Succeeded,
    /// The task exited with this non-zero code.
    Exit(i32),
    /// The task was killed by the signal with this number.
    Signal(u8),
    /// The task was stopped at its timeout.
    TimedOut,
    /// The kernel killed the task at its memory limit.
    OutOfMemory,
    /// The task's program could not be started, for this reason.
    NotStarted(String),
    /// The task exited with 0, but its outputs could not be stored, for this reason.
    NoOutput(String),
    /// The task was stopped from outside. This costs no retry.
    Interrupted,
    /// The replica gave the task back without starting it.
    Returned,
    /// Only this task was cancelled, not its run. Workers never report this.
    Cancelled,
}

impl TaskEnd {
    /// Whether the task actually ran, without interruption, so that its run time helps to estimate
    /// that of other tasks.
    pub fn has_run(&self) -> bool {
        !matches!(self, Self::NotStarted(_) | Self::Interrupted | Self::Returned | Self::Cancelled)
    }

    /// Whether the attempt counts against the task's retries.
    pub fn is_failure(&self) -> bool {
        !matches!(self, Self::Succeeded | Self::Interrupted | Self::Returned)
    }
}

impl fmt::Display for TaskEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Succeeded => f.write_str("succeeded"),
            Self::Exit(code) => write!(f, "exit code {code}"),
            Self::Signal(signal) => write!(f, "killed by signal {signal}"),
            Self::TimedOut => f.write_str("timed out"),
            Self::OutOfMemory => f.write_str("out of memory"),
            Self::NotStarted(reason) => write!(f, "could not start: {reason}"),
            Self::NoOutput(reason) => write!(f, "outputs: {reason}"),
            Self::Interrupted => f.write_str("interrupted"),
            Self::Returned => f.write_str("not started"),
            Self::Cancelled => f.write_str("cancelled"),
        }
    }
}

/// The outcome of tasks that ran in one lane (one replica of a job) and ended in the same way.
/// Their sequence numbers and their indexes are both consecutive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct TaskOutcome {
    /// Fence (unique number) of the replica that had the tasks.
    pub fence: u64,
    /// Sequence number of the first task in that replica's queue.
    pub seq: u64,
    /// Index of the first task.
    pub first: u32,
    /// Number of tasks.
    pub count: u32,
    /// How the tasks ended.
    pub end: TaskEnd,
    /// Sum of their run times, milliseconds.
    #[serde(default)]
    pub busy_ms: u64,
    /// Resource usage of the tasks. This field and the next need [`super::HISTORY_LEVEL`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<Usage>,
    /// The outputs of a single task; they are on a majority of the servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<Output>,
    /// The checkpoint that a single task has left, stored like its outputs. This field needs
    /// [`super::RESUME_LEVEL`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<Output>,
}

impl TaskOutcome {
    /// Create an outcome without run time, usage or outputs.
    pub const fn new(fence: u64, seq: u64, first: u32, count: u32, end: TaskEnd) -> Self {
        Self {
            fence,
            seq,
            first,
            count,
            end,
            busy_ms: 0,
            usage: None,
            output: None,
            checkpoint: None,
        }
    }
}

/// Resource usage of attempts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Usage {
    /// Sum of their CPU time, in milliseconds.
    pub cpu_ms: u64,
    /// Peak resident memory of the largest process, in bytes.
    pub peak_bytes: u64,
    /// Run time of the slowest attempt, in milliseconds.
    pub slowest_ms: u64,
    /// Index of that attempt's task.
    pub slowest_task: u32,
}

impl Usage {
    /// Add the usage of other attempts.
    pub fn add(&mut self, other: Self) {
        self.cpu_ms = self.cpu_ms.saturating_add(other.cpu_ms);
        self.peak_bytes = self.peak_bytes.max(other.peak_bytes);
        if other.slowest_ms >= self.slowest_ms {
            self.slowest_ms = other.slowest_ms;
            self.slowest_task = other.slowest_task;
        }
    }
}

/// The outputs or the checkpoint of one task: a tar archive in the store of artifacts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "StoredOutput"))]
#[serde(deny_unknown_fields)]
pub struct Output {
    /// SHA-256 of the archive, in lower-case hexadecimal.
    pub sha256: String,
    /// Size of the archive, in bytes.
    pub size: u64,
}
