//! File descriptors that outlive an `execve`, and those that must not.

// Taking ownership of a descriptor by its number is unsafe.
#![allow(unsafe_code)]

use std::os::fd::{AsFd, FromRawFd, OwnedFd, RawFd};

use rustix::io::{FdFlags, fcntl_getfd, fcntl_setfd};

/// Sets whether the descriptor stays open across `exec`.
pub(crate) fn keep_on_exec(fd: impl AsFd, keep: bool) -> std::io::Result<()> {
    let mut flags = fcntl_getfd(&fd)?;
    flags.set(FdFlags::CLOEXEC, !keep);
    Ok(fcntl_setfd(&fd, flags)?)
}

/// Takes ownership of a descriptor that was inherited across `exec`.
pub(crate) fn inherit(number: RawFd) -> std::io::Result<OwnedFd> {
    if number < 0 {
        return Err(std::io::Error::from_raw_os_error(libc::EBADF));
    }
    // SAFETY: the number comes from the state that the program before this one left, which names
    // each descriptor once; nothing else in this process owns it. That it is open at all is checked
    // by the next line.
    let fd = unsafe { OwnedFd::from_raw_fd(number) };
    match fcntl_getfd(&fd) {
        Ok(flags) => fcntl_setfd(&fd, flags | FdFlags::CLOEXEC)?,
        Err(error) => {
            std::mem::forget(fd);
            return Err(error.into());
        }
    }
    Ok(fd)
}

/// Marks every descriptor but the standard ones close-on-exec: a daemon may have left some open,
/// and would wait for ever for the end of a pipe that a replica holds.
pub(crate) fn close_all_on_exec() -> std::io::Result<()> {
    for number in above_standard()? {
        // SAFETY: a plain system call; the directory's own descriptor is gone already, which is no
        // error.
        unsafe { libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC) };
    }
    Ok(())
}

/// Closes every descriptor but the standard ones and `kept`, which is sorted.
///
/// # Safety
/// Nothing may use or drop the others afterwards, as in a child on its way to `exec`.
pub(super) unsafe fn close_others(kept: &[RawFd]) -> std::io::Result<()> {
    let mut first: RawFd = 3;
    let is_done = kept.iter().chain(&[RawFd::MAX]).all(|&next| {
        let from = first;
        first = first.max(next.saturating_add(1));
        // SAFETY: the caller gives these descriptors up.
        from >= next || unsafe { libc::syscall(libc::SYS_close_range, from, next - 1, 0) } == 0
    });
    // Linux before 5.9 does not have that call.
    if !is_done {
        for number in above_standard()?.into_iter().filter(|number| !kept.contains(number)) {
            // SAFETY: as above.
            unsafe { libc::close(number) };
        }
    }
    Ok(())
}

fn above_standard() -> std::io::Result<Vec<RawFd>> {
    let entries = std::fs::read_dir("/proc/self/fd")?;
    let numbers = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    Ok(numbers.filter(|&number| number > 2).collect())
}
