//! Lists and signals the descendants of this process, using `/proc`.

use std::fs;

use super::kernel;
use crate::sys::process_table::{self, Process};

/// Returns all descendants. None are seen where `/proc` is missing or is another pid namespace's.
pub(super) fn members() -> Vec<Process> {
    let own_pid = std::process::id();
    if !fs::read_link("/proc/self")
        .is_ok_and(|link| link.as_os_str() == own_pid.to_string().as_str())
    {
        return Vec::new();
    }
    let table = process_table::all();
    // Zombies are included: a process whose first thread has ended looks like a zombie while its
    // other threads run.
    process_table::descendants(&table, own_pid as i32).iter().map(|pid| table[pid]).collect()
}

/// Sends a signal to `process`, unless its pid has been reused since it was listed.
pub(super) fn signal(process: Process, signal: i32) {
    if process_table::read(process.pid).is_some_and(|current| current.started == process.started) {
        kernel::signal(process.pid, signal);
    }
}

/// Kills all descendants. A process that is forked meanwhile is left for the next call.
pub(super) fn kill() {
    for process in members() {
        signal(process, libc::SIGKILL);
    }
}

/// Returns whether a process ignores a signal.
pub(super) fn ignores(pid: i32, signal: i32) -> bool {
    let status = fs::read(format!("/proc/{pid}/status")).unwrap_or_default();
    String::from_utf8_lossy(&status)
        .lines()
        .find_map(|line| u128::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok())
        .is_some_and(|mask| (1..=128).contains(&signal) && (mask >> (signal - 1)) & 1 == 1)
}
