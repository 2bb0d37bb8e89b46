//! Drops the resolver's privileges, and detaches the resolver from the daemon.

// The enabled features of rustix have no safe wrappers for these calls.
#![allow(unsafe_code)]

use std::fs::{self, File};
use std::io;
use std::path::Path;

use crate::sys::fork::fork;

/// The resolver's user and group id. Debian reserves it, so no replica runs with it by accident and
/// can then signal resolvers, as could happen with `nobody`.
const ID: u32 = 65_533;

/// Run `serve` in a child process that has no privileges, and sees no files but those in `folder`.
pub(super) fn run_in_background(folder: &Path, serve: impl FnOnce()) -> io::Result<()> {
    let null = File::options().write(true).open("/dev/null")?;
    let _ = fs::write("/proc/self/comm", "zlayer-resolver");
    std::os::unix::fs::chroot(folder)
        .map_err(|error| io::Error::other(format!("chroot to {}: {error}", folder.display())))?;
    std::env::set_current_dir("/")?;
    // SAFETY: plain system calls; an empty list of groups needs no pointer.
    let has_dropped = unsafe {
        libc::setgroups(0, std::ptr::null()) == 0 && libc::setgid(ID) == 0 && libc::setuid(ID) == 0
    };
    if !has_dropped {
        let error = io::Error::last_os_error();
        return Err(io::Error::other(format!("switching to user {ID}: {error}")));
    }
    let child = |_| {
        // The daemon reads both outputs until they are closed.
        if rustix::stdio::dup2_stdout(&null).and(rustix::stdio::dup2_stderr(&null)).is_ok() {
            serve();
        }
    };
    fork(None, child).map(drop)
}
