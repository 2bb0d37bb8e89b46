//! The phases of a replica, the events that move it on, and the actions that follow.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::exit::{OutOfMemory, Reason, WaitStatus};
use super::listening::Scope;

/// Where a replica is in its life.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "phase", rename_all = "snake_case")]
pub(crate) enum Phase {
    /// It is to be started now.
    Starting,
    /// Its main process runs.
    Running { pid: i32 },
    /// Its main process got the stop signal, and has until `kill_at`.
    Stopping { pid: i32, kill_at: u64 },
    /// Its main process has ended. The others got the stop signal, and have until `kill_at`.
    Finishing { kill_at: u64, again_at: u64, since: u64 },
    /// Its processes are killed; it ends when none is left. `pid` is the main process until that was waited for.
    Killing { pid: Option<i32>, again_at: u64, since: u64 },
    /// It ended, and is started again at `until`.
    Backoff { until: u64 },
    /// It is a lane between two tasks.
    Idle,
    /// It ended for good: its ports and devices are free.
    Ended,
}

/// What happened.
#[derive(Debug, Clone)]
pub(crate) enum ReplicaEvent {
    /// The main process exists, and has yet to start the program.
    Forked { pid: i32 },
    /// It still has not done so, for this reason.
    Slow { detail: String },
    /// The processes of a start that hangs are no longer the replica's.
    Abandoned,
    /// The start succeeded.
    Spawned { pid: i32 },
    /// The start failed.
    NotSpawned { reason: Reason },
    /// The main process ended.
    Exited { status: WaitStatus, oom: Option<OutOfMemory> },
    /// No process of the replica is left.
    Empty,
    /// A person or the cluster wants it stopped, within so many milliseconds.
    Stop { timeout_ms: u64 },
    /// It listens on an address that the machine no longer has.
    AddressLost { detail: String },
    /// A probe found this.
    Probed(Result<(), String>),
    /// A probe could not be started, for this reason.
    NotProbed(String),
    /// Its ports are listened on like this.
    Listening(BTreeMap<u16, Scope>),
    /// Time went by.
    Tick,
}

/// What must be done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    /// Start the program.
    Spawn,
    /// Find out what the start waits for.
    ExamineStart,
    /// Stop waiting for a start that was killed, and does not end.
    AbandonStart,
    /// Send the stop signal to the main process.
    Signal,
    /// The main process has ended: send the stop signal to the processes that it leaves without a parent.
    SignalRest,
    /// Send the stop signal to processes that have lost their parent since then, unless they already got it.
    SignalOrphans,
    /// Kill every process of the replica.
    Kill,
    /// Start a probe.
    Probe,
    /// Give up the probe under way.
    CancelProbe,
    /// Find out where its ports are listened on. What was known at the time `since` is too old.
    FindListeners { since: u64 },
}
