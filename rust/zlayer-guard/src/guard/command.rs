//! A command that a caller runs in a replica.

use std::collections::BTreeSet;

use crate::policy::exit::WaitStatus;
use crate::sys::poller::Token;
use crate::sys::start_report::StartReport;
use crate::sys::tree::Tree;

/// A command in a replica: a tree of processes of its own, within the replica's cgroup.
pub(super) struct Command {
    pub(super) replica: String,
    /// The caller's connection, and the id of its request.
    pub(super) caller: (Token, u64),
    pub(super) tree: Tree,
    pub(super) program: String,
    pub(super) report: StartReport,
    /// When the command is abandoned unless its program has started.
    pub(super) start_deadline: Option<u64>,
    /// The command's stop signal.
    pub(super) signal: i32,
    /// Processes that got the signal, each with the time of its start.
    pub(super) signalled: BTreeSet<(i32, u64)>,
    /// How its main process has ended.
    pub(super) status: Option<WaitStatus>,
    /// Set while the command is stopping: when all its processes are killed, and when it is polled
    /// next.
    pub(super) ending: Option<(u64, u64)>,
}

impl Command {
    /// When the command next needs attention.
    pub(super) fn deadline(&self) -> Option<u64> {
        self.ending.map(|(_, look_at)| look_at).into_iter().chain(self.start_deadline).min()
    }
}
