//! What became of tasks, as their worker reports it.

use std::fmt;

use serde::{Deserialize, Serialize};

/// How an attempt of a task ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum TaskEnd {
    /// With exit code 0.
    Succeeded,
    /// The task exited with this non-zero code.
    Exit(i32),
    /// The task was killed by the signal with this number.
    Signal(u8),
    /// It was stopped at its timeout.
    TimedOut,
    /// The kernel killed it at its memory limit.
    OutOfMemory,
    /// The task's program could not be started, for this reason.
    NotStarted(String),
    /// It was stopped from outside. This costs no retry.
    Interrupted,
    /// Its lane gave it back without starting it.
    Returned,
}

impl TaskEnd {
    /// Whether the task ran to an end of its own, so that its run time says something about the others.
    pub fn has_run(&self) -> bool {
        !matches!(self, Self::NotStarted(_) | Self::Interrupted | Self::Returned)
    }

    /// Whether it counts against the task's retries.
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
            Self::NotStarted(why) => write!(f, "could not start: {why}"),
            Self::Interrupted => f.write_str("interrupted"),
            Self::Returned => f.write_str("not started"),
        }
    }
}

/// Tasks of one lane that ended in the same way. Their sequence numbers and their indexes are both consecutive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct TaskOutcome {
    /// Fence of the lane.
    pub fence: u64,
    /// Sequence number of the first task in its lane.
    pub seq: u64,
    /// Index of the first task.
    pub first: u32,
    /// Number of tasks.
    pub count: u32,
    /// How they ended.
    pub end: TaskEnd,
    /// Sum of their run times, milliseconds.
    #[serde(default)]
    pub busy_ms: u64,
}
