//! Signals as events: blocked, and read from a descriptor.

// `signalfd` and the mask have no safe wrapper.
#![allow(unsafe_code)]

use std::os::fd::{AsFd, BorrowedFd, FromRawFd, OwnedFd};

/// The signals that the guard takes as events.
const HANDLED: [i32; 4] = [libc::SIGCHLD, libc::SIGTERM, libc::SIGINT, libc::SIGHUP];

/// The blocked signals of this process.
pub(crate) struct Signals {
    fd: OwnedFd,
}

impl Signals {
    /// Blocks the signals. `process::Start` gives a program an empty mask again.
    pub(crate) fn block() -> std::io::Result<Self> {
        Self::block_these(HANDLED)
    }

    /// Blocks all signals that can be blocked.
    pub(crate) fn block_all() -> std::io::Result<Self> {
        Self::block_these(1..=libc::SIGRTMAX())
    }

    fn block_these(signals: impl IntoIterator<Item = i32>) -> std::io::Result<Self> {
        // SAFETY: `set` is a plain value that sigemptyset initialises; the calls only read and
        // write it.
        let fd = unsafe {
            let mut set: libc::sigset_t = std::mem::zeroed();
            libc::sigemptyset(&raw mut set);
            for signal in signals {
                libc::sigaddset(&raw mut set, signal);
            }
            if libc::sigprocmask(libc::SIG_BLOCK, &raw const set, std::ptr::null_mut()) != 0 {
                return Err(std::io::Error::last_os_error());
            }
            libc::signalfd(-1, &raw const set, libc::SFD_CLOEXEC | libc::SFD_NONBLOCK)
        };
        if fd < 0 {
            return Err(std::io::Error::last_os_error());
        }
        // SAFETY: the kernel has just given this descriptor to us alone.
        Ok(Self { fd: unsafe { OwnedFd::from_raw_fd(fd) } })
    }

    /// Returns the pending signals. The kernel may merge repeats of a signal.
    pub(crate) fn take(&self) -> Vec<i32> {
        let mut pending = Vec::new();
        let mut info = [0_u8; size_of::<libc::signalfd_siginfo>()];
        while matches!(rustix::io::read(&self.fd, &mut info), Ok(length) if length == info.len()) {
            pending.push(i32::from_ne_bytes([info[0], info[1], info[2], info[3]]));
        }
        pending
    }
}

impl AsFd for Signals {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}
