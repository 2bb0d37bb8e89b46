//! Starting a program as a child that dies with the guard, and waiting for children.

// What happens between fork and exec has no safe wrapper.
#![allow(unsafe_code)]

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::policy::container::{Container, Launch, Role};
use crate::policy::exit::WaitStatus;
use crate::policy::spec::{Spec, User};
use crate::policy::task::Usage;
use crate::sys::group_start;
use crate::sys::paths::{self, Anchored, NotOpened};

/// This program, also when its file was replaced meanwhile.
pub(crate) const SELF: &str = "/proc/self/exe";

/// What a child starts with beside its program.
pub(crate) struct Start<'a> {
    pub(crate) argv: &'a [String],
    /// What errors call the program, if not by its name.
    pub(crate) written: Option<&'a str>,
    pub(crate) env: BTreeMap<String, String>,
    pub(crate) workdir: Option<&'a str>,
    /// The part of `workdir` that is opened with the guard's rights; without one, all of it is.
    pub(crate) anchor: Option<&'a str>,
    pub(crate) umask: Option<u32>,
    pub(crate) user: Option<&'a User>,
    pub(crate) container: Option<&'a Container>,
    /// Its part in that container.
    pub(crate) role: Role,
    /// The directory of the cgroup that the child starts in.
    pub(crate) cgroup: Option<File>,
    /// The limit of open files that the guard itself was started with.
    pub(crate) files: OpenFiles,
    /// If it is a terminal, it becomes the child's controlling one.
    pub(crate) stdin: Option<OwnedFd>,
    pub(crate) stdout: Option<OwnedFd>,
    pub(crate) stderr: Option<OwnedFd>,
}

impl<'a> Start<'a> {
    /// The start of the replica's own program.
    pub(crate) fn of(spec: &'a Spec, argv: &'a [String], instance: &str, files: OpenFiles) -> Self {
        let mut env = spec.env.to_map();
        if let (false, Some(path)) = (env.contains_key("PATH"), std::env::var("PATH").ok()) {
            env.insert("PATH".into(), path);
        }
        for (name, port) in &spec.ports {
            env.insert(format!("PORT_{}", name.to_uppercase().replace('-', "_")), port.to_string());
        }
        for mark in marks(instance, &spec.replica, spec.fence) {
            if let Some((key, value)) = mark.split_once('=') {
                env.insert(key.into(), value.into());
            }
        }
        Self {
            argv,
            written: argv.first().and_then(|name| spec.written.get(name)).map(String::as_str),
            env,
            workdir: spec.workdir.as_deref(),
            anchor: spec.workdir.as_ref().and_then(|dir| spec.anchors.get(dir)).map(String::as_str),
            umask: spec.umask,
            user: spec.user.as_ref(),
            container: spec.container.as_deref(),
            role: Role::Beside,
            cgroup: None,
            files,
            stdin: None,
            stdout: None,
            stderr: None,
        }
    }

    /// The start of a program of the guard's own, in the guard's environment.
    pub(crate) fn helper(argv: &'a [String], files: OpenFiles) -> Self {
        let env = std::env::vars().collect();
        Self {
            argv,
            written: None,
            env,
            workdir: None,
            anchor: None,
            umask: None,
            user: None,
            container: None,
            role: Role::Beside,
            cgroup: None,
            files,
            stdin: None,
            stdout: None,
            stderr: None,
        }
    }

    /// Give it a caller's standard input, output and error, which then belong to its user, so that it can open them by name.
    pub(crate) fn attach(&mut self, stdio: [OwnedFd; 3]) {
        for (fd, user) in stdio.iter().zip(self.user.into_iter().cycle()) {
            // A sandbox may refuse this. The descriptors themselves work all the same.
            let _ = std::os::unix::fs::fchown(fd, Some(user.uid), None);
        }
        [self.stdin, self.stdout, self.stderr] = stdio.map(Some);
    }

    /// Starts a launcher in its place. Of the variables, that gets only the marks of its tree.
    fn spawn_launcher(self, container: &Container) -> Result<i32, NotStarted> {
        let mut env = self.env.clone();
        env.retain(|name, _| name.starts_with("ZLAYER_"));
        let launch = Launch {
            container: container.clone(),
            role: self.role,
            argv: self.argv.to_vec(),
            env: self.env,
            written: self.written.map(str::to_owned),
        };
        let write = || -> io::Result<File> {
            // Open across `exec`; no other child is started before it is closed.
            let flags = rustix::fs::MemfdFlags::empty();
            let file = File::from(rustix::fs::memfd_create("zlayer-launch", flags)?);
            file.write_all_at(&serde_json::to_vec(&launch)?, 0).map(|()| file)
        };
        let failed = |error| NotStarted { detail: format!("container: {error}"), is_passing: true };
        let input = write().map_err(failed)?;
        let argv = &[SELF.into(), "launch".into(), input.as_raw_fd().to_string()];
        let (written, workdir, umask, user) = (None, None, None, None);
        Start { argv, written, env, workdir, umask, user, container: None, ..self }.spawn()
    }

    /// Starts it; returns its pid. The error names what could not be used: the program, or its working directory.
    pub(crate) fn spawn(self) -> Result<i32, NotStarted> {
        let Some((program, arguments)) = self.argv.split_first() else {
            return Err(NotStarted { detail: "there is no program".into(), is_passing: false });
        };
        if let Some(container) = self.container {
            return self.spawn_launcher(container);
        }
        let mut command = Command::new(program);
        command.args(arguments).env_clear().envs(&self.env);
        let has_terminal = self.stdin.as_ref().is_some_and(IsTerminal::is_terminal);
        command.stdin(self.stdin.map_or_else(Stdio::null, Stdio::from));
        command.stdout(self.stdout.map_or_else(Stdio::null, Stdio::from));
        command.stderr(self.stderr.map_or_else(Stdio::null, Stdio::from));
        let (workdir, anchor) = (self.workdir.map(str::to_owned), self.anchor.map(str::to_owned));
        let guard = std::process::id() as i32;
        let (umask, files, user) = (self.umask, self.files, self.user.cloned());
        let prepare = move || {
            rustix::process::setsid()?;
            if has_terminal {
                rustix::process::ioctl_tiocsctty(rustix::stdio::stdin())?;
            }
            reset_signals()?;
            // The guard's own is narrower than what programs expect.
            rustix::process::umask(rustix::fs::Mode::from_raw_mode(umask.unwrap_or(0o022)));
            setrlimit(Resource::Nofile, files.0)?;
            enter_as(user.as_ref(), workdir.as_deref(), anchor.as_deref())?;
            // After the change of user, which clears it.
            // SAFETY: plain system calls.
            unsafe {
                if libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) != 0 {
                    return Err(io::Error::last_os_error());
                }
                if libc::getppid() != guard {
                    libc::_exit(127);
                }
            }
            Ok(())
        };
        // SAFETY: the guard has one thread, so the child's memory is whole; the closure makes system calls alone.
        unsafe { command.pre_exec(prepare) };
        let spawned = match &self.cgroup {
            Some(group) => group_start::spawn(group, &mut command),
            None => command.spawn().map(|child| child.id() as i32),
        };
        let name = self.written.unwrap_or(program);
        spawned.map_err(|error| NotStarted {
            detail: self
                .workdir
                .and_then(|dir| unusable(dir, &error, name))
                .unwrap_or_else(|| format!("{name}: {error}")),
            is_passing: error.raw_os_error().is_some_and(|number| PASSING.contains(&number)),
        })
    }
}

/// Why a program was not started.
#[derive(Debug, thiserror::Error)]
#[error("{detail}")]
pub(crate) struct NotStarted {
    pub(crate) detail: String,
    /// The cause is the machine's state, not the program: the same start may succeed later.
    pub(crate) is_passing: bool,
}

/// Errors of a start that say nothing about the program. `ETXTBSY`: its file is being written.
const PASSING: [i32; 9] = [
    libc::EAGAIN,
    libc::EDQUOT,
    libc::EIO,
    libc::EMFILE,
    libc::ENFILE,
    libc::ENOMEM,
    libc::ENOSPC,
    libc::ESTALE,
    libc::ETXTBSY,
];

/// Say why a working directory can't be used; nothing if it can. The child's error does not tell it from the program's.
fn unusable(workdir: &str, error: &io::Error, program: &str) -> Option<String> {
    if error.kind() == io::ErrorKind::PermissionDenied
        && let Err(NotOpened::Link(link)) = paths::open(Path::new(workdir))
    {
        let link = link.display();
        return Some(format!("{program}, or the link {link} to its working directory: {error}"));
    }
    // The `.` asks for a directory that can be entered.
    let error = Path::new(workdir).join(".").metadata().err()?;
    Some(format!("working directory {workdir}: {error}"))
}

/// How a process of a replica can be told from all others: variables in its environment.
pub(crate) fn marks(instance: &str, replica: &str, fence: u64) -> Vec<String> {
    vec![
        format!("ZLAYER_GUARD={instance}"),
        format!("ZLAYER_REPLICA={replica}"),
        format!("ZLAYER_FENCE={fence}"),
    ]
}

/// Gives the program signals as it expects them: none blocked, none ignored, whatever the guard and its daemon do with theirs.
fn reset_signals() -> io::Result<()> {
    // SAFETY: plain system calls; `none` is a plain value that sigemptyset initialises.
    unsafe {
        for number in 1..=libc::SIGRTMAX() {
            // SIGKILL and SIGSTOP can't be changed, nor can those that the C library keeps.
            libc::signal(number, libc::SIG_DFL);
        }
        let mut none: libc::sigset_t = std::mem::zeroed();
        libc::sigemptyset(&raw mut none);
        if libc::sigprocmask(libc::SIG_SETMASK, &raw const none, std::ptr::null_mut()) != 0 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}

/// Change the user and the working directory. Links, and all below an anchor, are followed with that user's rights alone.
fn enter_as(user: Option<&User>, workdir: Option<&str>, anchor: Option<&str>) -> io::Result<()> {
    let Some(workdir) = workdir else { return user.map_or(Ok(()), become_user) };
    let enter =
        |path: Anchored<'_>| path.open().is_ok_and(|dir| rustix::process::fchdir(dir).is_ok());
    let mut path = Anchored::new(workdir, anchor.unwrap_or(workdir)).ok();
    let has_entered = path.take_if(|_| anchor.is_none()).is_some_and(enter);
    user.map_or(Ok(()), become_user)?;
    if has_entered || path.is_some_and(enter) { Ok(()) } else { std::env::set_current_dir(workdir) }
}

fn become_user(user: &User) -> io::Result<()> {
    // SAFETY: plain system calls; the list lives until they are done.
    let done = unsafe {
        // Who is that user already needs no right to change anything.
        (libc::geteuid() == user.uid
            && libc::getegid() == user.gid
            && user.groups.is_empty()
            && libc::geteuid() != 0)
            || (libc::setgroups(user.groups.len(), user.groups.as_ptr()) == 0
                && libc::setgid(user.gid) == 0
                && libc::setuid(user.uid) == 0)
    };
    if done { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// A limit of open files.
#[derive(Clone, Copy)]
pub(crate) struct OpenFiles(Rlimit);

impl OpenFiles {
    /// Raises the guard's own limit as far as it may; returns the one before, which its children get.
    pub(crate) fn raise() -> Self {
        let before = getrlimit(Resource::Nofile);
        let most = Rlimit { current: before.maximum, maximum: before.maximum };
        // As it was is the fallback.
        let _ = setrlimit(Resource::Nofile, most);
        Self(before)
    }

    /// The soft limit; none is no limit.
    pub(crate) const fn soft(&self) -> Option<u64> {
        self.0.current
    }

    /// The limit with the soft limit that was noted before an upgrade.
    pub(crate) fn with_soft(soft: Option<u64>) -> Self {
        Self(Rlimit { current: soft, maximum: getrlimit(Resource::Nofile).maximum })
    }
}

/// A child that has ended: its pid, how, and what it and the children that it waited for have used.
pub(crate) type Ended = (i32, WaitStatus, Usage);

/// Children that ended, among them orphans of replicas, which the kernel gave to the guard.
pub(crate) fn reap() -> Vec<Ended> {
    std::iter::from_fn(|| reap_one(-1)).collect()
}

/// The end of one child, or of any for -1, if it has ended.
pub(crate) fn reap_one(pid: i32) -> Option<Ended> {
    // SAFETY: a plain system call that fills two plain values.
    let (pid, status, used) = unsafe {
        let (mut status, mut used) = (0, std::mem::zeroed::<libc::rusage>());
        (libc::wait4(pid, &raw mut status, libc::WNOHANG, &raw mut used), status, used)
    };
    let status = if libc::WIFEXITED(status) {
        WaitStatus::Code(libc::WEXITSTATUS(status))
    } else {
        WaitStatus::Signal(libc::WTERMSIG(status))
    };
    let micros = |time: libc::timeval| time.tv_sec as u64 * 1_000_000 + time.tv_usec as u64;
    let cpu_ms = (micros(used.ru_utime) + micros(used.ru_stime) + 500) / 1_000;
    let peak_bytes = used.ru_maxrss as u64 * 1_024;
    (pid > 0).then_some((pid, status, Usage { cpu_ms, peak_bytes, ..Usage::default() }))
}

/// Sends a signal to a process that was not waited for yet, or to its group.
pub(crate) fn signal(pid: i32, signal: i32, group: bool) {
    if pid > 1 {
        // SAFETY: a plain system call. That it is gone already is no error.
        unsafe { libc::kill(if group { -pid } else { pid }, signal) };
    }
}

/// Becomes another program; returns only when that failed. Unlike `Command::exec` it leaves the signal mask, so that no
/// signal is lost or deadly before the new program reads them.
pub(crate) fn exec(argv: &[String]) -> io::Error {
    let strings: Result<Vec<std::ffi::CString>, _> =
        argv.iter().map(|text| std::ffi::CString::new(text.as_str())).collect();
    let Ok(strings) = strings else { return io::ErrorKind::InvalidInput.into() };
    let mut pointers: Vec<*const libc::c_char> = strings.iter().map(|text| text.as_ptr()).collect();
    pointers.push(std::ptr::null());
    // SAFETY: the pointers end with null, and their strings live until the call returns.
    unsafe { libc::execv(pointers[0], pointers.as_ptr()) };
    io::Error::last_os_error()
}
