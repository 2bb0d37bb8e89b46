//! The guard's state and its event loop.

mod abandoned;
mod address;
mod callers;
mod check;
mod command;
pub(crate) mod connection;
mod containers;
pub(crate) mod directory;
mod entry;
mod folder_watches;
mod inputs;
mod journal;
mod lane_changes;
mod lanes;
mod lifecycle;
mod log_requests;
mod output;
mod own_log;
mod probes;
mod requests;
mod spare_folder;
mod starts;
mod stopping;
mod survivors;
pub(crate) mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixListener;
use std::path::PathBuf;

use rustix::process::{Pid, WaitOptions, waitpid};
use serde::{Deserialize, Serialize};

use self::abandoned::Abandoned;
use self::check::Check;
use self::command::Command;
use self::connection::Connection;
use self::entry::Entry;
use self::folder_watches::FolderWatches;
use self::lane_changes::LaneChanges;
pub(crate) use self::own_log::log_line;
use crate::logs::kept::RetainedLogs;
use crate::logs::{MAX_RECORD, Stream};
use crate::policy::lease::Lease;
use crate::policy::phase::ReplicaEvent;
use crate::policy::{Chance, Now};
use crate::sys::cgroup::Subtree;
use crate::sys::clock::{Timer, now};
use crate::sys::listeners::Listeners;
use crate::sys::poller::{Poller, READ, Token};
use crate::sys::process::{OpenFiles, reap};
use crate::sys::signals::Signals;
use crate::wire::message::Isolation;

/// The guard's command-line settings.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// The directory of the guard's socket, its lock and the logs.
    pub(crate) dir: PathBuf,
    /// Maximum total size of all logs, in bytes.
    pub(crate) logs_cap: u64,
    pub(crate) cgroup: CgroupChoice,
    /// Time without replicas or connections after which the guard exits, in milliseconds.
    #[serde(default = "idle_default")]
    pub(crate) idle_ms: u64,
}

/// The default idle time. A restarting daemon normally reconnects sooner, and otherwise starts a
/// new guard.
pub(crate) const fn idle_default() -> u64 {
    60_000
}

/// Where the guard creates its cgroup subtree.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CgroupChoice {
    /// Below the guard's own cgroup.
    Auto,
    /// Use no cgroups.
    None,
    /// Below the cgroup at this path.
    Below(PathBuf),
}

/// The event source behind a polled descriptor.
#[derive(Debug, Clone)]
enum Source {
    Listener,
    Signals,
    Timer,
    Watcher,
    Connection,
    Output { replica: String, stream: Stream },
    Start { replica: String },
    Tree { replica: String },
    Probe { replica: String },
}

/// The role of a child process of the guard.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Child {
    Main { replica: String },
    Probe { replica: String },
    Check,
}

/// The guard's state: its replicas, its connections and the sources of its event loop.
pub(crate) struct Guard {
    settings: Settings,
    instance: String,
    subtree: Option<Subtree>,
    isolation: Isolation,
    files: OpenFiles,
    lock: OwnedFd,
    listener: UnixListener,
    signals: Signals,
    timer: Timer,
    /// A pidfd through which the poller reports the exit of the watching process.
    watcher: OwnedFd,
    listeners: Listeners,
    poller: Poller,
    sources: BTreeMap<Token, Source>,
    connections: BTreeMap<Token, Connection>,
    /// Boxed: the nodes of the map are about half empty, and an entry is large.
    replicas: BTreeMap<String, Box<Entry>>,
    children: BTreeMap<i32, Child>,
    /// The commands of callers, by the pid of their main process.
    commands: BTreeMap<i32, Command>,
    /// Lanes whose output is not read, because their tasks wait for a reader.
    held: BTreeSet<String>,
    /// The next deadline of each replica, in order of time.
    due: BTreeSet<(u64, String)>,
    abandoned: Abandoned,
    kept: RetainedLogs,
    lane_changes: LaneChanges,
    folder_watches: FolderWatches,
    /// When the total size of the logs is checked next.
    cap_due: Option<u64>,
    lease: Lease,
    chance: Chance,
    check: Option<Check>,
    /// Reused buffer for reading replicas' output.
    buffer: Vec<u8>,
    upgrades: u32,
    /// When the idle guard exits.
    idle_until: Option<u64>,
    ending: bool,
}

/// The settings and kernel resources from which a guard is built.
pub(crate) struct Parts {
    pub(crate) settings: Settings,
    pub(crate) instance: String,
    pub(crate) subtree: Option<Subtree>,
    pub(crate) isolation: Isolation,
    pub(crate) files: OpenFiles,
    pub(crate) lock: OwnedFd,
    pub(crate) listener: UnixListener,
    pub(crate) signals: Signals,
    pub(crate) watcher: OwnedFd,
}

impl Guard {
    /// A guard without replicas.
    pub(crate) fn new(parts: Parts) -> std::io::Result<Self> {
        let timer = Timer::new()?;
        let mut poller = Poller::new()?;
        let mut sources = BTreeMap::new();
        sources.insert(poller.add(&parts.listener, READ)?, Source::Listener);
        sources.insert(poller.add(&parts.signals, READ)?, Source::Signals);
        sources.insert(poller.add(&timer, READ)?, Source::Timer);
        sources.insert(poller.add(&parts.watcher, READ)?, Source::Watcher);
        let now = now();
        let kept = RetainedLogs::scan(parts.settings.dir.join("logs"), now);
        Ok(Self {
            settings: parts.settings,
            instance: parts.instance,
            subtree: parts.subtree,
            isolation: parts.isolation,
            files: parts.files,
            lock: parts.lock,
            listener: parts.listener,
            signals: parts.signals,
            timer,
            watcher: parts.watcher,
            listeners: Listeners::default(),
            poller,
            sources,
            connections: BTreeMap::new(),
            replicas: BTreeMap::new(),
            children: BTreeMap::new(),
            commands: BTreeMap::new(),
            held: BTreeSet::new(),
            due: BTreeSet::new(),
            abandoned: Abandoned::default(),
            kept,
            lane_changes: LaneChanges::default(),
            folder_watches: FolderWatches::default(),
            cap_due: Some(now.boot),
            lease: Lease::default(),
            chance: Chance::new(now.unix ^ u64::from(std::process::id()) << 32),
            check: None,
            buffer: vec![0; MAX_RECORD],
            upgrades: 0,
            idle_until: None,
            ending: false,
        })
    }

    /// Runs the event loop until shutdown was requested and all replicas have ended.
    pub(crate) fn run(mut self) -> std::io::Result<()> {
        let mut events = Vec::new();
        if self.upgrades == 0 {
            self.discard_containers();
        }
        // Children may have exited before the signal descriptor was set up.
        self.reap(now());
        loop {
            self.tick_commands(now());
            self.send_changes();
            self.release_output(now());
            if self.ending && self.replicas.values().all(|entry| entry.replica.is_ended()) {
                break;
            }
            if self.has_been_idle(now()) {
                log_line("it ends: it has no replica, and no daemon");
                break;
            }
            self.timer.arm(self.deadline())?;
            events.clear();
            self.poller.wait(&mut events)?;
            let now = now();
            // Deadlines come first: a flood of output must not make a fence late.
            self.tick(now);
            for &(token, _) in &events {
                let Some(source) = self.sources.get(&token).cloned() else { continue };
                match source {
                    Source::Listener => self.accept(),
                    Source::Signals => self.handle_signals(now),
                    Source::Timer => self.timer.fired(),
                    Source::Watcher => self.watcher_ended(now),
                    Source::Connection => self.serve(now, token),
                    Source::Output { replica, stream } => self.read_output(now, &replica, stream),
                    Source::Start { replica } => self.check_started(now, &replica),
                    Source::Tree { replica } => self.check_tree_empty(now, &replica),
                    Source::Probe { replica } => self.continue_probe(now, &replica),
                }
            }
        }
        self.send_changes();
        if let Some(subtree) = &self.subtree {
            Subtree::destroy(&subtree.path);
        }
        if let Some(pid) = self.discard_containers().and_then(Pid::from_raw) {
            let _ = waitpid(Some(pid), WaitOptions::empty());
        }
        Ok(())
    }

    /// Whether the guard has had no replicas and no connections for its idle time.
    fn has_been_idle(&mut self, now: Now) -> bool {
        if !self.replicas.is_empty() || !self.connections.is_empty() {
            self.idle_until = None;
            return false;
        }
        now.boot >= *self.idle_until.get_or_insert(now.boot + self.settings.idle_ms)
    }

    fn deadline(&self) -> Option<u64> {
        let replica = self.due.first().map(|(at, _)| *at);
        let follow = self.connections.values().filter_map(Connection::deadline).min();
        let check = self.check.as_ref().map(|check| check.until);
        let timers = [self.kept.deadline(), self.cap_due, self.idle_until, self.lane_changes.due];
        let command = self.commands.values().filter_map(Command::deadline).min();
        let hold = self.held.iter().filter_map(|name| Some(self.replicas.get(name)?.hold.1)).min();
        timers
            .into_iter()
            .chain([replica, follow, check, command, hold, self.abandoned.due])
            .flatten()
            .min()
    }

    fn tick(&mut self, now: Now) {
        // Handle each deadline once per round: one that is due again immediately waits until after
        // the pending events.
        let later = self.due.split_off(&(now.boot + 1, String::new()));
        // Remove the deadlines here, so that a removed replica's deadline can't stay due for ever.
        for (at, name) in std::mem::replace(&mut self.due, later) {
            let Some(entry) = self.replicas.get_mut(&name) else { continue };
            entry.due.take_if(|due| *due == at);
            self.reap_exited_task(now, &name);
            self.check_started(now, &name);
            self.abandon_probe(now, &name);
            self.drive(now, &name, ReplicaEvent::Tick);
        }
        self.abandoned.tick(now);
        self.notify_watchers_of_task_progress(now);
        self.answer_expired_follows(now);
        self.expire_check(now);
        self.prune_logs(now);
    }

    fn handle_signals(&mut self, now: Now) {
        for signal in self.signals.take() {
            match signal {
                libc::SIGCHLD => self.reap(now),
                libc::SIGTERM => self.shut_down(now, None),
                // Ignore the terminal's signals, SIGINT and SIGHUP.
                _ => {}
            }
        }
    }

    fn reap(&mut self, now: Now) {
        let ended = reap();
        let mut checked = None;
        for (pid, status, usage) in &ended {
            match self.children.remove(pid) {
                Some(Child::Main { replica }) => self.main_ended(now, &replica, *status, *usage),
                Some(Child::Probe { replica }) => self.exec_probe_ended(now, &replica, *status),
                Some(Child::Check) => checked = Some(*status),
                // A caller's command, or an orphan of a replica.
                None => self.command_ended(now, *pid, *status),
            }
        }
        if !ended.is_empty() {
            self.check_sessions_empty(now);
        }
        // Upgrade last: the new executable could not reap the children that were already reaped
        // here.
        if let Some(status) = checked {
            self.check_ended(status);
        }
    }

    /// Stops all replicas after the watching process has exited: nothing would kill them if this
    /// guard died too.
    fn watcher_ended(&mut self, now: Now) {
        log_line("the watching process is gone: every replica is stopped");
        self.poller.remove(&self.watcher);
        self.shut_down(now, None);
    }

    fn logs_dir(&self) -> PathBuf {
        self.settings.dir.join("logs")
    }
}
