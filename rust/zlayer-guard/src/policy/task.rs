//! Tasks of a job: how they are handed to a lane, and how they end.

use serde::{Deserialize, Serialize};

use super::exit::{Exit, Reason};

/// Placeholder for the task's index in `argv` and `env`. No other text can have a NUL byte, so it
/// needs no escape.
const INDEX_MARK: &str = "\0index\0";

/// Placeholder for the number of the attempt.
const ATTEMPT_MARK: &str = "\0attempt\0";

/// Placeholder for the task's number of restarts.
const RESTARTS_MARK: &str = "\0restarts\0";

/// Placeholder for the task's input.
pub(crate) const INPUT_MARK: &str = "\0input\0";

/// Maximum length, in characters, of the reason why a task did not start.
const DETAIL_MAX: usize = 200;

/// Makes a replica a lane: it runs its program once for each task that it is handed.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TaskPolicy {
    /// Number of the job's run.
    pub(crate) run: u64,
    /// Milliseconds after which a task is stopped; null for never.
    #[serde(default)]
    pub(crate) timeout_ms: Option<u64>,
    /// Milliseconds after the end of the worker's lease after which no task starts; null for no
    /// limit. By then the cluster may have reassigned the waiting tasks, and recorded their
    /// success.
    #[serde(default)]
    pub(crate) return_after_ms: Option<u64>,
    /// The task is a member of a gang. Only older guards use this: after a guard's death they
    /// restarted all other tasks.
    #[serde(default)]
    pub(crate) gang: bool,
    /// Pause reading a task's output while the log is far ahead of its reader.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) wait_for_reader: bool,
    /// A task starts only with the descriptors from an `attach` request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) interactive: bool,
    /// The file with the input of each task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) inputs: Option<String>,
    /// A path that, with a task's position appended, is its `TMPDIR`. The guard makes and removes
    /// that folder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) tmp_prefix: Option<String>,
}

/// The resource usage of one or more attempts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Usage {
    pub(crate) cpu_ms: u64,
    /// Peak resident memory of the largest process.
    pub(crate) peak_bytes: u64,
    pub(crate) slowest_ms: u64,
    pub(crate) slowest_task: u32,
}

/// One attempt at one task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Task {
    /// The task's position in the sequence of tasks assigned to the lane.
    pub(crate) seq: u64,
    pub(crate) index: u32,
    pub(crate) attempt: u32,
    #[serde(default)]
    pub(crate) restarts: u32,
}

impl Task {
    /// Put the task's numbers and input into an argument or the value of a variable.
    pub(crate) fn fill(self, text: &mut String, input: &str) {
        if text.contains('\0') {
            *text = text
                .replace(INDEX_MARK, &self.index.to_string())
                .replace(ATTEMPT_MARK, &self.attempt.to_string())
                .replace(RESTARTS_MARK, &self.restarts.to_string())
                .replace(INPUT_MARK, input);
        }
    }
}

/// Consecutive tasks: the one with the index `first + i` has the position `seq + i`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TaskRange {
    pub(crate) seq: u64,
    pub(crate) first: u32,
    pub(crate) count: u32,
    pub(crate) attempt: u32,
    #[serde(default)]
    pub(crate) restarts: u32,
}

impl TaskRange {
    pub(crate) fn tasks(self) -> impl Iterator<Item = Task> {
        (0..self.count).map(move |offset| Task {
            seq: self.seq.saturating_add(offset.into()),
            index: self.first.saturating_add(offset),
            attempt: self.attempt,
            restarts: self.restarts,
        })
    }
}

/// How an attempt ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TaskEnd {
    Succeeded,
    Exit(i32),
    Signal(i32),
    TimedOut,
    OutOfMemory,
    NotStarted(String),
    /// The task was sent its stop signal, or died with its guard.
    Interrupted,
    /// The task was returned to the cluster without being started.
    Returned,
}

impl TaskEnd {
    /// Return the task's result for a run's exit; `None` if a machine fault or a port conflict
    /// ended the run.
    pub(crate) fn from_exit(exit: &Exit) -> Option<Self> {
        Some(match &exit.reason {
            Reason::Code { code: 0 } => Self::Succeeded,
            Reason::Code { code } => Self::Exit(*code),
            Reason::Signal { signal } => Self::Signal(*signal),
            Reason::Oom(_) => Self::OutOfMemory,
            Reason::Timeout { .. } => Self::TimedOut,
            Reason::Spawn { detail } => Self::NotStarted(detail.chars().take(DETAIL_MAX).collect()),
            // Whatever its exit code: many programs save their state on the signal, and exit with
            // 0.
            Reason::Stopped { .. } | Reason::Fence { .. } | Reason::Probe { .. } => {
                Self::Interrupted
            }
            Reason::Machine { .. } | Reason::PortTaken { .. } => return None,
        })
    }
}

/// The outcome of consecutive tasks that ended in the same way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Outcome {
    pub(crate) seq: u64,
    pub(crate) first: u32,
    pub(crate) count: u32,
    pub(crate) end: TaskEnd,
    /// Sum of their run times.
    pub(crate) busy_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) usage: Option<Usage>,
}

impl Outcome {
    pub(crate) const fn single(task: Task, end: TaskEnd, busy_ms: u64) -> Self {
        Self { seq: task.seq, first: task.index, count: 1, end, busy_ms, usage: None }
    }

    /// Merge `next` into this outcome if it follows directly and ended in the same way; return
    /// whether it was merged.
    pub(crate) fn join(&mut self, next: &Self) -> bool {
        let follows = next.seq.checked_sub(self.seq) == Some(self.count.into())
            && next.first.checked_sub(self.first) == Some(self.count)
            && next.end == self.end;
        if follows {
            self.count += next.count;
            self.busy_ms = self.busy_ms.saturating_add(next.busy_ms);
            if let Some(other) = next.usage {
                let current = self.usage.unwrap_or_default();
                self.usage = Some(Usage {
                    cpu_ms: current.cpu_ms.saturating_add(other.cpu_ms),
                    peak_bytes: current.peak_bytes.max(other.peak_bytes),
                    ..if other.slowest_ms >= current.slowest_ms { other } else { current }
                });
            }
        }
        follows
    }
}
