//! System calls of the relay and the supervisor. Unlike the guard of a worker, they need no pidfds.

// `fork`, `signalfd` and the signal mask have no safe wrapper.
#![allow(unsafe_code)]

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd, FromRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::channel::Channel;
use crate::sys::clock;

/// A signal that arrived here at most this many milliseconds ago counts as the same signal that the
/// holder received.
const SAME_SIGNAL_MS: u64 = 2_000;

/// All signals of this process, blocked and read from a descriptor.
pub(super) struct Signals {
    fd: OwnedFd,
    /// The caller's mask, and its action for SIGCHLD: the command gets both.
    inherited: (libc::sigset_t, libc::sighandler_t),
    /// When each signal last arrived.
    arrived: BTreeMap<i32, u64>,
}

impl Signals {
    pub(super) fn block_all() -> io::Result<Self> {
        // SAFETY: the sets are plain values that the calls only read and write.
        let (fd, inherited) = unsafe {
            let mut all: libc::sigset_t = std::mem::zeroed();
            let mut before: libc::sigset_t = std::mem::zeroed();
            libc::sigfillset(&raw mut all);
            libc::sigprocmask(libc::SIG_BLOCK, &raw const all, &raw mut before);
            // While SIGCHLD is ignored, the kernel keeps no exit status.
            let on_child = libc::signal(libc::SIGCHLD, libc::SIG_DFL);
            let flags = libc::SFD_CLOEXEC | libc::SFD_NONBLOCK;
            (libc::signalfd(-1, &raw const all, flags), (before, on_child))
        };
        if fd < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the kernel has just given this descriptor to us alone.
        let fd = unsafe { OwnedFd::from_raw_fd(fd) };
        Ok(Self { fd, inherited, arrived: BTreeMap::new() })
    }

    /// Waits for a signal or a message, `ms` milliseconds at most.
    pub(super) fn wait(&mut self, channels: &[Option<&Channel>], ms: u64) {
        let mut fds: Vec<PollFd<'_>> = channels
            .iter()
            .flatten()
            .copied()
            .map(Channel::as_fd)
            .chain([self.fd.as_fd()])
            .map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN))
            .collect();
        let limit =
            Timespec { tv_sec: (ms / 1_000) as i64, tv_nsec: (ms % 1_000) as i64 * 1_000_000 };
        // After an error, as after a timeout, the caller checks everything again.
        let _ = poll(&mut fds, Some(&limit));
        self.read();
    }

    /// Returns whether this process got the signal just now. Each arrival counts once.
    pub(super) fn take(&mut self, signal: i32) -> bool {
        self.read();
        self.arrived.remove(&signal).is_some_and(|at| clock::now().boot < at + SAME_SIGNAL_MS)
    }

    fn read(&mut self) {
        let mut info = [0_u8; size_of::<libc::signalfd_siginfo>()];
        while matches!(rustix::io::read(&self.fd, &mut info), Ok(length) if length == info.len()) {
            let signal = i32::from_ne_bytes([info[0], info[1], info[2], info[3]]);
            self.arrived.insert(signal, clock::now().boot);
        }
    }

    /// Starts the command with the signal settings that this process inherited; returns its pid.
    /// The command is killed if this process dies.
    pub(super) fn spawn(&self, program: &OsString, arguments: &[OsString]) -> io::Result<i32> {
        let (mask, on_child) = self.inherited;
        let parent = std::process::id() as i32;
        let prepare = move || {
            // SAFETY: plain system calls.
            unsafe {
                libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
                if libc::getppid() != parent {
                    libc::_exit(127);
                }
                libc::signal(libc::SIGCHLD, on_child);
                libc::sigprocmask(libc::SIG_SETMASK, &raw const mask, std::ptr::null_mut());
            }
            Ok(())
        };
        let mut command = Command::new(program);
        // SAFETY: this process has one thread, so the child's memory is consistent; the closure
        // makes system calls alone.
        unsafe { command.args(arguments).pre_exec(prepare) };
        command.spawn().map(|child| child.id() as i32)
    }
}

/// Makes this process the parent of every orphan below it.
pub(super) fn adopt_orphans() {
    // SAFETY: a plain system call. Where an emulator lacks it, the command still runs, and its
    // orphans are not seen.
    unsafe { libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1) };
}

/// Returns the child's pid in the parent, and none in the child.
pub(super) fn fork() -> io::Result<Option<i32>> {
    // SAFETY: this process has one thread.
    match unsafe { libc::fork() } {
        -1 => Err(io::Error::last_os_error()),
        0 => Ok(None),
        pid => Ok(Some(pid)),
    }
}

/// Sends a signal to one process. A process that has already exited is not an error.
pub(super) fn signal(pid: i32, signal: i32) {
    if pid > 0 {
        // SAFETY: a plain system call.
        unsafe { libc::kill(pid, signal) };
    }
}

/// Returns the process group of a process; pid 0 means this process.
pub(super) fn process_group(pid: i32) -> i32 {
    // SAFETY: a plain system call.
    unsafe { libc::getpgid(pid) }
}

/// Reaps the children that have exited. Returns the exit code of `pid`, as a shell would report it,
/// if it is among them, and whether any child is left.
pub(super) fn reap(pid: i32) -> (Option<i32>, bool) {
    let mut code = None;
    loop {
        let mut status = 0;
        // SAFETY: a plain system call that writes `status`.
        match unsafe { libc::waitpid(-1, &raw mut status, libc::WNOHANG | libc::__WALL) } {
            -1 => return (code, false),
            0 => return (code, true),
            ended if ended != pid => {}
            _ if libc::WIFSIGNALED(status) => code = Some(128 + libc::WTERMSIG(status)),
            _ => code = Some(libc::WEXITSTATUS(status)),
        }
    }
}
