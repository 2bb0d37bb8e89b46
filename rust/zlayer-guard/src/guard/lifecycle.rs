//! Carries out a replica's decisions on its processes, and feeds the results back as events.

use std::net::TcpListener;
use std::os::fd::OwnedFd;

use super::abandoned::StartKind;
use super::entry::{Entry, Output};
use super::{Child, Guard, Source};
use crate::logs::Stream;
use crate::policy::Now;
use crate::policy::container::Role;
use crate::policy::exit::{Reason, WaitStatus};
use crate::policy::lane::Lane;
use crate::policy::phase::{Action, ReplicaEvent};
use crate::policy::spec::{Spec, User};
use crate::policy::task::Usage;
use crate::sys::poller::{CHANGE, READ};
use crate::sys::process::{Start, marks};
use crate::sys::start_report::NotStarted;
use crate::sys::tree::{Session, Tree};

impl Guard {
    /// Gives an event to a replica, and carries out what it decides.
    pub(super) fn drive(&mut self, now: Now, name: &str, event: ReplicaEvent) {
        let mut events = vec![event];
        while let Some(event) = events.pop() {
            let Some(entry) = self.replicas.get_mut(name) else { return };
            let was_live = entry.replica.is_live();
            let was_ended = entry.replica.is_ended();
            let before = (entry.watched_state(), entry.replica.has_waiting());
            let mut actions = Vec::new();
            entry.replica.handle(now, self.lease, event, &mut self.chance, &mut actions);
            let changed = before != (entry.watched_state(), entry.replica.has_waiting());
            let is_lane = entry.replica.lane.is_some();
            let has_ended = entry.replica.is_ended();
            if was_live && !entry.replica.is_live() {
                self.finish_run(now, name);
            }
            if has_ended && !was_ended {
                self.retire(now, name);
            }
            for action in actions {
                match action {
                    Action::Spawn => events.push(self.spawn(now, name)),
                    Action::ExamineStart => events.extend(self.examine_start(now, name)),
                    Action::AbandonStart => events.extend(self.abandon_start(now, name)),
                    Action::Signal => self.signal(name),
                    Action::SignalRest => events.extend(self.signal_rest(now, name)),
                    Action::SignalOrphans => events
                        .extend(self.signal_orphans(name).or_else(|| self.abandon_rest(now, name))),
                    Action::Kill => {
                        events.extend(self.kill(name).or_else(|| self.abandon_rest(now, name)));
                    }
                    Action::Probe => events.extend(self.start_probe(now, name)),
                    Action::CancelProbe => self.cancel_probe(name),
                    Action::FindListeners { since } => {
                        events.extend(self.find_listeners(now, name, since));
                    }
                }
            }
            if changed && is_lane {
                self.lane_changed(now, name);
            } else if changed {
                self.changed(name);
            }
        }
        self.refresh(name);
        if let Some(Entry { replica, .. }) = self.replicas.get(name).map(Box::as_ref)
            && replica.is_survivor
        {
            // This fails until the survivor has ended. The daemon then finds the replica missing,
            // and starts it again.
            let fence = replica.spec.fence;
            let _ = self.forget(name, fence);
        }
    }

    /// Updates the replica's entry in the set of deadlines.
    pub(super) fn refresh(&mut self, name: &str) {
        let Some(entry) = self.replicas.get_mut(name) else { return };
        let due = entry.replica.deadline(self.lease);
        if due == entry.due {
            return;
        }
        if let Some(old) = entry.due {
            self.due.remove(&(old, name.to_owned()));
        }
        entry.due = due;
        self.due.extend(due.map(|at| (at, name.to_owned())));
    }

    pub(super) fn spawn(&mut self, now: Now, name: &str) -> ReplicaEvent {
        let Some(entry) = self.replicas.get_mut(name) else { return ReplicaEvent::Tick };
        entry.log_run = entry.log.end();
        entry.probed_at = None;
        entry.signalled.clear();
        let task = entry.replica.lane.as_deref().and_then(Lane::running);
        entry.log.tag(task.map(|task| task.index));
        entry.save_start();
        let spec = match super::inputs::spec_for(&entry.replica.spec, task) {
            Ok(spec) => spec,
            Err(detail) => return ReplicaEvent::NotSpawned { reason: Reason::Spawn { detail } },
        };
        if let Some(reason) = taken_port(&spec) {
            return ReplicaEvent::NotSpawned { reason };
        }
        if let Err(refusal) = self.abandoned.admit(name, StartKind::Main) {
            entry.replica.give_up();
            return ReplicaEvent::NotSpawned { reason: refusal.into() };
        }
        entry.tmp = task.and_then(|task| spec.task_tmp_dir(task));
        match self.try_spawn(name, &spec) {
            Ok(pid) => {
                self.children.insert(pid, Child::Main { replica: name.to_owned() });
                if task.is_none() {
                    self.log_message(now, name, &format!("started as process {pid}"));
                }
                ReplicaEvent::Forked { pid }
            }
            Err(failure) => ReplicaEvent::NotSpawned { reason: failure.into() },
        }
    }

    fn try_spawn(&mut self, name: &str, spec: &Spec) -> Result<i32, NotStarted> {
        let transient = |context: &str, error: std::io::Error| NotStarted {
            detail: format!("{context}: {error}"),
            is_transient: true,
        };
        let run = self.replicas.get(name).map_or(0, |entry| entry.replica.restarts);
        let mut start = Start::for_replica(spec, &spec.argv, &self.instance, self.files);
        start.role = Role::Main;
        if let Some(Tree::Cgroup(group)) =
            self.replicas.get(name).and_then(|entry| entry.tree.as_ref())
        {
            start.cgroup = group.directory().ok();
            if start.cgroup.is_none() {
                // systemd removes empty cgroups when it restarts a unit.
                self.release_tree(name);
            }
        }
        let reuses_cgroup = start.cgroup.is_some();
        let stdio = self
            .replicas
            .get_mut(name)
            .map(|entry| entry.prepare_task(&mut start.env))
            .transpose()?;
        let group = match &self.subtree {
            Some(subtree) if !reuses_cgroup => {
                let group = format!("{}.{}.{run}", spec.replica, spec.fence);
                Some(subtree.group(&group).map_err(|error| transient("cgroup", error))?)
            }
            _ => None,
        };
        if let Some(group) = &group {
            let missing = group.limit(&spec.limits);
            if let Some(entry) = self.replicas.get_mut(name) {
                entry.limits_missing = missing;
            }
            start.cgroup = Some(group.directory().map_err(|error| transient("cgroup", error))?);
        } else if let Some(entry) = self.replicas.get_mut(name).filter(|_| !reuses_cgroup) {
            // Keep reporting the missing limits between a lane's tasks, which may end before any
            // report is sent.
            entry.limits_missing = spec.limits.names();
        }
        let user = spec.user.as_ref();
        let piped = pipe(user).and_then(|out| Ok((out, pipe(user)?)));
        let ((out_read, out_write), (err_read, err_write)) =
            piped.map_err(|error| transient("pipe", error))?;
        start.stdout = Some(out_write);
        start.stderr = Some(err_write);
        if let Some(stdio) = stdio.flatten() {
            start.attach(stdio);
        }
        let (pid, report) = match start.spawn() {
            Ok(child) => child,
            Err(error) => {
                if let Some(group) = group {
                    let _ = group.remove();
                }
                return Err(error);
            }
        };
        if let Some(group) = group {
            self.watch_tree(name, Tree::Cgroup(group));
        } else if !reuses_cgroup {
            let marks = marks(&self.instance, &spec.replica, spec.fence);
            self.watch_tree(name, Tree::Session(Session::new(pid, marks)));
        }
        let stdout = self.watch_output(name, Stream::Stdout, out_read);
        let stderr = self.watch_output(name, Stream::Stderr, err_read);
        if let Some(entry) = self.replicas.get_mut(name) {
            entry.stdout = stdout;
            entry.stderr = stderr;
            entry.start = Some((report, None));
        }
        // Nothing waits for the start of a task, so the guard is woken for it only once it is slow.
        if spec.tasks.is_none() {
            self.watch_start(name);
        }
        Ok(pid)
    }

    /// Registers one of the replica's output pipes with the poller.
    pub(super) fn watch_output(
        &mut self,
        name: &str,
        stream: Stream,
        fd: OwnedFd,
    ) -> Option<Output> {
        match self.poller.add(&fd, READ) {
            Ok(token) => {
                self.sources.insert(token, Source::Output { replica: name.to_owned(), stream });
                Some(Output { fd, token })
            }
            Err(error) => {
                super::log_line(&format!("{name}: its output is not read: {error}"));
                None
            }
        }
    }

    /// Stores the replica's process tree, and has the poller report when its cgroup becomes empty.
    pub(super) fn watch_tree(&mut self, name: &str, mut tree: Tree) {
        let token = match &mut tree {
            Tree::Cgroup(group) => {
                let token = self.poller.add(group.events(), CHANGE).ok();
                // The first read arms the notification.
                group.is_empty();
                token
            }
            Tree::Session(_) => None,
        };
        if let Some(token) = token {
            self.sources.insert(token, Source::Tree { replica: name.to_owned() });
        }
        if let Some(entry) = self.replicas.get_mut(name) {
            entry.tree = Some(tree);
            entry.tree_token = token;
        }
    }

    pub(super) fn main_ended(&mut self, now: Now, name: &str, status: WaitStatus, usage: Usage) {
        self.stop_commands(now, |command| command.replica == name);
        if self.replicas.get(name).is_some_and(|entry| entry.replica.is_start_slow()) {
            self.check_started(now, name);
        }
        let failure = self.take_start(name).and_then(|report| report.failure());
        let Some(entry) = self.replicas.get_mut(name) else { return };
        if let (Some(lane), None) = (&mut entry.replica.lane, &failure) {
            lane.usage = Some(usage);
        }
        let oom = entry.tree.as_ref().and_then(Tree::out_of_memory);
        match (oom, failure) {
            (None, Some(failure)) => _ = entry.replica.cause.get_or_insert(failure.into()),
            (None, None) => entry.record_failed_launch(),
            (Some(_), _) => {}
        }
        self.drive(now, name, ReplicaEvent::Exited { status, oom });
    }

    pub(super) fn check_tree_empty(&mut self, now: Now, name: &str) {
        let Some(entry) = self.replicas.get_mut(name) else { return };
        if entry.tree.as_mut().is_some_and(Tree::is_empty) {
            self.drive(now, name, ReplicaEvent::Empty);
        }
    }

    pub(super) fn check_sessions_empty(&mut self, now: Now) {
        let ending: Vec<String> = self
            .replicas
            .iter()
            .filter(|(_, entry)| matches!(entry.tree, Some(Tree::Session(_))))
            .filter(|(_, entry)| entry.replica.awaits_empty_tree())
            .map(|(name, _)| name.clone())
            .collect();
        for name in ending {
            self.check_tree_empty(now, &name);
        }
    }

    /// Cleans up after a run's last process: drains its output, and releases its kernel resources.
    fn finish_run(&mut self, now: Now, name: &str) {
        self.cancel_probe(name);
        self.drain_output(now, name);
        self.check_folder(name);
        let Some(entry) = self.replicas.get_mut(name) else { return };
        let can_keep_cgroup = entry.can_keep_cgroup();
        entry.remove_tmp(&self.settings.dir, self.files);
        entry.discard_container(&self.settings.dir, self.files);
        let attached = entry.attached.take_if(|attached| attached.stdio.is_none());
        if !entry.save_outcome() {
            let text =
                entry.replica.exit.as_ref().and_then(|exit| serde_json::to_string(exit).ok());
            self.log_message(now, name, &format!("ended: {}", text.unwrap_or_default()));
        }
        if let Some(attached) = attached {
            self.answer(attached.caller.0, attached.caller.1, ());
        }
        if !can_keep_cgroup {
            self.release_tree(name);
        }
    }

    /// Removes a replica's process tree from the replica and the poller, and returns it.
    pub(super) fn take_tree(&mut self, name: &str) -> Option<Tree> {
        let entry = self.replicas.get_mut(name)?;
        if let (Some(tree), Some(token)) = (&entry.tree, entry.tree_token.take()) {
            if let Tree::Cgroup(group) = tree {
                self.poller.remove(group.events());
            }
            self.sources.remove(&token);
        }
        entry.tree.take()
    }

    /// Removes the process tree of a run, including its cgroup.
    fn release_tree(&mut self, name: &str) {
        if let Some(tree) = self.take_tree(name)
            && let Err(error) = tree.remove()
        {
            super::log_line(&format!("{name}: its cgroup stays: {error}"));
        }
    }

    /// Starts the log's retention time for a replica that has ended permanently, possibly between
    /// two runs.
    fn retire(&mut self, now: Now, name: &str) {
        self.release_tree(name);
        let Some(entry) = self.replicas.get_mut(name) else { return };
        self.folder_watches.remove(entry.replica.spec.fence);
        entry.log.keep(entry.replica.spec.logs.keep_stopped_ms, Some(now.unix));
        self.kept.add(now, name, entry.replica.spec.fence, entry.log.label());
        self.schedule_log_size_check(now, true);
        self.answer_followers(name);
    }

    /// Stops all replicas gracefully; the guard then exits.
    pub(super) fn shut_down(&mut self, now: Now, timeout_ms: Option<u64>) {
        self.ending = true;
        let timeouts: Vec<(String, u64)> = self
            .replicas
            .iter()
            .map(|(name, entry)| {
                (name.clone(), timeout_ms.unwrap_or(entry.replica.spec.stop.timeout_ms))
            })
            .collect();
        for (name, timeout_ms) in timeouts {
            self.drive(now, &name, ReplicaEvent::Stop { timeout_ms });
        }
    }

    /// Writes a message from the guard to the replica's log.
    pub(super) fn log_message(&mut self, now: Now, name: &str, text: &str) {
        let Some(Entry { log, replica, .. }) = self.replicas.get_mut(name).map(Box::as_mut) else {
            return;
        };
        let new_file =
            log.write(now.unix, Stream::Guard, format!("{text}\n").as_bytes(), &replica.spec.logs);
        self.schedule_log_size_check(now, new_file);
        self.answer_followers(name);
    }
}

/// Returns the first of the replica's ports that another process listens on.
fn taken_port(spec: &Spec) -> Option<Reason> {
    spec.ports.iter().filter(|_| spec.network().is_none()).find_map(|(name, &port)| {
        // The standard library sets `SO_REUSEADDR`, so connections that are closing do not block
        // the bind.
        let taken = ["0.0.0.0", "::"].into_iter().any(|address| {
            let bound = TcpListener::bind((address, port));
            bound.is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse)
        });
        taken.then(|| Reason::PortTaken { port, name: name.clone() })
    })
}

/// Creates a close-on-exec pipe whose read end is non-blocking.
///
/// Opening `/dev/stdout` is checked against the pipe's owner and mode. So the replica's user owns
/// the pipe, and its mode lets processes that change their user write to it.
pub(super) fn pipe(user: Option<&User>) -> std::io::Result<(OwnedFd, OwnedFd)> {
    use rustix::pipe::{PipeFlags, pipe_with};
    let (read, write) = pipe_with(PipeFlags::CLOEXEC)?;
    rustix::io::ioctl_fionbio(&read, true)?;
    // A sandbox may refuse these. The descriptors themselves work all the same.
    let _ = rustix::fs::fchmod(&write, rustix::fs::Mode::from_raw_mode(0o622));
    if let Some(user) = user {
        let _ = std::os::unix::fs::fchown(&write, Some(user.uid), Some(user.gid));
    }
    Ok((read, write))
}
