//! Hung starts that were killed but have not exited: the kernel may block a process until its file
//! system responds.
//!
//! They run no further code. Each still takes a pid and some memory, so their number is limited.

use crate::policy::Now;
use crate::sys::process_table::{self, Process};
use crate::sys::start_report::NotStarted;
use crate::sys::tree::Tree;

/// Number of abandoned starts of one kind at which a service or job gets no further start of that
/// kind.
const PER_JOB_MAX: usize = 8;

/// Interval for polling abandoned starts, in milliseconds.
const POLL_MS: u64 = 1_000;

/// The kind of process that was being started. Kinds are counted separately, so that hung probes
/// and commands do not keep a replica from starting.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StartKind {
    Main,
    Probe,
    Command,
    /// A cancelled probe whose program did start. It has a result, so it blocks no other probe.
    CancelledProbe,
    /// A service's run with only abandoned processes left. It counts towards the `PER_JOB_MAX`
    /// limit of `Main` starts. Unlike a hung `Main` start, it does not block its replica, whose
    /// next run gets another cgroup.
    Run,
}

/// One abandoned start.
pub(super) struct AbandonedStart {
    pub(super) replica: String,
    pub(super) kind: StartKind,
    /// What the start is blocked on.
    pub(super) detail: String,
    pub(super) processes: Vec<Process>,
    /// Removed once the processes have exited.
    pub(super) tree: Option<Tree>,
}

/// All abandoned starts of a guard.
#[derive(Default)]
pub(super) struct Abandoned {
    starts: Vec<AbandonedStart>,
    /// When the starts are polled next.
    pub(super) due: Option<u64>,
}

impl Abandoned {
    /// Kill the processes of a start, and count it until they have ended.
    pub(super) fn add(&mut self, now: Now, start: AbandonedStart) {
        start.processes.iter().copied().for_each(process_table::kill);
        self.follow(now, start);
    }

    /// Track a start until its processes have exited. The caller kills them.
    pub(super) fn follow(&mut self, now: Now, start: AbandonedStart) {
        self.starts.push(start);
        self.due.get_or_insert(now.boot + POLL_MS);
    }

    /// Return the abandoned processes of a replica, each with what it waits for.
    pub(super) fn processes(&self, replica: &str) -> Vec<(Process, &str)> {
        let starts = self.starts.iter().filter(|start| start.replica == replica);
        starts
            .flat_map(|start| start.processes.iter().map(|process| (*process, &*start.detail)))
            .collect()
    }

    /// Reject a start if its job has too many hung starts, or if this replica's previous start
    /// still occupies its cgroup.
    pub(super) fn admit(&self, replica: &str, kind: StartKind) -> Result<(), NotStarted> {
        let is_same_job_and_kind = |start: &&AbandonedStart| {
            (start.kind == kind || (start.kind, kind) == (StartKind::Run, StartKind::Main))
                && job_name(&start.replica) == job_name(replica)
        };
        let similar = || self.starts.iter().filter(is_same_job_and_kind);
        let previous =
            similar().find(|start| start.kind == StartKind::Main && start.replica == replica);
        previous.or_else(|| similar().nth(PER_JOB_MAX - 1)).map_or(Ok(()), |start| {
            Err(NotStarted {
                detail: format!("an earlier start still hangs: {}", start.detail),
                is_transient: true,
            })
        })
    }

    /// Forget the starts whose processes have exited, if a poll is due.
    pub(super) fn tick(&mut self, now: Now) {
        if self.due.is_none_or(|due| now.boot < due) {
            return;
        }
        let is_alive = |process: &Process| process_table::is_alive(process.pid, process.started);
        for ended in self.starts.extract_if(.., |start| !start.processes.iter().any(is_alive)) {
            // If this fails, the cgroup is removed later with the guard's subtree.
            let _ = ended.tree.as_ref().map(Tree::remove);
        }
        self.due = (!self.starts.is_empty()).then_some(now.boot + POLL_MS);
    }
}

/// Return the service or job of a replica such as `vision..train.3.17`.
fn job_name(replica: &str) -> &str {
    replica.rsplitn(3, '.').last().unwrap_or(replica)
}
