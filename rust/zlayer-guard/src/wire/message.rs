//! Requests, responses and events.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::logs::Stream;
use crate::policy::exit::{Exit, Reason};
use crate::policy::health::Verdict;
use crate::policy::lane::{Folder, Handed};
use crate::policy::phase::Phase;
use crate::policy::spec::{Spec, User};
use crate::policy::task::Outcome;

/// The version of this protocol.
pub(crate) const VERSION: u32 = 1;

/// A request from a daemon.
#[derive(Debug, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Request {
    /// The first request: the versions that the daemon supports.
    Hello { min_version: u32, max_version: u32 },
    /// Start a replica. Repeating the request changes nothing.
    Start { spec: Box<Spec> },
    /// Stop a replica, within `timeout_ms` or else its policy's timeout.
    Stop { replica: String, fence: u64, timeout_ms: Option<u64> },
    /// Replace the tasks of a lane.
    Tasks { replica: String, fence: u64, handed: Handed },
    /// Watch the folder in which a lane's tasks start.
    Clean(CleanFolders),
    /// Drop an ended replica; its logs stay for as long as its policy says.
    Forget { replica: String, fence: u64 },
    /// List all replicas.
    List {},
    /// Send the status of all replicas now, and then each change.
    Watch {},
    /// The worker holds its lease until this `CLOCK_BOOTTIME`.
    Lease { until_boot_ms: u64 },
    /// The node has this IP address from now on.
    Address { ip: String },
    /// Read a part of a replica's log.
    Logs(LogRequest),
    /// Append to a replica's log, also before its start.
    Write { replica: String, fence: u64, stream: Stream, text: String, keep_ms: Option<u64> },
    /// Delete the log of an ended replica, unless the replica set a retention time.
    Release { replica: String, fence: u64 },
    /// Run a command in a running replica, with the three descriptors sent with the request. The
    /// response is its exit status, once all its processes have exited; they are stopped if the
    /// connection closes first. `user` overrides the replica's user.
    Exec {
        replica: String,
        fence: u64,
        argv: Vec<String>,
        env: BTreeMap<String, String>,
        user: Option<User>,
    },
    /// Give the three descriptors that come with the request to a lane's next task. Responds
    /// immediately, and again when the task has ended; the lane is stopped if the connection ends
    /// first.
    Attach { replica: String, fence: u64, env: BTreeMap<String, String> },
    /// Re-execute as the executable at `path`, keeping all replicas.
    Upgrade { path: String },
    /// Stop all replicas, within `timeout_ms` or else each policy's timeout, and exit.
    Shutdown { timeout_ms: Option<u64> },
}

/// Folders of a lane that are clean, and are to be watched for changes.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CleanFolders {
    pub(crate) replica: String,
    pub(crate) fence: u64,
    /// The folder in which the tasks start.
    pub(crate) root: PathBuf,
    /// Paths relative to `root`; the empty one is `root` itself.
    pub(crate) subfolders: Vec<String>,
    /// Drop the lane's earlier watches first.
    pub(crate) reset: bool,
    /// No further subfolders follow, so the next task may start.
    pub(crate) resume: bool,
}

/// Which part of a log is asked for.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LogRequest {
    pub(crate) replica: String,
    /// The fence of the assignment; null for the newest one.
    #[serde(default)]
    pub(crate) fence: Option<u64>,
    /// The position to start at: 0, or `next` of the previous response.
    #[serde(default)]
    pub(crate) cursor: u64,
    #[serde(default)]
    pub(crate) since_unix_ms: u64,
    /// Only the records of the task with this index.
    #[serde(default)]
    pub(crate) task: Option<u32>,
    /// Maximum bytes of data in the response.
    #[serde(default = "default_max")]
    pub(crate) max_bytes: usize,
    /// How long to wait for new output if there is none yet.
    #[serde(default)]
    pub(crate) wait_ms: u64,
    /// The sender is the reader that tasks wait for, and has read everything before `cursor`.
    #[serde(default)]
    pub(crate) hold: bool,
}

const fn default_max() -> usize {
    64 << 10
}

/// Why a request was refused; nothing was changed.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Refusal {
    pub(crate) code: &'static str,
    pub(crate) message: String,
}

impl Refusal {
    pub(crate) fn new(code: &'static str, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

/// An answer to the request with this id.
#[derive(Debug, Serialize)]
pub(crate) struct Answer<T> {
    pub(crate) id: u64,
    pub(crate) ok: T,
}

/// A refusal of the request with this id.
#[derive(Debug, Serialize)]
pub(crate) struct Refused {
    pub(crate) id: u64,
    pub(crate) error: Refusal,
}

/// A notification that is pushed to watchers.
#[derive(Debug, Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum Event<T> {
    /// The state of a replica changed.
    Replica { replica: T },
    /// A replica was forgotten.
    Forgotten { name: String },
}

/// The response to `hello`, which describes the guard.
#[derive(Debug, Serialize)]
pub(crate) struct Hello {
    pub(crate) version: u32,
    /// The version of the program.
    pub(crate) program: &'static str,
    /// The latest version of a replica's specification that it reads.
    pub(crate) spec_version: u32,
    /// The `logs.keep_stopped_ms` that keeps a log until `release`. A guard without this field has
    /// no such request.
    pub(crate) until_released_ms: u64,
    pub(crate) pid: u32,
    /// A random id of this guard process, which an upgrade preserves.
    pub(crate) instance: String,
    pub(crate) isolation: Isolation,
    /// Number of re-execs for upgrades.
    pub(crate) upgrades: u32,
    pub(crate) lease_until_boot_ms: u64,
}

/// How the processes of each replica are tracked.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(crate) enum Isolation {
    /// Each run in a cgroup of its own, with limits by these controllers.
    Cgroup { path: String, controllers: Vec<String> },
    /// Each run in a session of its own; `why` tells why cgroups are unavailable.
    Session { why: String },
}

/// The current status of one replica.
#[derive(Debug, Serialize)]
pub(crate) struct Status {
    pub(crate) replica: String,
    pub(crate) fence: u64,
    #[serde(flatten)]
    pub(crate) phase: Phase,
    /// Null while it does not run.
    pub(crate) health: Option<Verdict>,
    /// The error of the last failed probe.
    pub(crate) health_detail: Option<String>,
    /// The last probe could not be started; `health_detail` says why.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_unprobed: bool,
    /// The replica's processes belong to an earlier guard. It is forgotten once they have exited.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_survivor: bool,
    /// The fault of the machine that keeps the main process from starting its program.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) start_fault: Option<String>,
    /// Ports of the current run that listen only on loopback addresses, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) on_loopback: BTreeMap<String, u16>,
    pub(crate) restarts: u64,
    pub(crate) started_unix_ms: u64,
    /// Why the guard is ending the present run.
    pub(crate) cause: Option<Reason>,
    /// The end of the last run.
    pub(crate) exit: Option<Exit>,
    /// Copied from the spec. It tells a daemon that adopts the replica that the lease must be
    /// renewed.
    pub(crate) fence_after_ms: Option<u64>,
    /// The uid in the spec; null for the guard's own.
    pub(crate) uid: Option<u32>,
    /// Limits that were asked for and are not in force.
    pub(crate) limits_missing: Vec<String>,
    /// Processes that outlive the main process or survive SIGKILL, each with its state letter.
    pub(crate) left: Vec<(i32, char)>,
    /// How many processes of this run, or of the last one, outlived the main process and got the
    /// stop signal.
    pub(crate) outlived: usize,
    /// Where the log of the present run begins.
    pub(crate) log_run: u64,
    /// Where the log ends.
    pub(crate) log_end: u64,
    /// For a lane whose folder is watched: the state of that folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) folder: Option<Folder>,
    /// For a lane: the task outcomes that the cluster has not recorded yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) outcomes: Option<Vec<Outcome>>,
}

/// The header of a chunk of a log. The chunk's data follows the JSON.
#[derive(Debug, Serialize)]
pub(crate) struct Logs {
    pub(crate) fence: u64,
    pub(crate) next: u64,
    pub(crate) skipped: u64,
    /// Time, stream and length of each record.
    pub(crate) records: Vec<(u64, Stream, usize)>,
    /// The task of each record; left out if none has one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) tasks: Vec<Option<u32>>,
    /// The search for a task's records has paused at `next`, before the end of the log.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) paused: bool,
    /// Whether the log is complete: no more output will follow.
    pub(crate) ended: bool,
}
