//! A replica together with its kernel resources: pipes, processes and log files.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::os::fd::OwnedFd;

use super::journal::Journal;
use super::spare_folder::SpareFolder;
use crate::logs::writer::LogWriter;
use crate::policy::health::Verdict;
use crate::policy::lane::Lane;
use crate::policy::phase::Phase;
use crate::policy::replica::Replica;
use crate::sys::poller::Token;
use crate::sys::start_report::StartReport;
use crate::sys::tree::Tree;
use crate::wire::message::Status;

/// How long tasks wait for a log reader after the lane's start or the reader's last request, in
/// milliseconds.
pub(super) const HOLD_MS: u64 = 30_000;

/// The reading end of a replica's output.
pub(super) struct Output {
    pub(super) fd: OwnedFd,
    pub(super) token: Token,
}

/// A probe in flight.
pub(super) enum ProbeRun {
    /// A TCP or HTTP probe; `sent` is true once the HTTP request has been sent.
    Socket {
        fd: OwnedFd,
        token: Token,
        target: std::net::SocketAddr,
        request: Option<String>,
        sent: bool,
        answer: Vec<u8>,
    },
    /// A probe process, and the pipe on which it reports a failed start.
    Exec { pid: i32, report: StartReport, output: Option<OwnedFd> },
}

/// The guard's record of one replica: its state machine and its kernel resources.
pub(super) struct Entry {
    pub(super) replica: Replica,
    pub(super) log: LogWriter,
    /// Only a lane has a journal.
    pub(super) journal: Option<Box<Journal>>,
    /// The log position at which the current run starts.
    pub(super) log_run: u64,
    pub(super) stdout: Option<Output>,
    pub(super) stderr: Option<Output>,
    pub(super) tree: Option<Tree>,
    pub(super) tree_token: Option<Token>,
    pub(super) probe: Option<ProbeRun>,
    /// The address of the last probe. It is kept for the rest of the run once the replica is
    /// healthy.
    pub(super) probed_at: Option<IpAddr>,
    /// Processes that outlived the main one and got the stop signal, each with the time of its
    /// start.
    pub(super) signalled: BTreeSet<(i32, u64)>,
    /// Limits that could not be set on the replica's cgroup.
    pub(super) limits_missing: Vec<String>,
    /// The replica's current entry in the guard's set of deadlines.
    pub(super) due: Option<u64>,
    /// The log position of the reader that tasks wait for, and the time at which they stop waiting.
    pub(super) hold: (u64, u64),
    /// The caller of its interactive task.
    pub(super) attached: Option<Box<Attached>>,
    /// The temporary folder of its task.
    pub(super) tmp: Option<String>,
    /// The previous task's temporary folder, kept for reuse while another task waits.
    pub(super) spare_tmp: Option<SpareFolder>,
    /// The start report and its poller token, until the main process has started the program.
    pub(super) start: Option<(StartReport, Option<Token>)>,
}

/// The caller of an interactive task.
pub(super) struct Attached {
    /// Its connection, and the id of its request.
    pub(super) caller: (Token, u64),
    /// Until the task starts: its standard input, output and error.
    pub(super) stdio: Option<[OwnedFd; 3]>,
    pub(super) env: BTreeMap<String, String>,
}

impl Entry {
    pub(super) fn new(replica: Replica, mut log: LogWriter, journal: Option<Journal>) -> Self {
        log.tag(replica.lane.as_deref().and_then(Lane::running).map(|task| task.index));
        if !replica.is_ended() {
            log.keep(replica.spec.logs.keep_stopped_ms, None);
        }
        let log_run = log.end();
        let running = replica.lane.as_deref().and_then(Lane::running);
        Self {
            hold: (log_run, replica.started.boot + HOLD_MS),
            attached: None,
            start: None,
            spare_tmp: None,
            tmp: running.and_then(|task| replica.spec.task_tmp_dir(task)),
            replica,
            log,
            journal: journal.map(Box::new),
            log_run,
            stdout: None,
            stderr: None,
            tree: None,
            tree_token: None,
            probe: None,
            probed_at: None,
            signalled: BTreeSet::new(),
            limits_missing: Vec::new(),
            due: None,
        }
    }

    /// The state whose changes are sent to watchers: the phase, the verdict, the start's or last
    /// probe's error, and the ports on loopback.
    pub(super) fn watched_state(&self) -> (Phase, Option<Verdict>, Option<String>, Vec<u16>) {
        let detail = self.replica.health.as_ref().and_then(|health| health.detail.clone());
        let detail = self.replica.start_fault().cloned().or(detail);
        let on_loopback = self.replica.listening.on_loopback.values().copied().collect();
        (self.replica.phase.clone(), self.replica.verdict(), detail, on_loopback)
    }

    pub(super) fn status(&mut self) -> Status {
        let left = match (&self.replica.phase, &mut self.tree) {
            (Phase::Finishing { .. } | Phase::Killing { .. }, Some(tree)) => tree.left(),
            _ => Vec::new(),
        };
        let replica = &self.replica;
        Status {
            replica: replica.spec.replica.clone(),
            fence: replica.spec.fence,
            phase: replica.phase.clone(),
            health: replica.verdict(),
            is_unprobed: replica.health.as_ref().is_some_and(|health| health.is_unprobed),
            is_survivor: replica.is_survivor,
            start_fault: replica.start_fault().cloned(),
            health_detail: replica.health.as_ref().and_then(|health| health.detail.clone()),
            on_loopback: replica.listening.on_loopback.clone(),
            restarts: replica.restarts,
            started_unix_ms: replica.started.unix,
            cause: replica.cause.clone(),
            exit: replica.exit.clone(),
            fence_after_ms: replica.spec.fence_after_ms,
            uid: replica.spec.user.as_ref().map(|user| user.uid),
            limits_missing: match self.tree {
                Some(Tree::Session(_)) => replica.spec.limits.names(),
                _ => self.limits_missing.clone(),
            },
            left,
            outlived: self.signalled.len(),
            log_run: self.log_run,
            log_end: self.log.end(),
            folder: replica.lane.as_deref().and_then(|lane| lane.folder.clone()),
            outcomes: replica.lane.as_deref().map(Lane::outcomes),
        }
    }
}
