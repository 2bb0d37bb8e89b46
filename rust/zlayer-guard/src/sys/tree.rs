//! All processes of one run of a replica.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::cgroup::Cgroup;
use super::marks;
use super::process_table::{self, Process};
use crate::policy::exit::OutOfMemory;

/// How the processes of a run are tracked.
#[derive(Debug)]
pub(crate) enum Tree {
    /// A cgroup: nothing can leave it.
    Cgroup(Cgroup),
    /// Without a cgroup: by session, ancestry, and the marks in their environment.
    Session(Session),
}

impl Tree {
    /// Kills all processes of the tree.
    pub(crate) fn kill(&mut self, leader: Option<i32>) {
        match self {
            Self::Cgroup(group) => {
                group.kill();
                // A leader that has not yet moved itself into the cgroup is still outside it.
                leader.and_then(process_table::read).into_iter().for_each(process_table::kill);
            }
            Self::Session(session) => session.kill(),
        }
    }

    /// Whether no process is left. Zombies do not count.
    pub(crate) fn is_empty(&mut self) -> bool {
        match self {
            Self::Cgroup(group) => group.is_empty(),
            Self::Session(session) => session.is_empty(),
        }
    }

    /// Whether a run whose main process was reaped certainly left no process. False if only a full
    /// scan could tell.
    ///
    /// Any surviving process is an orphan or descends from one. The kernel reparents orphans to the
    /// guard's parent, which is the subreaper, so checking that process's children is enough.
    pub(crate) fn has_no_orphans(&self) -> bool {
        let reaper = std::os::unix::process::parent_id() as i32;
        let guard = std::process::id() as i32;
        let children = process_table::children(reaper);
        if children == [guard] {
            return true;
        }
        let Self::Session(session) = self else { return false };
        // Other replicas may have orphans. The list is whole only if none of them ended while it
        // was read.
        let is_older =
            |pid| process_table::read(pid).is_some_and(|process| process.started < session.since);
        children.contains(&guard)
            && children.iter().all(|&pid| pid == guard || is_older(pid))
            && children == process_table::children(reaper)
    }

    /// The current processes. Without a cgroup they are remembered, so that they are still found
    /// after their parent exits.
    pub(crate) fn processes(&mut self) -> Vec<Process> {
        match self {
            Self::Cgroup(group) => {
                group.pids().into_iter().filter_map(process_table::read).collect()
            }
            Self::Session(session) => session.members(),
        }
    }

    /// Up to eight processes that are left, each with its state.
    pub(crate) fn left(&mut self) -> Vec<(i32, char)> {
        self.processes().into_iter().take(8).map(|process| (process.pid, process.state)).collect()
    }

    /// The OOM kills in this run, if any.
    pub(crate) fn out_of_memory(&self) -> Option<OutOfMemory> {
        match self {
            Self::Cgroup(group) => group.out_of_memory(),
            Self::Session(_) => None,
        }
    }

    /// Removes the run's cgroup, if it has one.
    pub(crate) fn remove(&self) -> std::io::Result<()> {
        match self {
            Self::Cgroup(group) => group.remove(),
            Self::Session(_) => Ok(()),
        }
    }
}

/// Maximum number of process table scans for one kill. The kill is repeated soon anyway.
const KILL_SCANS_MAX: usize = 8;

/// Consecutive scans without an orphan that show that none is left. One scan may miss an orphan.
/// Scans are counted, not milliseconds, because a busy machine gives the guard little CPU time.
const QUIET_SCANS: u32 = 40;

/// Maximum number of orphan scans in one call: the guard does nothing else meanwhile.
const ORPHAN_SCANS_MAX: u32 = 300;

/// Interval between orphan scans.
const ORPHAN_INTERVAL: Duration = Duration::from_micros(200);

/// A tree without a cgroup. All of it descends from the watching process, which is the reaper of
/// orphans.
#[derive(Debug)]
pub(crate) struct Session {
    leader: i32,
    reaper: i32,
    marks: Vec<String>,
    /// The leader's start time: no older process is a member.
    since: u64,
    /// The known members, each with its start time.
    seen: BTreeMap<i32, u64>,
    /// Killed processes, each with its start time. They can't fork any more, however long they take
    /// to exit.
    killed: BTreeSet<(i32, u64)>,
}

impl Session {
    pub(crate) fn new(leader: i32, marks: Vec<String>) -> Self {
        let started = process_table::read(leader).map(|process| process.started);
        Self {
            leader,
            reaper: std::os::unix::process::parent_id() as i32,
            marks,
            since: started.unwrap_or(0),
            seen: started.map(|started| (leader, started)).into_iter().collect(),
            killed: BTreeSet::new(),
        }
    }

    /// Builds the tree of processes that an earlier guard started; `None` if `members` is empty.
    pub(crate) fn from_members(members: &[Process], marks: Vec<String>) -> Option<Self> {
        let oldest = members.iter().min_by_key(|process| process.started)?;
        let seen = members.iter().map(|process| (process.pid, process.started)).collect();
        Some(Self { seen, ..Self::new(oldest.pid, marks) })
    }

    pub(crate) const fn leader(&self) -> i32 {
        self.leader
    }

    /// Returns the current members. One scan can miss a process whose parent exits while the table
    /// is read.
    fn members(&mut self) -> Vec<Process> {
        let table = process_table::all();
        let below = process_table::descendants(&table, self.reaper);
        self.seen.retain(|pid, started| {
            table.get(pid).is_some_and(|process| process.started == *started)
        });
        let roots: Vec<Process> = table
            .values()
            .copied()
            .filter(|process| {
                self.seen.contains_key(&process.pid)
                    || (process.session == self.leader && below.contains(&process.pid))
                    || (process.started >= self.since
                        // The marks of a blocked process are slow to read. Unless it is an orphan,
                        // it is found through its parent.
                        && (process.state != 'D' || process.parent == self.reaper)
                        && marks::has_all(*process, &self.marks))
            })
            .collect();
        for root in roots {
            self.seen.insert(root.pid, root.started);
            for pid in process_table::descendants(&table, root.pid) {
                self.seen.insert(pid, table[&pid].started);
            }
        }
        self.seen.keys().map(|pid| table[pid]).filter(|process| process.state != 'Z').collect()
    }

    /// Returns the members among the orphans. This scan is fast enough to catch a process that
    /// keeps forking and exiting, which a scan of the whole table misses.
    fn orphans(&self) -> Vec<Process> {
        let children =
            process_table::children(self.reaper).into_iter().filter_map(process_table::read);
        let is_member = |process: &Process| {
            process.state != 'Z'
                && process.started >= self.since
                && !self.killed.contains(&(process.pid, process.started))
                && (self.seen.get(&process.pid) == Some(&process.started)
                    || process.session == self.leader
                    || marks::has_all(*process, &self.marks))
        };
        children.filter(is_member).collect()
    }

    /// Scans the orphans until none has appeared for a while, calling `on_orphan` for each; returns
    /// whether there were any.
    fn watch_orphans(&self, mut on_orphan: impl FnMut(Process)) -> bool {
        let mut quiet = 0;
        let mut saw_orphan = false;
        for _ in 0..ORPHAN_SCANS_MAX {
            quiet += 1;
            for orphan in self.orphans() {
                on_orphan(orphan);
                quiet = 0;
                saw_orphan = true;
            }
            if quiet == QUIET_SCANS {
                break;
            }
            std::thread::sleep(ORPHAN_INTERVAL);
        }
        saw_orphan
    }

    /// Whether no member is left: a scan finds none, and either nothing forked during the scan, or
    /// no orphan appears after it.
    fn is_empty(&mut self) -> bool {
        let before = process_table::forks();
        if !self.members().is_empty() {
            return false;
        }
        before.is_some() && before == process_table::forks() || !self.watch_orphans(|_| {})
    }

    fn kill(&mut self) {
        // Repeat while new members appear: a process may fork between the scan and the signal.
        for _ in 0..KILL_SCANS_MAX {
            let before = process_table::forks();
            let members = self.members();
            let known = self.killed.len();
            self.killed.extend(members.iter().map(|process| (process.pid, process.started)));
            let no_new_members = self.killed.len() == known;
            members.into_iter().for_each(process_table::kill);
            let nothing_forked = before.is_some() && before == process_table::forks();
            let is_over = nothing_forked || !self.watch_orphans(process_table::kill);
            if no_new_members && is_over {
                return;
            }
        }
    }
}
