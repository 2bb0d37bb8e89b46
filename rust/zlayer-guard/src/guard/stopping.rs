//! Sends the signals that stop a replica: the stop signal to the main process, then to the
//! processes that outlive it, and finally SIGKILL to all.

use std::collections::BTreeSet;

use super::Guard;
use super::abandoned::{AbandonedStart, StartKind};
use super::entry::Entry;
use crate::policy::Now;
use crate::policy::phase::ReplicaEvent;
use crate::sys::process::signal;
use crate::sys::process_table::{self, Process};

impl Guard {
    /// Sends the stop signal to the main process.
    pub(super) fn signal(&mut self, name: &str) {
        let Some(entry) = self.replicas.get_mut(name) else { return };
        let Some(pid) = entry.replica.pid() else { return };
        // Record the tree's members now, while they still descend from the main process and are
        // easy to find.
        entry.processes();
        signal(pid, entry.replica.spec.stop.signal, false);
        // A suspended process could not handle the stop signal.
        signal(pid, libc::SIGCONT, false);
    }

    /// Begins to stop the processes that have outlived the main one; returns an event if there are
    /// none.
    pub(super) fn signal_rest(&mut self, now: Now, name: &str) -> Option<ReplicaEvent> {
        let entry = self.replicas.get_mut(name)?;
        if entry.exited_without_orphans()
            && self.commands.values().all(|command| command.replica != name)
        {
            return Some(ReplicaEvent::Empty);
        }
        let rest = entry.processes();
        if rest.is_empty() {
            return entry.event_if_empty();
        }
        for process in &rest {
            process_table::signal(*process, libc::SIGCONT);
        }
        let text = format!(
            "the main process has ended; stopping the processes that outlive it: {}",
            rest.len()
        );
        self.log_message(now, name, &text);
        self.signal_orphans(name)
    }

    /// Sends the stop signal to orphans that have not received it; returns an event if no process
    /// is left.
    ///
    /// A process whose parent still runs is left to that parent: a Celery worker would lose its
    /// tasks if its pool were signalled.
    pub(super) fn signal_orphans(&mut self, name: &str) -> Option<ReplicaEvent> {
        let entry = self.replicas.get_mut(name)?;
        let rest = entry.processes();
        if rest.is_empty() {
            return entry.event_if_empty();
        }
        let pids: BTreeSet<i32> = rest.iter().map(|process| process.pid).collect();
        for orphan in rest.into_iter().filter(|process| !pids.contains(&process.parent)) {
            entry.signal_once(orphan);
        }
        None
    }

    /// Kills every process; returns an event if none is left.
    pub(super) fn kill(&mut self, name: &str) -> Option<ReplicaEvent> {
        let entry = self.replicas.get_mut(name)?;
        let leader = entry.replica.pid();
        entry.tree.as_mut()?.kill(leader);
        entry.event_if_empty()
    }

    /// Ends a run whose only remaining processes are abandoned probes and commands that are blocked
    /// in the kernel.
    pub(super) fn abandon_rest(&mut self, now: Now, name: &str) -> Option<ReplicaEvent> {
        let entry =
            self.replicas.get_mut(name).filter(|entry| entry.replica.awaits_empty_tree())?;
        let abandoned = self.abandoned.processes(name);
        let detail = abandoned.first()?.1.to_owned();
        let is_abandoned = |process: &Process| {
            let id = (process.pid, process.started);
            process.state == 'D'
                && abandoned.iter().any(|(known, _)| (known.pid, known.started) == id)
        };
        let rest = entry.processes();
        if rest.is_empty() || !rest.iter().all(is_abandoned) {
            return None;
        }
        let kind = if entry.replica.lane.is_some() { StartKind::Main } else { StartKind::Run };
        let mut tree = self.take_tree(name)?;
        tree.kill(None);
        let replica = name.to_owned();
        let processes = tree.processes();
        self.abandoned
            .follow(now, AbandonedStart { replica, kind, detail, processes, tree: Some(tree) });
        Some(ReplicaEvent::Empty)
    }
}

impl Entry {
    fn processes(&mut self) -> Vec<Process> {
        let all = self.tree.iter_mut().flat_map(crate::sys::tree::Tree::processes);
        all.filter(|process| !process.is_auxiliary).collect()
    }

    fn event_if_empty(&mut self) -> Option<ReplicaEvent> {
        self.tree.as_mut()?.is_empty().then_some(ReplicaEvent::Empty)
    }

    /// Sends the stop signal at most once: many programs treat a second signal as an order to exit
    /// immediately.
    fn signal_once(&mut self, process: Process) {
        if self.signalled.insert((process.pid, process.started)) {
            process_table::signal(process, self.replica.spec.stop.signal);
            process_table::signal(process, libc::SIGCONT);
        }
    }
}
