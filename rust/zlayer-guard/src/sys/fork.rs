//! Forks a child, optionally into a cgroup, without waiting for the child.
//!
//! Moving a process to another cgroup makes the kernel synchronise all processors, which takes 10
//! ms or more unless it happened recently. Creating the process in the cgroup avoids that wait.

// The system call has no safe wrapper.
#![allow(unsafe_code)]

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// `CLONE_INTO_CGROUP` of `linux/sched.h`.
const INTO_CGROUP: u64 = 0x2_0000_0000;

/// Run `child` in a new process, which exits with 127 if that returns; return its pid.
///
/// `child` receives the result of joining the cgroup whose directory is `group`.
pub(crate) fn fork(group: Option<&File>, child: impl FnOnce(io::Result<()>)) -> io::Result<i32> {
    let (pid, move_into) = match clone(group) {
        // A kernel before 5.7, or a sandbox that does not know the call.
        Err(_) if group.is_some() => (clone(None)?, group),
        result => (result?, None),
    };
    if pid == 0 {
        let _ = catch_unwind(AssertUnwindSafe(|| child(move_into.map_or(Ok(()), move_to))));
        // SAFETY: a plain system call. The guard's own code must not continue in the child.
        unsafe { libc::_exit(127) };
    }
    Ok(pid)
}

/// Make a child like `fork` does, in a cgroup or in that of the guard. Returns 0 in the child.
fn clone(group: Option<&File>) -> io::Result<i32> {
    let Some(group) = group else {
        // SAFETY: the guard has one thread, so the child's memory is consistent.
        let pid = unsafe { libc::fork() };
        return if pid < 0 { Err(io::Error::last_os_error()) } else { Ok(pid) };
    };
    // SAFETY: the struct holds only integers, for which 0 is valid.
    let mut arguments: libc::clone_args = unsafe { std::mem::zeroed() };
    arguments.flags = INTO_CGROUP;
    arguments.exit_signal = libc::SIGCHLD as u64;
    arguments.cgroup = group.as_raw_fd() as u64;
    let size = size_of::<libc::clone_args>();
    // SAFETY: without a stack of its own the child continues here, as after `fork`; the guard has
    // one thread.
    let pid = unsafe { libc::syscall(libc::SYS_clone3, &raw mut arguments, size) };
    if pid < 0 { Err(io::Error::last_os_error()) } else { Ok(pid as i32) }
}

/// Move this process to a cgroup.
fn move_to(group: &File) -> io::Result<()> {
    let path = format!("/proc/self/fd/{}/cgroup.procs", group.as_raw_fd());
    std::fs::OpenOptions::new().write(true).open(path)?.write_all(b"0")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use rustix::process::{Pid, WaitOptions, waitpid};

    use super::*;
    use crate::sys::process::{OpenFiles, Start};

    #[test]
    fn a_child_that_cannot_join_its_cgroup_does_not_start() {
        let argv = ["/bin/true".to_owned()];
        let mut start = Start::helper(&argv, OpenFiles::raise());
        start.cgroup = Some(File::open("/proc/self").unwrap());
        let (pid, report) = start.spawn().unwrap();
        let (_, status) = waitpid(Pid::from_raw(pid), WaitOptions::empty()).unwrap().unwrap();
        assert_eq!(status.exit_status(), Some(127));
        assert!(report.failure().unwrap().detail.starts_with("cgroup: "));
    }
}
