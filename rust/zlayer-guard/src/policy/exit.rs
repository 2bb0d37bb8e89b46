//! The reasons why a replica's process can end.

use serde::{Deserialize, Serialize};

/// The wait status of an exited process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum WaitStatus {
    /// It exited with this code.
    Code(i32),
    /// This signal ended it.
    Signal(i32),
}

/// The figures of an out-of-memory kill.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OutOfMemory {
    /// Processes of the replica that the kernel killed in this run.
    pub(crate) kills: u64,
    /// The limit in bytes; `None` if the limit of an outer cgroup was hit.
    pub(crate) limit: Option<u64>,
    /// The replica's peak memory use in bytes, if the kernel reports it.
    pub(crate) peak: Option<u64>,
}

/// Why a run ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "reason", rename_all = "snake_case")]
pub(crate) enum Reason {
    /// The process exited on its own.
    Code { code: i32 },
    /// The process was killed by a signal that the guard did not send.
    Signal { signal: i32 },
    /// The kernel's OOM killer killed the process.
    Oom(OutOfMemory),
    /// Its health probe failed too often, or it did not become healthy in time.
    Probe { detail: String },
    /// The task exceeded its timeout.
    Timeout { after_ms: u64 },
    /// The worker's lease ended, and the replica must not run without it.
    Fence { late_ms: u64 },
    /// A stop was requested; `killed` is true if SIGKILL was needed.
    Stopped { killed: bool },
    /// The program could not be started.
    Spawn { detail: String },
    /// A transient fault of the machine, such as a lack of memory, prevented the start. The start
    /// is retried.
    Machine { detail: String },
    /// Another process listens on one of the replica's ports.
    PortTaken { port: u16, name: String },
}

impl Reason {
    /// Whether the restart policy `failure` counts this as a failure.
    pub(crate) const fn is_failure(&self) -> bool {
        !matches!(self, Self::Code { code: 0 } | Self::Stopped { .. })
    }
}

/// One ended run of a replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Exit {
    #[serde(flatten)]
    pub(crate) reason: Reason,
    /// The exit code of the main process, where there is one.
    #[serde(skip_serializing_if = "Option::is_none", default, rename = "exit_code")]
    pub(crate) code: Option<i32>,
    /// The signal that ended the main process, where there is one.
    #[serde(skip_serializing_if = "Option::is_none", default, rename = "exit_signal")]
    pub(crate) signal: Option<i32>,
    /// When the run ended, in Unix milliseconds.
    pub(crate) at_unix_ms: u64,
    /// How long it ran.
    pub(crate) ran_ms: u64,
}
