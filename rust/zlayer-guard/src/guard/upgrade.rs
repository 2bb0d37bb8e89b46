//! Upgrading the guard by re-executing it: the pid, the children and all open descriptors are
//! preserved.

use std::collections::BTreeSet;
use std::io::{Read, Seek, Write};
use std::net::IpAddr;
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;

use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};

use super::check::Check;
use super::connection::Connection;
use super::entry::Entry;
use super::journal::Journal;
use super::{Child, Guard, Parts, Settings};
use crate::logs::writer::LogWriter;
use crate::logs::{Stream, directory};
use crate::policy::Now;
use crate::policy::exit::WaitStatus;
use crate::policy::lease::Lease;
use crate::policy::replica::Replica;
use crate::sys::cgroup::{Cgroup, Subtree};
use crate::sys::clock::now;
use crate::sys::fds::{inherit, keep_on_exec};
use crate::sys::poller::Token;
use crate::sys::process::{OpenFiles, Start, exec, marks, signal};
use crate::sys::signals::Signals;
use crate::sys::start_report::StartReport;
use crate::sys::tree::{Session, Tree};
use crate::wire::message::{Isolation, Refusal};

/// The version of the state that is passed to the new executable in an upgrade. All earlier
/// versions can be read too.
pub(crate) const STATE_VERSION: u32 = 5;

/// Timeout for the new executable to confirm that it can read this state.
const CHECK_MS: u64 = 10_000;

/// The state that is passed to the new executable in an upgrade.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct State {
    version: u32,
    settings: Settings,
    instance: String,
    cgroup: Option<PathBuf>,
    controllers: Vec<String>,
    isolation: Isolation,
    open_files: Option<u64>,
    lock: RawFd,
    listener: RawFd,
    lease: Lease,
    /// Deadline, replica and fence of the logs of ended replicas.
    kept: Vec<(u64, String, u64)>,
    upgrades: u32,
    ending: bool,
    replicas: Vec<ReplicaState>,
    connections: Vec<ConnectionState>,
}

impl State {
    /// Reads a state of any version.
    fn read(text: &[u8]) -> serde_json::Result<Self> {
        let mut state: serde_json::Value = serde_json::from_slice(text)?;
        // Fields of version 1 that no daemon ever set.
        let unused = [
            ("/replica/spec", "traceparent"),
            ("/replica/spec/stop", "group"),
            ("/replica/spec/limits", "required"),
            ("/replica/spec/health", "on_unhealthy"),
        ];
        let replicas = state.get_mut("replicas").and_then(serde_json::Value::as_array_mut);
        for replica in replicas.into_iter().flatten() {
            for (block, field) in unused {
                if let Some(serde_json::Value::Object(block)) = replica.pointer_mut(block) {
                    block.remove(field);
                }
            }
        }
        serde_json::from_value(state)
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ReplicaState {
    replica: Replica,
    log_run: u64,
    stdout: Option<RawFd>,
    stderr: Option<RawFd>,
    start_report: Option<RawFd>,
    cgroup: Option<PathBuf>,
    session: Option<i32>,
    limits_missing: Vec<String>,
    probed_at: Option<IpAddr>,
    #[serde(default)]
    signalled: BTreeSet<(i32, u64)>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ConnectionState {
    fd: RawFd,
    greeted: bool,
    watching: bool,
    input: Vec<u8>,
    output: Vec<u8>,
    /// The id of the upgrade request, if it came on this connection.
    upgrade: Option<u64>,
}

impl Guard {
    /// Starts checking whether the new executable can read this state. The upgrade follows if it
    /// can.
    pub(super) fn check_upgrade(
        &mut self,
        now: Now,
        token: Token,
        id: u64,
        path: String,
    ) -> Result<(), Refusal> {
        if self.check.is_some() {
            return Err(Refusal::new("busy", "an upgrade is under way"));
        }
        if !path.starts_with('/') || path.contains('\0') {
            return Err(Refusal::new("bad_request", format!("path: {path:?} must be absolute")));
        }
        let argv = [path.clone(), "accepts".into(), STATE_VERSION.to_string()];
        let start = Start::helper(&argv, self.files);
        let (pid, report) = start
            .spawn()
            .map_err(|error| Refusal::new("upgrade_failed", format!("{path}: {error}")))?;
        self.children.insert(pid, Child::Check);
        self.check = Some(Check { pid, report, path, token, id, until: now.boot + CHECK_MS });
        Ok(())
    }

    pub(super) fn expire_check(&mut self, now: Now) {
        let Some(check) = self.check.take_if(|check| check.until <= now.boot) else { return };
        self.children.remove(&check.pid);
        signal(check.pid, libc::SIGKILL, true);
        self.upgrade_failed(&check, &format!("it did not answer within {CHECK_MS} ms"));
    }

    pub(super) fn check_ended(&mut self, status: WaitStatus) {
        let Some(check) = self.check.take() else { return };
        if let Some(failure) = check.report.failure() {
            return self.upgrade_failed(&check, &failure.detail);
        }
        if status != WaitStatus::Code(0) {
            let text = format!("it does not read state of version {STATE_VERSION} ({status:?})");
            return self.upgrade_failed(&check, &text);
        }
        let error = self.upgrade(&check);
        self.upgrade_failed(&check, &error.to_string());
    }

    fn upgrade_failed(&mut self, check: &Check, reason: &str) {
        let text = format!("{}: {reason}; the running guard continues", check.path);
        super::log_line(&text);
        if let Some(connection) = self.connections.get_mut(&check.token) {
            connection.refuse(check.id, Refusal::new("upgrade_failed", text));
        }
    }

    /// Re-executes as the new executable; returns only on failure.
    fn upgrade(&mut self, check: &Check) -> std::io::Error {
        let names: Vec<String> = self.replicas.keys().cloned().collect();
        let now = now();
        for name in &names {
            self.cancel_probe(name);
            if let Some(health) =
                self.replicas.get_mut(name).and_then(|entry| entry.replica.health.as_mut())
            {
                health.forget(now.boot);
            }
            self.refresh(name);
        }
        self.kill_commands();
        self.answer_all_waiting();
        self.send_changes();
        let result = self.save_state(check).and_then(|memfd| {
            self.keep_descriptors(true)?;
            keep_on_exec(&memfd, true)?;
            let argv = [check.path.clone(), "resume".into(), memfd.as_raw_fd().to_string()];
            Err(exec(&argv))
        });
        let error = match result {
            Ok(()) => std::io::Error::other("it returned"),
            Err(error) => error,
        };
        if let Err(other) = self.keep_descriptors(false) {
            super::log_line(&format!("descriptors stay open on exec: {other}"));
        }
        error
    }

    fn save_state(&self, check: &Check) -> std::io::Result<OwnedFd> {
        let memfd = memfd_create("zlayer-guard-state", MemfdFlags::CLOEXEC)?;
        let mut file = std::fs::File::from(memfd);
        let text = serde_json::to_vec(&self.state(check)).map_err(std::io::Error::other)?;
        file.write_all(&text)?;
        file.rewind()?;
        Ok(file.into())
    }

    fn state(&self, check: &Check) -> State {
        let replicas = self.replicas.values().map(|entry| ReplicaState {
            replica: entry.replica.clone(),
            log_run: entry.log_run,
            stdout: entry.stdout.as_ref().map(|output| output.fd.as_raw_fd()),
            stderr: entry.stderr.as_ref().map(|output| output.fd.as_raw_fd()),
            start_report: entry.start.as_ref().map(|(report, _)| report.0.as_raw_fd()),
            cgroup: match &entry.tree {
                Some(Tree::Cgroup(group)) => Some(group.path.clone()),
                _ => None,
            },
            session: match &entry.tree {
                Some(Tree::Session(session)) => Some(session.leader()),
                _ => None,
            },
            limits_missing: entry.limits_missing.clone(),
            probed_at: entry.probed_at,
            signalled: entry.signalled.clone(),
        });
        let connections = self.connections.iter().map(|(token, connection)| ConnectionState {
            fd: connection.stream.as_raw_fd(),
            greeted: connection.greeted,
            watching: connection.watching,
            input: connection.input.clone(),
            output: connection.output.clone(),
            upgrade: (*token == check.token).then_some(check.id),
        });
        State {
            version: STATE_VERSION,
            settings: self.settings.clone(),
            instance: self.instance.clone(),
            cgroup: self.subtree.as_ref().map(|subtree| subtree.path.clone()),
            controllers: self
                .subtree
                .as_ref()
                .map_or_default(|subtree| subtree.controllers.clone()),
            isolation: self.isolation.clone(),
            open_files: self.files.soft(),
            lock: self.lock.as_raw_fd(),
            listener: self.listener.as_raw_fd(),
            lease: self.lease,
            kept: self.kept.deadlines(),
            upgrades: self.upgrades + 1,
            ending: self.ending,
            replicas: replicas.collect(),
            connections: connections.collect(),
        }
    }

    fn keep_descriptors(&self, keep: bool) -> std::io::Result<()> {
        keep_on_exec(&self.lock, keep)?;
        keep_on_exec(&self.listener, keep)?;
        for entry in self.replicas.values() {
            if let Some((report, _)) = &entry.start {
                keep_on_exec(&report.0, keep)?;
            }
            for output in [&entry.stdout, &entry.stderr].into_iter().flatten() {
                keep_on_exec(&output.fd, keep)?;
            }
        }
        for connection in self.connections.values() {
            keep_on_exec(connection.stream.as_fd(), keep)?;
        }
        Ok(())
    }

    /// Restores the guard from the state that the previous executable left.
    pub(crate) fn resume(memfd: RawFd) -> std::io::Result<Self> {
        let signals = Signals::block()?;
        let mut text = Vec::new();
        std::fs::File::from(inherit(memfd)?).read_to_end(&mut text)?;
        let state = State::read(&text).map_err(std::io::Error::other)?;
        let subtree = state.cgroup.map(|path| Subtree { path, controllers: state.controllers });
        let mut guard = Self::new(Parts {
            settings: state.settings,
            instance: state.instance,
            subtree,
            isolation: state.isolation,
            files: OpenFiles::with_soft(state.open_files),
            lock: inherit(state.lock)?,
            listener: UnixListener::from(inherit(state.listener)?),
            signals,
            watcher: super::directory::watch_parent()?,
        })?;
        guard.lease = state.lease;
        guard.kept.set_deadlines(state.kept);
        guard.upgrades = state.upgrades;
        guard.ending = state.ending;
        for replica in state.replicas {
            guard.restore_replica(replica)?;
        }
        for connection in state.connections {
            let mut restored = Connection::new(UnixStream::from(inherit(connection.fd)?));
            restored.greeted = connection.greeted;
            restored.watching = connection.watching;
            restored.input = connection.input;
            restored.output = connection.output;
            if restored.watching {
                restored.changed.extend(guard.replicas.keys().cloned());
            }
            if let Some(id) = connection.upgrade {
                restored.answer(id, (), &[]);
            }
            guard.connect(restored);
        }
        let tokens: Vec<Token> = guard.connections.keys().copied().collect();
        let now = now();
        for token in tokens {
            guard.handle_requests(now, token);
        }
        Ok(guard)
    }

    fn restore_replica(&mut self, state: ReplicaState) -> std::io::Result<()> {
        let spec = &state.replica.spec;
        let name = spec.replica.clone();
        let log = LogWriter::resume(directory(&self.logs_dir(), &name, spec.fence));
        if !state.replica.is_ended() {
            self.kept.remove(&name, spec.fence);
        }
        let marks = marks(&self.instance, &name, spec.fence);
        let journal = Journal::for_lane(&self.settings.dir, spec);
        if let Some(pid) = state.replica.pid() {
            self.children.insert(pid, Child::Main { replica: name.clone() });
        }
        let mut entry = Entry::new(state.replica, log, journal);
        entry.log_run = state.log_run;
        entry.limits_missing = state.limits_missing;
        entry.probed_at = state.probed_at;
        entry.signalled = state.signalled;
        entry.start =
            state.start_report.map(inherit).transpose()?.map(|fd| (StartReport(fd), None));
        self.replicas.insert(name.clone(), Box::new(entry));
        let stdout = state.stdout.map(inherit).transpose()?;
        let stdout = stdout.and_then(|fd| self.watch_output(&name, Stream::Stdout, fd));
        let stderr = state.stderr.map(inherit).transpose()?;
        let stderr = stderr.and_then(|fd| self.watch_output(&name, Stream::Stderr, fd));
        if let Some(entry) = self.replicas.get_mut(&name) {
            entry.stdout = stdout;
            entry.stderr = stderr;
        }
        self.watch_start(&name);
        if let Some(path) = state.cgroup {
            self.watch_tree(&name, Tree::Cgroup(Cgroup::open(path)?));
        } else if let Some(leader) = state.session {
            self.watch_tree(&name, Tree::Session(Session::new(leader, marks)));
        }
        self.refresh(&name);
        Ok(())
    }
}
