//! The supervisor: the command's parent. It delivers signals, watches the lease, and waits until
//! the tree is empty.

use std::collections::BTreeSet;
use std::ffi::OsString;

use super::channel::{Channel, Report, Request};
use super::kernel::{self, Signals};
use super::relay::KILL_INTERVAL_MS;
use super::stop::{Cause, Stop};
use super::tree;
use crate::sys::clock;
use crate::sys::process_table::Process;

/// Maximum interval between clock checks, in milliseconds: the timeout of `poll` does not advance
/// during a suspend.
const POLL_MS: u64 = 100;

struct Supervisor<'a> {
    holder: &'a Channel,
    stop: Stop,
    /// The holder's process group.
    group: i32,
    main: i32,
    /// The exit code of the main process, once it has ended.
    code: Option<i32>,
    /// The processes that outlived the main one and got the stop signal, by pid and start time.
    stop_requested: BTreeSet<(i32, u64)>,
    /// The main process has just ended, perhaps of a signal to the group that the relay has not
    /// reported yet.
    awaits_flush: bool,
    is_lost: bool,
    is_killing: bool,
}

/// Runs the command until its tree is empty; returns the last report.
pub(super) fn run(
    mut signals: Signals,
    holder: &Channel,
    relay: Channel,
    stop: Stop,
    program: &OsString,
    arguments: &[OsString],
) -> Report {
    if clock::now().boot >= stop.lease.stop_at {
        holder.send(&Report::Lost);
        return Report::Ended { code: 0 };
    }
    let group = kernel::process_group(0);
    let main = match signals.spawn(program, arguments) {
        Ok(pid) => pid,
        Err(error) => return Report::NotStarted { reason: error.to_string() },
    };
    // `setsid` fails only for the leader of a process group, which a forked process is not.
    let _ = rustix::process::setsid();
    let mut supervisor = Supervisor {
        holder,
        stop,
        group,
        main,
        code: None,
        stop_requested: BTreeSet::new(),
        awaits_flush: false,
        is_lost: false,
        is_killing: false,
    };
    let mut relay = Some(relay);
    loop {
        let (requests, is_open) = relay.as_ref().map_or((Vec::new(), false), Channel::receive);
        let now = clock::now().boot;
        for request in requests {
            match request {
                Request::Lease(lease) => supervisor.stop.lease = lease,
                Request::Signal(signal) => supervisor.forward_signal(signal, false, now),
                // If this process got the signal too, it was sent by name, as `pkill zlayer` does,
                // and not to the group.
                Request::GroupSignal(signal) => {
                    supervisor.forward_signal(signal, !signals.take(signal), now);
                }
                Request::Flush => supervisor.handle_main_exit(now),
            }
        }
        if !is_open {
            relay = None;
            supervisor.terminate(now);
        }
        if let Some(code) = supervisor.reap(relay.as_ref()) {
            return Report::Ended { code };
        }
        let pause = supervisor.enforce(now);
        signals.wait(&[relay.as_ref()], pause);
    }
}

impl Supervisor<'_> {
    /// Reaps exited children; returns the exit code once the tree is empty.
    fn reap(&mut self, relay: Option<&Channel>) -> Option<i32> {
        let (ended, any_left) = kernel::reap(self.main);
        if let (Some(code), None) = (ended, self.code) {
            self.code = Some(code);
            if let (Some(relay), true) = (relay, any_left) {
                self.awaits_flush = true;
                relay.send(&Request::Flush);
            }
        }
        self.code.filter(|_| !any_left)
    }

    /// Decides whether the processes that outlived the main one may keep running.
    fn handle_main_exit(&mut self, now: u64) {
        let Some(code) = self.code else { return };
        self.awaits_flush = false;
        self.stop.main_ended(code, now);
        if self.stop.cause().is_none() {
            self.holder.send(&Report::Outlived);
        }
    }

    /// Enforces the lease and the stop timeout; returns the milliseconds until the next check.
    fn enforce(&mut self, now: u64) -> u64 {
        if now >= self.stop.lease.stop_at && !self.is_lost {
            self.is_lost = true;
            self.holder.send(&Report::Lost);
            self.terminate(now);
        }
        if now >= self.stop.kill_at() && !self.is_killing {
            self.is_killing = true;
            self.holder.send(&Report::Killing);
        }
        if self.is_killing {
            if self.code.is_none() {
                kernel::signal(self.main, libc::SIGKILL);
            }
            tree::kill();
            return KILL_INTERVAL_MS;
        }
        if let (Some(cause), Some(_)) = (self.stop.cause(), self.code) {
            self.stop_orphans(cause);
        }
        let lost_at = if self.is_lost { u64::MAX } else { self.stop.lease.stop_at };
        (lost_at.min(self.stop.kill_at()) - now).min(POLL_MS)
    }

    /// Begins a stop with SIGTERM, unless one has begun.
    fn terminate(&mut self, now: u64) {
        if self.stop.begin(Cause::TERM, now) && self.code.is_none() {
            self.request_stop(self.main, Cause::TERM);
        }
    }

    /// Delivers a signal that the holder got.
    fn forward_signal(&mut self, signal: i32, reached_group: bool, now: u64) {
        let main_runs = self.code.is_none();
        let mut cause = Cause { signal, reached_group };
        let was_stopping = self.stop.cause().is_some();
        // Send keyboard signals to the whole group, as a terminal does: a shell acts on them only
        // after its child has.
        if !reached_group && [libc::SIGINT, libc::SIGQUIT].contains(&signal) {
            let members = tree::members();
            cause.reached_group = !members.is_empty();
            for process in members.into_iter().filter(|process| self.is_in_group(process.pid)) {
                tree::signal(process, signal);
            }
        }
        let is_stop = self.stop.signalled(cause, reached_group && main_runs, now);
        if main_runs && is_stop {
            self.request_stop(self.main, cause);
        } else if main_runs {
            if !self.already_received(self.main, cause) {
                kernel::signal(self.main, signal);
            }
        } else if !self.awaits_flush && (was_stopping || !is_stop) {
            // The main process has exited, so signal its orphans instead. For example, a daemon
            // gets its SIGHUP this way.
            for orphan in tree::members().into_iter().filter(is_child) {
                if !self.already_received(orphan.pid, cause) {
                    tree::signal(orphan, signal);
                }
            }
        }
    }

    /// Sends the stop's signal to each process whose parent has ended. Other processes are left to
    /// their parent: a Celery worker finishes its tasks only if its pool is not signalled.
    fn stop_orphans(&mut self, cause: Cause) {
        for process in tree::members().into_iter().filter(is_child) {
            if self.stop_requested.insert((process.pid, process.started)) {
                self.request_stop(process.pid, cause);
            }
        }
    }

    /// Asks one process to stop.
    fn request_stop(&self, pid: i32, cause: Cause) {
        if tree::ignores(pid, cause.signal) {
            // A shell's background jobs ignore SIGINT, and those under nohup SIGHUP.
            kernel::signal(pid, libc::SIGTERM);
        } else if !self.already_received(pid, cause) {
            kernel::signal(pid, cause.signal);
        }
        // A suspended process could not handle the signal.
        kernel::signal(pid, libc::SIGCONT);
    }

    /// Whether the signal has reached this process through its group.
    fn already_received(&self, pid: i32, cause: Cause) -> bool {
        cause.reached_group && self.is_in_group(pid)
    }

    fn is_in_group(&self, pid: i32) -> bool {
        kernel::process_group(pid) == self.group
    }
}

fn is_child(process: &Process) -> bool {
    process.parent == std::process::id() as i32
}
