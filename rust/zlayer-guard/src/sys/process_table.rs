//! All processes of the machine, from `/proc`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use crate::policy::container::{INIT_NAME, LAUNCHER_NAME};

/// One process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) pid: i32,
    pub(crate) parent: i32,
    pub(crate) session: i32,
    /// The state letter: `Z` is a zombie, and `D` is blocked in the kernel.
    pub(crate) state: char,
    pub(crate) threads: u32,
    /// Start time in ticks since boot. Together with the pid, it identifies a process uniquely.
    pub(crate) started: u64,
    /// The process is a launcher or a container's init. Both exit with the program that they serve.
    pub(crate) is_auxiliary: bool,
}

/// Reads one process; `None` if it does not exist.
pub(crate) fn read(pid: i32) -> Option<Process> {
    let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
    parse(pid, &String::from_utf8_lossy(&stat))
}

fn parse(pid: i32, stat: &str) -> Option<Process> {
    // The program's name is in parentheses, and may itself contain parentheses and spaces.
    let mut fields = stat[stat.rfind(')')? + 1..].split_ascii_whitespace();
    let state = fields.next()?.chars().next()?;
    let parent = fields.next()?.parse().ok()?;
    let session = fields.nth(1)?.parse().ok()?;
    let threads = fields.nth(13)?.parse().ok()?;
    let started = fields.nth(1)?.parse().ok()?;
    let name = stat.get(stat.find('(')? + 1..stat.rfind(')')?)?;
    let is_auxiliary = [LAUNCHER_NAME, INIT_NAME].contains(&name);
    Some(Process { pid, parent, session, state, threads, started, is_auxiliary })
}

/// Reads all processes, by pid.
pub(crate) fn all() -> BTreeMap<i32, Process> {
    let Ok(entries) = fs::read_dir("/proc") else { return BTreeMap::new() };
    entries
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<i32>().ok())
        .filter_map(|pid| read(pid).map(|process| (pid, process)))
        .collect()
}

/// Pids of the children of a single-threaded process, including adopted orphans. Much faster than
/// [`all`], but empty if the kernel does not provide the list.
pub(crate) fn children(pid: i32) -> Vec<i32> {
    let text = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
    text.split_ascii_whitespace().filter_map(|pid| pid.parse().ok()).collect()
}

/// Number of forks since boot. If it is the same before and after a scan, the scan missed no
/// process.
pub(crate) fn forks() -> Option<u64> {
    let text = fs::read_to_string("/proc/stat").ok()?;
    text.lines().find_map(|line| line.strip_prefix("processes "))?.trim().parse().ok()
}

/// All processes below `root`, without it.
pub(crate) fn descendants(table: &BTreeMap<i32, Process>, root: i32) -> BTreeSet<i32> {
    let mut children: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for process in table.values() {
        children.entry(process.parent).or_default().push(process.pid);
    }
    let mut descendants = BTreeSet::new();
    let mut pending = vec![root];
    while let Some(parent) = pending.pop() {
        for &child in children.get(&parent).into_iter().flatten() {
            if descendants.insert(child) {
                pending.push(child);
            }
        }
    }
    descendants
}

/// Kills `process`, unless its pid has been reused.
pub(crate) fn kill(process: Process) {
    signal(process, libc::SIGKILL);
}

/// Sends a signal to `process`, unless its pid has been reused.
pub(crate) fn signal(process: Process, signal: i32) {
    let Some(pid) = Pid::from_raw(process.pid) else { return };
    let Ok(fd) = pidfd_open(pid, PidfdFlags::empty()) else { return };
    if read(process.pid).is_none_or(|current| current.started != process.started) {
        return;
    }
    match Signal::from_named_raw(signal) {
        // A process that has already exited is no error.
        Some(signal) => _ = pidfd_send_signal(&fd, signal),
        // A real-time signal has no name.
        None => super::process::signal(process.pid, signal, false),
    }
}

/// Whether the process with this pid and start time is still running.
pub(crate) fn is_alive(pid: i32, started: u64) -> bool {
    read(pid).is_some_and(|process| process.started == started && process.state != 'Z')
}

/// Whether the process runs a guard's executable, as a child does until it starts its program.
pub(crate) fn runs_guard(pid: i32) -> bool {
    let program = fs::read_link(format!("/proc/{pid}/exe")).unwrap_or_default();
    program.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"zlayer-guard"))
}

#[cfg(test)]
#[allow(clippy::expect_used)] // A test fails by panicking.
mod tests {
    use super::{parse, read};

    #[test]
    fn a_name_with_parentheses_is_read() {
        let stat = "42 (a) S 1) (b) R 7 8 9 0 -1 4 1 2 3 4 5 6 7 8 20 0 3 0 12345 99";
        let process = parse(42, stat).expect("it is whole");
        assert_eq!((process.parent, process.session, process.state), (7, 9, 'R'));
        assert_eq!((process.threads, process.started), (3, 12_345));
    }

    #[test]
    fn the_own_process_is_found() {
        let own_pid = std::process::id() as i32;
        assert_eq!(read(own_pid).map(|process| process.pid), Some(own_pid));
        assert!(super::all().contains_key(&own_pid));
    }
}
