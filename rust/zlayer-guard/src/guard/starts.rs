//! Tracks a main process from its fork until it has started its program. `policy::start` has the
//! deadlines.

use rustix::event::epoll::EventFlags;

use super::abandoned::{AbandonedStart, StartKind};
use super::{Guard, Source};
use crate::policy::Now;
use crate::policy::phase::ReplicaEvent;
use crate::policy::spec::Spec;
use crate::sys::start_report::StartReport;
use crate::sys::tree::Tree;

impl Guard {
    /// Have the poller report when a replica's start is over. If that fails, the start is checked
    /// at its deadline.
    pub(super) fn watch_start(&mut self, name: &str) {
        let start = self.replicas.get_mut(name).and_then(|entry| entry.start.as_mut());
        let Some((report, token)) = start.filter(|(_, token)| token.is_none()) else { return };
        // Only the closing of the pipe is reported.
        *token = self.poller.add(&report.0, EventFlags::ONESHOT).ok();
        self.sources.extend(token.map(|token| (token, Source::Start { replica: name.to_owned() })));
    }

    /// Stop following a replica's start; return its report, if it was still pending.
    pub(super) fn take_start(&mut self, name: &str) -> Option<StartReport> {
        let (report, token) = self.replicas.get_mut(name)?.start.take()?;
        if let Some(token) = token {
            self.sources.remove(&token);
        }
        Some(report)
    }

    /// Notify a replica if its program has started. A failed start is handled when the process
    /// exits.
    pub(super) fn check_started(&mut self, now: Now, name: &str) {
        if let Some(entry) = self.replicas.get(name)
            && let (Some((report, _)), Some(pid)) = (&entry.start, entry.replica.pid())
            && report.has_begun()
            // A launcher that was killed has closed the pipe too.
            && entry.replica.spec.container.iter().all(|container| container.started_link().is_symlink())
        {
            self.take_start(name);
            self.drive(now, name, ReplicaEvent::Spawned { pid });
        }
    }

    /// Find out what a slow start is blocked on, and write that to the replica's log.
    pub(super) fn examine_start(&mut self, now: Now, name: &str) -> Option<ReplicaEvent> {
        let entry = self.replicas.get(name)?;
        let spec = &entry.replica.spec;
        let detail = entry
            .start
            .as_ref()
            .map_or_default(|(report, _)| describe_stuck_start(spec, &spec.argv, report));
        self.watch_start(name);
        self.log_message(now, name, &detail);
        Some(ReplicaEvent::Slow { detail })
    }

    /// Detach a start that survives SIGKILL from its replica, so that the replica can end.
    pub(super) fn abandon_start(&mut self, now: Now, name: &str) -> Option<ReplicaEvent> {
        self.take_start(name);
        self.stop_commands(now, |command| command.replica == name);
        let mut tree = self.take_tree(name);
        let replica = &self.replicas.get(name)?.replica;
        if let Some(pid) = replica.pid() {
            self.children.remove(&pid);
        }
        let start = AbandonedStart {
            replica: name.to_owned(),
            kind: StartKind::Main,
            detail: replica.start_fault().cloned().unwrap_or_default(),
            processes: tree.iter_mut().flat_map(Tree::processes).collect(),
            tree,
        };
        self.abandoned.add(now, start);
        Some(ReplicaEvent::Abandoned)
    }
}

/// Describe why a start is stuck.
pub(super) fn describe_stuck_start(spec: &Spec, argv: &[String], report: &StartReport) -> String {
    format!("no answer from {}", describe_start_blocker(spec, argv, report))
}

/// Name what the start of a replica's program, probe or command waits for.
pub(super) fn describe_start_blocker(spec: &Spec, argv: &[String], report: &StartReport) -> String {
    let program = argv.first().map_or("", |name| spec.written.get(name).unwrap_or(name));
    let resource = match &spec.workdir {
        _ if spec.container.is_some() => {
            "a volume, the working directory or the program of its container".into()
        }
        Some(workdir) if !report.has_entered_workdir() => format!("working directory {workdir}"),
        _ if program.contains('/') => format!("program {program}"),
        _ => format!("a folder in PATH, or of program {program}"),
    };
    format!("the file system of {}", resource.replace('\0', ""))
}
