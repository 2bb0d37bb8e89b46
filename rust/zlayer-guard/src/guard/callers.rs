//! Commands that callers run inside replicas, and interactive tasks that callers attach to. Both
//! stop when their caller disconnects.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal;
use std::num::NonZeroUsize;
use std::os::fd::OwnedFd;

use serde::Serialize;

use super::Guard;
use super::abandoned::{AbandonedStart, StartKind};
use super::command::Command;
use super::entry::Attached;
use super::starts::describe_stuck_start;
use crate::policy::Now;
use crate::policy::exit::WaitStatus;
use crate::policy::lane::Lane;
use crate::policy::phase::{Phase, ReplicaEvent};
use crate::policy::spec::User;
use crate::policy::start::SLOW_MS;
use crate::sys::poller::Token;
use crate::sys::process::Start;
use crate::sys::process_table;
use crate::sys::tree::{Session, Tree};
use crate::wire::message::Refusal;

/// Interval for polling a command that is stopping, in milliseconds.
const POLL_MS: u64 = 50;

/// The response that is sent when a command has exited.
#[derive(Serialize)]
struct Ended {
    #[serde(flatten)]
    status: WaitStatus,
    /// Number of its processes that were sent the stop signal, such as those that outlived the main
    /// one.
    #[serde(skip_serializing_if = "Option::is_none")]
    stopped: Option<NonZeroUsize>,
}

/// Time in which a command has to obey its stop signal, in milliseconds. A replica's own stop may
/// wait for it.
const STOP_MS: u64 = 10_000;

impl Guard {
    /// Starts a command inside a running replica, with the same setup as the replica's program.
    pub(super) fn exec(
        &mut self,
        now: Now,
        caller: (Token, u64),
        (name, fence): (&str, u64),
        argv: &[String],
        env: BTreeMap<String, String>,
        user: Option<User>,
    ) -> Result<(), Refusal> {
        let stdio = self.take_stdio(caller.0)?;
        let files = self.files;
        let instance = self.instance.clone();
        self.abandoned
            .admit(name, StartKind::Command)
            .map_err(|error| Refusal::new("spawn", error.detail))?;
        let entry = self.find(name, fence)?;
        if !matches!(entry.replica.phase, Phase::Running { .. }) {
            return Err(Refusal::new("not_running", "its program is not running"));
        }
        let spec = &entry.replica.spec;
        let task = entry.replica.lane.as_deref().and_then(Lane::running);
        let mut spec = super::inputs::spec_for(spec, task)
            .map_err(|reason| Refusal::new("not_running", reason))?;
        if let Some(user) = user {
            let refusal = |error| Refusal::new("bad_spec", format!("container.config: {error}"));
            spec.run_as(user).map_err(refusal)?;
        }
        let mut start = Start::for_replica(&spec, argv, &instance, files);
        if let Some(Tree::Cgroup(group)) = &entry.tree {
            start.cgroup = Some(
                group
                    .directory()
                    .map_err(|error| Refusal::new("spawn", format!("cgroup: {error}")))?,
            );
        }
        let mark = format!("{instance}.{}", caller.0.number());
        start.env.extend(env.into_iter().chain([("ZLAYER_COMMAND".into(), mark.clone())]));
        // An interactive shell ignores SIGTERM.
        let signal = if stdio[0].is_terminal() { libc::SIGHUP } else { libc::SIGTERM };
        start.attach(stdio);
        let (pid, report) = start.spawn().map_err(|error| Refusal::new("spawn", error.detail))?;
        let tree = Tree::Session(Session::new(pid, vec![format!("ZLAYER_COMMAND={mark}")]));
        let command = Command {
            replica: name.to_owned(),
            caller,
            tree,
            program: argv[0].clone(),
            report,
            start_deadline: Some(spec.start_deadline(now.boot)),
            signal,
            signalled: BTreeSet::new(),
            status: None,
            ending: None,
        };
        self.commands.insert(pid, command);
        Ok(())
    }

    /// Keeps a caller's descriptors for the next task of a lane.
    pub(super) fn attach(
        &mut self,
        caller: (Token, u64),
        (name, fence): (&str, u64),
        env: BTreeMap<String, String>,
    ) -> Result<(), Refusal> {
        let stdio = Some(self.take_stdio(caller.0)?);
        let entry = self.find(name, fence)?;
        let is_interactive =
            entry.replica.spec.tasks.as_ref().is_some_and(|tasks| tasks.interactive);
        if !is_interactive || entry.attached.is_some() || entry.replica.phase != Phase::Idle {
            return Err(Refusal::new("not_waiting", "its task does not wait for a caller"));
        }
        entry.attached = Some(Box::new(Attached { caller, stdio, env }));
        // Respond now, and again when the task ends: the daemon waits for this first response
        // before it assigns the task.
        self.answer(caller.0, caller.1, ());
        Ok(())
    }

    fn take_stdio(&mut self, token: Token) -> Result<[OwnedFd; 3], Refusal> {
        let received = self
            .connections
            .get_mut(&token)
            .map(|connection| std::mem::take(&mut connection.descriptors));
        let stdio = received.and_then(|descriptors| descriptors.try_into().ok());
        stdio.ok_or_else(|| {
            Refusal::new("bad_request", "three descriptors must come with the request")
        })
    }

    /// Stops the commands and the interactive task of a connection that has closed.
    pub(super) fn caller_disconnected(&mut self, now: Now, token: Token) {
        self.stop_commands(now, |command| command.caller.0 == token);
        let attached = self.replicas.iter_mut().find_map(|(name, entry)| {
            entry.attached.take_if(|attached| attached.caller.0 == token)?;
            Some((name.clone(), entry.replica.spec.stop.timeout_ms))
        });
        if let Some((name, timeout_ms)) = attached {
            self.reap_exited_task(now, &name);
            self.drive(now, &name, ReplicaEvent::Stop { timeout_ms });
        }
    }

    /// Starts stopping the commands for which `matches` is true.
    pub(super) fn stop_commands(&mut self, now: Now, matches: impl Fn(&Command) -> bool) {
        for command in self.commands.values_mut().filter(|command| matches(command)) {
            command.ending.get_or_insert((now.boot + STOP_MS, now.boot));
            command.start_deadline = command.start_deadline.map(|at| at.min(now.boot + SLOW_MS));
        }
    }

    /// Records a child's exit, if it is the main process of a command. The command's remaining
    /// processes are stopped.
    pub(super) fn command_ended(&mut self, now: Now, pid: i32, status: WaitStatus) {
        let Some(command) = self.commands.get_mut(&pid) else { return };
        command.status = Some(status);
        command.start_deadline = None;
        command.ending = Some((command.ending.map_or(now.boot + STOP_MS, |(at, _)| at), now.boot));
        // In a container, the launcher has already reported the failure to the caller.
        let is_plain = self
            .replicas
            .get(&command.replica)
            .is_none_or(|entry| entry.replica.spec.container.is_none());
        if let Some(failure) = command.report.failure().filter(|_| is_plain) {
            self.refuse_command(pid, failure.detail);
        }
    }

    /// Forgets a command whose program has not started, and tells its caller why.
    fn refuse_command(&mut self, pid: i32, reason: String) {
        if let Some(Command { caller: (token, id), .. }) = self.commands.remove(&pid)
            && let Some(connection) = self.connections.get_mut(&token)
        {
            connection.refuse(id, Refusal::new("spawn", reason));
        }
    }

    /// Abandons the commands whose program has not started by their deadline.
    fn abandon_commands(&mut self, now: Now) {
        let mut refused = Vec::new();
        for (&pid, command) in &mut self.commands {
            if command.start_deadline.take_if(|at| *at <= now.boot).is_none()
                || command.report.has_begun()
            {
                continue;
            }
            let replica = command.replica.clone();
            let argv = [command.program.clone()];
            let spec = self.replicas.get(&replica).map(|entry| &entry.replica.spec);
            let detail =
                spec.map_or_default(|spec| describe_stuck_start(spec, &argv, &command.report));
            refused.push((pid, detail.clone()));
            let kind = StartKind::Command;
            let processes = command.tree.processes();
            self.abandoned
                .add(now, AbandonedStart { replica, kind, detail, processes, tree: None });
        }
        for (pid, reason) in refused {
            self.refuse_command(pid, reason);
        }
    }

    /// Signals or kills the commands that are ending, and answers the callers of those that are
    /// gone.
    pub(super) fn tick_commands(&mut self, now: Now) {
        self.abandon_commands(now);
        let mut ended = Vec::new();
        self.commands.retain(|_, command| {
            let Some((kill_at, _)) = command.ending.filter(|(_, at)| *at <= now.boot) else {
                return true;
            };
            command.ending = Some((kill_at, now.boot + POLL_MS));
            if command.status.is_some()
                && (command.tree.has_no_orphans() || command.tree.is_empty())
            {
                let stopped = NonZeroUsize::new(command.signalled.len());
                ended
                    .push((command.caller, command.status.map(|status| Ended { status, stopped })));
                return false;
            }
            if now.boot >= kill_at {
                command.tree.kill(None);
            }
            for process in
                command.tree.processes().into_iter().filter(|process| !process.is_auxiliary)
            {
                if command.signalled.insert((process.pid, process.started)) {
                    process_table::signal(process, command.signal);
                    process_table::signal(process, libc::SIGCONT);
                }
            }
            true
        });
        for ((token, id), status) in ended {
            self.answer(token, id, status);
        }
    }

    /// Kills all commands before the guard re-executes for an upgrade. Their callers disconnected
    /// when the daemon exited.
    pub(super) fn kill_commands(&mut self) {
        self.commands.values_mut().for_each(|command| command.tree.kill(None));
    }
}
