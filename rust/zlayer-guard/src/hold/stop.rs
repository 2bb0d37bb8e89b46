//! When the command is stopped and killed, and with which signal. This module reads no clock and
//! makes no system call.

use super::channel::Lease;

/// Signals that end the whole tree if they end its main process.
pub(super) const ENDING: [i32; 4] = [libc::SIGTERM, libc::SIGINT, libc::SIGQUIT, libc::SIGHUP];

/// A signal that the command was given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Cause {
    pub(super) signal: i32,
    /// Every process in the holder's group has already received the signal.
    pub(super) reached_group: bool,
}

impl Cause {
    pub(super) const TERM: Self = Self { signal: libc::SIGTERM, reached_group: false };
}

/// The stop policy of a command. Times are milliseconds.
#[derive(Debug)]
pub(super) struct Stop {
    timeout: u64,
    pub(super) lease: Lease,
    /// The stop that has begun, and when.
    begun: Option<(Cause, u64)>,
    /// The last signal that was passed on, and when: the main process may end because of it.
    last: Option<(Cause, u64)>,
}

impl Stop {
    pub(super) const fn new(timeout: u64, lease: Lease) -> Self {
        Self { timeout, lease, begun: None, last: None }
    }

    /// The cause of the stop, once one has begun.
    pub(super) fn cause(&self) -> Option<Cause> {
        self.begun.map(|(cause, _)| cause)
    }

    /// Begins a stop; returns false if one had begun already.
    pub(super) fn begin(&mut self, cause: Cause, now: u64) -> bool {
        let is_new = self.begun.is_none();
        self.begun.get_or_insert((cause, now));
        is_new
    }

    /// Records a signal that the holder received; returns whether it requests a stop. SIGINT does
    /// not if the main process got it from the terminal: a shell, a debugger or psql handles Ctrl-C
    /// and continues.
    pub(super) fn signalled(&mut self, cause: Cause, is_typed: bool, now: u64) -> bool {
        let is_stop = cause.signal == libc::SIGTERM || (cause.signal == libc::SIGINT && !is_typed);
        if is_stop {
            self.begin(cause, now);
        }
        self.last = Some((cause, now));
        is_stop
    }

    /// Records the exit of the main process. Its children may keep running, as a daemon does, only
    /// if it succeeded without being signalled.
    pub(super) fn main_ended(&mut self, code: i32, now: u64) {
        match self.last.filter(|(_, at)| now <= at.saturating_add(self.timeout)) {
            Some((cause, _)) if ENDING.contains(&cause.signal) => self.begin(cause, now),
            _ => code != 0 && self.begin(Cause::TERM, now),
        };
    }

    /// When all processes are killed: at the stop's timeout, and in any case before another holder
    /// can get the lock.
    pub(super) fn kill_at(&self) -> u64 {
        let timeout = self.begun.map_or(u64::MAX, |(_, at)| at.saturating_add(self.timeout));
        timeout.min(self.lease.kill_at)
    }
}
