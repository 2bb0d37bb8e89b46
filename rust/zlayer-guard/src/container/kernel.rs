//! The launcher's system calls: namespaces, mounts, and exiting by a signal.

// The enabled features of rustix have no safe wrappers for these calls.
#![allow(unsafe_code)]

use std::ffi::CString;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use rustix::process::{
    DumpableBehavior, getegid, geteuid, getgroups, parent_process_death_signal,
    set_dumpable_behavior, set_parent_process_death_signal,
};

use crate::policy::spec::User;

fn checked(operation: &str, result: i32) -> io::Result<i32> {
    if result < 0 {
        let error = io::Error::last_os_error();
        return Err(io::Error::new(error.kind(), format!("{operation}: {error}")));
    }
    Ok(result)
}

/// Enter a new user namespace, in which this process's account is root.
pub(super) fn become_root() -> io::Result<()> {
    let outer = (geteuid().as_raw(), getegid().as_raw());
    // SAFETY: a plain system call.
    checked("a new user namespace", unsafe { libc::unshare(libc::CLONE_NEWUSER) })?;
    map_ids("self", (0, 0), outer)
}

/// Map a single user and a single group into the user namespace of a process.
pub(super) fn map_ids(process: &str, inner: (u32, u32), outer: (u32, u32)) -> io::Result<()> {
    let write = |file: &str, text: String| {
        fs::write(format!("/proc/{process}/{file}"), text)
            .map_err(|error| io::Error::other(format!("{file} of a user namespace: {error}")))
    };
    write("setgroups", "deny".into())?;
    write("uid_map", format!("{} {} 1", inner.0, outer.0))?;
    write("gid_map", format!("{} {} 1", inner.1, outer.1))
}

/// Run `work` with a user's file system permissions. This process must be root.
pub(super) fn with_user_permissions<T>(user: &User, work: impl FnOnce() -> T) -> io::Result<T> {
    let groups = getgroups()?.iter().map(|group| group.as_raw()).collect();
    let original = User { uid: 0, gid: getegid().as_raw(), groups };
    let death_signal = parent_process_death_signal()?;
    let result = set_file_rights(user).map(|()| work());
    set_file_rights(&original)?;
    // The kernel resets both settings whenever the credentials change.
    set_parent_process_death_signal(death_signal)?;
    set_dumpable_behavior(DumpableBehavior::Dumpable)?;
    result
}

fn set_file_rights(User { uid, gid, groups }: &User) -> io::Result<()> {
    // SAFETY: plain system calls; the list lives until they are done.
    let effective_ids = unsafe {
        checked("setgroups", libc::setgroups(groups.len(), groups.as_ptr()))?;
        libc::setfsgid(*gid);
        libc::setfsuid(*uid);
        // These calls report no error, only the previous value, so call them again to check.
        (libc::setfsuid(*uid) as u32, libc::setfsgid(*gid) as u32)
    };
    if effective_ids == (*uid, *gid) {
        Ok(())
    } else {
        Err(io::Error::other(format!("can't act as user {uid}")))
    }
}

/// Give a command an open file as its descriptor 3.
pub(super) fn pass_as_fd3(command: &mut Command, file: OwnedFd) {
    // SAFETY: the closure makes only plain system calls.
    unsafe {
        command.pre_exec(move || {
            let is_passed =
                libc::dup2(file.as_raw_fd(), 3) == 3 && libc::fcntl(3, libc::F_SETFD, 0) == 0;
            if is_passed { Ok(()) } else { Err(io::Error::last_os_error()) }
        });
    }
}

/// Enter a new mount namespace, whose mounts do not propagate to the host.
pub(super) fn unshare_mounts() -> io::Result<()> {
    // SAFETY: a plain system call.
    checked("a new mount namespace", unsafe { libc::unshare(libc::CLONE_NEWNS) })?;
    mount("none", Path::new("/"), libc::MS_REC | libc::MS_SLAVE, "")
}

/// Enter the namespaces of another launcher.
pub(super) fn join(pid: i32, is_rootless: bool) -> io::Result<()> {
    for name in is_rootless.then_some("user").into_iter().chain(["mnt"]) {
        let file = File::open(format!("/proc/{pid}/ns/{name}"))?;
        // SAFETY: a plain system call on an open descriptor.
        checked("entering the container", unsafe { libc::setns(file.as_raw_fd(), 0) })?;
    }
    Ok(())
}

/// Mount `source`, which is a type of file system, or a folder with `MS_BIND`.
pub(super) fn mount(
    source: &str,
    target: &Path,
    flags: libc::c_ulong,
    data: &str,
) -> io::Result<()> {
    let operation = format!("mounting {source}");
    let source = CString::new(source)?;
    let data = CString::new(data)?;
    let target = CString::new(target.as_os_str().as_bytes())?;
    // SAFETY: the strings live until the call returns.
    let result = unsafe {
        libc::mount(source.as_ptr(), target.as_ptr(), source.as_ptr(), flags, data.as_ptr().cast())
    };
    checked(&operation, result).map(drop)
}

/// Detach what is mounted at and below a path, if anything.
pub(super) fn unmount(target: &Path) {
    if let Ok(target) = CString::new(target.as_os_str().as_bytes()) {
        // SAFETY: the string lives until the call returns.
        unsafe { libc::umount2(target.as_ptr(), libc::MNT_DETACH) };
    }
}

/// Make a child like `fork` does, as process 1 of a new PID namespace. Returns 0 in the child.
pub(super) fn fork_into_namespaces(with_users: bool) -> io::Result<i32> {
    let users = if with_users { libc::CLONE_NEWUSER } else { 0 };
    let flags = (libc::CLONE_NEWPID | users | libc::SIGCHLD) as usize;
    let null = 0_usize;
    // SAFETY: without a stack of its own the child continues here, as after `fork`; the launcher
    // has one thread so far.
    let pid = unsafe { libc::syscall(libc::SYS_clone, flags, null, null, null, null) };
    checked("a new PID namespace", pid as i32)
}

/// Set this process's name, as `ps` shows it.
pub(super) fn set_name(name: &str) {
    let _ = fs::write("/proc/self/comm", name);
}

/// Close the standard descriptors, and have the kernel reap all children.
pub(super) fn detach() {
    // SAFETY: plain system calls; nothing is read from or written to these descriptors afterwards.
    unsafe {
        libc::signal(libc::SIGCHLD, libc::SIG_IGN);
        for descriptor in 0..3 {
            libc::close(descriptor);
        }
    }
}

/// Whether this PID namespace has another process.
pub(super) fn has_other_processes() -> bool {
    // SAFETY: a plain system call; signal 0 is not sent.
    unsafe { libc::kill(-1, 0) == 0 }
}

/// Terminate this process with a signal, without a core dump.
pub(super) fn die_of(signal: i32) -> ! {
    let _ = set_dumpable_behavior(DumpableBehavior::NotDumpable);
    // SAFETY: plain system calls; `set` is a plain value that sigemptyset initialises.
    unsafe {
        let mut set: libc::sigset_t = std::mem::zeroed();
        libc::sigemptyset(&raw mut set);
        libc::sigaddset(&raw mut set, signal);
        libc::signal(signal, libc::SIG_DFL);
        libc::sigprocmask(libc::SIG_UNBLOCK, &raw const set, std::ptr::null_mut());
        libc::raise(signal);
        libc::_exit(128 + signal)
    }
}
