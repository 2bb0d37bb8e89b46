//! The phases of a replica, the events that move it on, and the actions that follow.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::exit::{OutOfMemory, Reason, WaitStatus};
use super::listening::Scope;

/// The lifecycle phase of a replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "phase", rename_all = "snake_case")]
pub(crate) enum Phase {
    /// The replica is about to be started.
    Starting,
    /// Its main process runs.
    Running { pid: i32 },
    /// Its main process got the stop signal, and has until `kill_at`.
    Stopping { pid: i32, kill_at: u64 },
    /// Its main process has ended. The others got the stop signal, and have until `kill_at`.
    Finishing { kill_at: u64, again_at: u64, since: u64 },
    /// Its processes are killed; it ends when none is left. `pid` is the main process until that
    /// was waited for.
    Killing { pid: Option<i32>, again_at: u64, since: u64 },
    /// The run has ended, and the replica is restarted at `until`.
    Backoff { until: u64 },
    /// A lane between two tasks.
    Idle,
    /// The replica has ended permanently: its ports and devices are free.
    Ended,
}

/// An input to a replica's state machine.
#[derive(Debug, Clone)]
pub(crate) enum ReplicaEvent {
    /// The main process exists, and has yet to start the program.
    Forked { pid: i32 },
    /// The program is slow to start, for this reason.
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
    /// A user or the cluster requests a stop within this many milliseconds.
    Stop { timeout_ms: u64 },
    /// The replica listens on an address that the machine no longer has.
    AddressLost { detail: String },
    /// The result of a probe.
    Probed(Result<(), String>),
    /// A probe could not be started, for this reason.
    NotProbed(String),
    /// Where each of the replica's ports listens.
    Listening(BTreeMap<u16, Scope>),
    /// Time went by.
    Tick,
}

/// An action that the guard must carry out for a replica.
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
    /// The main process has ended: send the stop signal to the processes that it leaves without a
    /// parent.
    SignalRest,
    /// Send the stop signal to processes that have lost their parent since then, unless they
    /// already got it.
    SignalOrphans,
    /// Kill every process of the replica.
    Kill,
    /// Start a probe.
    Probe,
    /// Cancel the probe in flight.
    CancelProbe,
    /// Find out where the replica's ports listen. Socket tables read at `since` or earlier are too
    /// old.
    FindListeners { since: u64 },
}
