//! Starting a program as a child that dies with the guard, and waiting for children.
//!
//! Only the child touches the paths of a program, since any of them may be on a file system that
//! hangs.

// What happens between fork and exec has no safe wrapper.
#![allow(unsafe_code)]

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::policy::container::{Container, Launch, Role};
use crate::policy::exit::WaitStatus;
use crate::policy::spec::{Spec, User};
use crate::policy::task::Usage;
use crate::sys::paths::{self, Anchored, NotOpened};
use crate::sys::start_report::{NotStarted, Reporter, StartReport};
use crate::sys::{fds, fork, oom};

/// This program, also when its file was replaced meanwhile.
pub(crate) const SELF: &str = "/proc/self/exe";

/// The program of a child, and the settings that it starts with.
pub(crate) struct Start<'a> {
    pub(crate) argv: &'a [String],
    /// The name to show for the program in errors, if not its real name.
    pub(crate) written: Option<&'a str>,
    pub(crate) env: BTreeMap<String, String>,
    /// Variables that are not UTF-8, unless `env` has them.
    env_bytes: &'a [(String, Vec<u8>)],
    /// The child is a helper of the guard, and inherits the guard's environment and OOM score.
    is_helper: bool,
    pub(crate) workdir: Option<&'a str>,
    /// The part of `workdir` that is opened with the guard's rights; without one, all of it is.
    pub(crate) anchor: Option<&'a str>,
    pub(crate) umask: Option<u32>,
    pub(crate) user: Option<&'a User>,
    /// Whether `user` keeps the capability to bind ports below 1024.
    binds_low_ports: bool,
    pub(crate) container: Option<&'a Container>,
    /// The child's role in that container.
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
    /// Prepares the start of a program with a replica's settings.
    pub(crate) fn for_replica(
        spec: &'a Spec,
        argv: &'a [String],
        instance: &str,
        files: OpenFiles,
    ) -> Self {
        let mut env = spec.env.to_map();
        let has_path =
            env.contains_key("PATH") || spec.env_bytes.iter().any(|(name, _)| name == "PATH");
        if let (false, Some(path)) = (has_path, std::env::var_os("PATH")) {
            env.insert("PATH".into(), path.to_string_lossy().into_owned());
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
            env_bytes: &spec.env_bytes,
            is_helper: false,
            workdir: spec.workdir.as_deref(),
            anchor: spec.workdir.as_ref().and_then(|dir| spec.anchors.get(dir)).map(String::as_str),
            umask: spec.umask,
            user: spec.user.as_ref(),
            binds_low_ports: spec.binds_low_ports,
            container: spec.container.as_deref(),
            role: Role::Beside,
            cgroup: None,
            files,
            stdin: None,
            stdout: None,
            stderr: None,
        }
    }

    /// Prepares the start of a helper program, which runs in the guard's environment.
    pub(crate) fn helper(argv: &'a [String], files: OpenFiles) -> Self {
        Self {
            argv,
            written: None,
            env: BTreeMap::new(),
            env_bytes: &[],
            is_helper: true,
            workdir: None,
            anchor: None,
            umask: None,
            user: None,
            binds_low_ports: false,
            container: None,
            role: Role::Beside,
            cgroup: None,
            files,
            stdin: None,
            stdout: None,
            stderr: None,
        }
    }

    /// Give the child a caller's standard input, output and error, which then belong to its user,
    /// so that it can open them by name.
    pub(crate) fn attach(&mut self, stdio: [OwnedFd; 3]) {
        for (fd, user) in stdio.iter().zip(self.user.into_iter().cycle()) {
            // A sandbox may refuse this. The descriptors themselves work all the same.
            let _ = std::os::unix::fs::fchown(fd, Some(user.uid), None);
        }
        [self.stdin, self.stdout, self.stderr] = stdio.map(Some);
    }

    /// Starts a launcher instead of the program. The launcher's environment has only the marks of
    /// its process tree.
    fn spawn_launcher(self, container: &Container, reporter: &Reporter) -> Result<i32, NotStarted> {
        let mut env = self.env.clone();
        env.retain(|name, _| name.starts_with("ZLAYER_"));
        let launch = Launch {
            container: container.clone(),
            role: self.role,
            argv: self.argv.to_vec(),
            env: self.env,
            written: self.written.map(str::to_owned),
            report: Some(reporter.0.as_raw_fd()),
        };
        let write = || -> io::Result<File> {
            // Keep both descriptors open across `exec`. No other child is started before they are
            // closed.
            fds::keep_on_exec(&reporter.0, true)?;
            let flags = rustix::fs::MemfdFlags::empty();
            let file = File::from(rustix::fs::memfd_create("zlayer-launch", flags)?);
            file.write_all_at(&serde_json::to_vec(&launch)?, 0).map(|()| file)
        };
        let failed =
            |error| NotStarted { detail: format!("container: {error}"), is_transient: true };
        let input = write().map_err(failed)?;
        let argv = &[SELF.into(), "launch".into(), input.as_raw_fd().to_string()];
        let written = None;
        let workdir = None;
        let umask = None;
        let user = None;
        Start { argv, written, env, env_bytes: &[], workdir, umask, user, container: None, ..self }
            .fork(reporter, Some(input.as_raw_fd()))
    }

    /// Forks the child, and returns its pid immediately. The report shows later whether its program
    /// has started.
    pub(crate) fn spawn(self) -> Result<(i32, StartReport), NotStarted> {
        if self.argv.is_empty() {
            return Err(NotStarted { detail: "there is no program".into(), is_transient: false });
        }
        let (report, reporter) =
            StartReport::pair().map_err(|error| NotStarted::from_io("pipe", &error))?;
        let pid = match self.container {
            Some(container) => self.spawn_launcher(container, &reporter),
            None => self.fork(&reporter, None),
        };
        Ok((pid?, report))
    }

    fn fork(mut self, reporter: &Reporter, passed: Option<RawFd>) -> Result<i32, NotStarted> {
        let name = self.written.unwrap_or(&self.argv[0]);
        let mut command = Command::new(&self.argv[0]);
        command.args(&self.argv[1..]);
        if !self.is_helper {
            let raw = self.env_bytes.iter().map(|(name, value)| (name, OsStr::from_bytes(value)));
            command.env_clear().envs(raw).envs(&self.env);
        }
        let stdio = [&self.stdin, &self.stdout, &self.stderr].into_iter().flatten();
        let mut kept: Vec<RawFd> =
            stdio.chain([&reporter.0]).map(AsRawFd::as_raw_fd).chain(passed).collect();
        kept.sort_unstable();
        let guard = std::process::id() as i32;
        let oom_score = oom::replica_adjustment();
        let cgroup = self.cgroup.take();
        let failed = |error: io::Error| NotStarted::from_io(name, &error);
        let child = |joined: io::Result<()>| {
            let prepared = joined
                .map_err(|error| NotStarted::from_io("cgroup", &error))
                .and_then(|()| self.detach(&kept, oom_score).map_err(failed))
                .and_then(|()| self.enter(name, reporter))
                // Do this last: changing the user clears the parent-death signal.
                .and_then(|()| die_with(guard).map_err(failed));
            let stream = |fd: &mut Option<OwnedFd>| fd.take().map_or_else(Stdio::null, Stdio::from);
            command.stdin(stream(&mut self.stdin));
            command.stdout(stream(&mut self.stdout)).stderr(stream(&mut self.stderr));
            reporter.failed(&prepared.err().unwrap_or_else(|| failed(command.exec())));
        };
        fork::fork(cgroup.as_ref(), child).map_err(failed)
    }

    /// In the child: drop the descriptors, session, signal settings and limits inherited from the
    /// guard.
    fn detach(&self, kept: &[RawFd], oom_score: &str) -> io::Result<()> {
        // A child that hangs must not hold the guard's lock, its connections, or the terminals of
        // others. SAFETY: the child never returns to the code that owns them.
        unsafe { fds::close_others(kept) }?;
        rustix::process::setsid()?;
        if let Some(terminal) = self.stdin.as_ref().filter(|stdin| stdin.is_terminal()) {
            rustix::process::ioctl_tiocsctty(terminal)?;
        }
        reset_signals()?;
        if !self.is_helper {
            oom::adjust(oom_score);
        }
        // The guard's umask is stricter than programs expect.
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(self.umask.unwrap_or(0o022)));
        Ok(setrlimit(Resource::Nofile, self.files.0)?)
    }

    /// In the child: change the user and the working directory. Symlinks, and paths below an
    /// anchor, are resolved as that user.
    fn enter(&self, name: &str, reporter: &Reporter) -> Result<(), NotStarted> {
        let enter =
            |path: Anchored<'_>| path.open().is_ok_and(|dir| rustix::process::fchdir(dir).is_ok());
        let mut path =
            self.workdir.and_then(|dir| Anchored::new(dir, self.anchor.unwrap_or(dir)).ok());
        let has_entered = path.take_if(|_| self.anchor.is_none()).is_some_and(enter);
        let switch = if self.binds_low_ports { become_user_with_low_ports } else { become_user };
        self.user.map_or(Ok(()), switch).map_err(|error| NotStarted::from_io(name, &error))?;
        let Some(workdir) = self.workdir else { return Ok(()) };
        if !has_entered && !path.is_some_and(enter) {
            std::env::set_current_dir(workdir).map_err(|error| unusable(workdir, &error))?;
        }
        reporter.entered_workdir();
        Ok(())
    }
}

/// Say why a working directory can't be entered.
fn unusable(workdir: &str, error: &io::Error) -> NotStarted {
    let via_link = match (error.kind(), paths::open(Path::new(workdir))) {
        (io::ErrorKind::PermissionDenied, Err(NotOpened::Link(link))) => {
            format!(", through the link {}", link.display())
        }
        _ => String::new(),
    };
    NotStarted::from_io(&format!("working directory {workdir}{via_link}"), error)
}

/// Have this process killed when its parent, the guard, ends.
fn die_with(guard: i32) -> io::Result<()> {
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
    let is_guard_alive = std::os::unix::process::parent_id() as i32 == guard;
    if is_guard_alive { Ok(()) } else { Err(io::Error::other("the guard has ended")) }
}

/// The environment variables that identify a replica's processes.
pub(crate) fn marks(instance: &str, replica: &str, fence: u64) -> Vec<String> {
    vec![
        format!("ZLAYER_GUARD={instance}"),
        format!("ZLAYER_REPLICA={replica}"),
        format!("ZLAYER_FENCE={fence}"),
    ]
}

/// Unblocks all signals and restores their default actions, whatever the guard and its daemon have
/// set.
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

fn become_user(user: &User) -> io::Result<()> {
    // SAFETY: plain system calls; the list lives until they are done.
    let succeeded = unsafe {
        // A process that already is this user changes nothing, and so needs no privilege.
        (libc::geteuid() == user.uid
            && libc::getegid() == user.gid
            && user.groups.is_empty()
            && libc::geteuid() != 0)
            || (libc::setgroups(user.groups.len(), user.groups.as_ptr()) == 0
                && libc::setgid(user.gid) == 0
                && libc::setuid(user.uid) == 0)
    };
    if succeeded { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Change the user, and keep only `CAP_NET_BIND_SERVICE`, as an ambient capability that survives
/// `exec`.
fn become_user_with_low_ports(user: &User) -> io::Result<()> {
    const CAPABILITY_VERSION_3: u32 = 0x2008_0522;
    const NET_BIND_SERVICE: libc::c_ulong = 10;
    const MASK: u32 = 1 << NET_BIND_SERVICE;
    const ON: libc::c_ulong = 1;
    const RAISE: libc::c_ulong = libc::PR_CAP_AMBIENT_RAISE as libc::c_ulong;
    const UNUSED: libc::c_ulong = 0;
    let check = |succeeded: bool| if succeeded { Ok(()) } else { Err(io::Error::last_os_error()) };
    // SAFETY: a plain system call.
    check(unsafe { libc::prctl(libc::PR_SET_KEEPCAPS, ON, UNUSED, UNUSED, UNUSED) } == 0)?;
    become_user(user)?;
    // The version and the pid; then the effective, permitted and inheritable sets, in two halves.
    let mut header = [CAPABILITY_VERSION_3, 0];
    let sets = [MASK, MASK, MASK, 0, 0, 0];
    // SAFETY: both arrays have the layout of `capset`'s structures, and live until it is done.
    check(unsafe { libc::syscall(libc::SYS_capset, header.as_mut_ptr(), sets.as_ptr()) } == 0)?;
    // SAFETY: a plain system call.
    check(
        unsafe { libc::prctl(libc::PR_CAP_AMBIENT, RAISE, NET_BIND_SERVICE, UNUSED, UNUSED) } == 0,
    )
}

/// A limit of open files.
#[derive(Clone, Copy)]
pub(crate) struct OpenFiles(Rlimit);

impl OpenFiles {
    /// Raises the guard's soft limit to the hard limit; returns the previous limit, which its
    /// children get.
    pub(crate) fn raise() -> Self {
        let before = getrlimit(Resource::Nofile);
        let raised = Rlimit { current: before.maximum, maximum: before.maximum };
        // On failure, keep the old limit.
        let _ = setrlimit(Resource::Nofile, raised);
        Self(before)
    }

    /// The soft limit; none is no limit.
    pub(crate) const fn soft(&self) -> Option<u64> {
        self.0.current
    }

    /// Restores a limit from the soft limit that was saved before an upgrade.
    pub(crate) fn with_soft(soft: Option<u64>) -> Self {
        Self(Rlimit { current: soft, maximum: getrlimit(Resource::Nofile).maximum })
    }
}

/// A reaped child: its pid, its wait status, and its resource usage, including that of the children
/// it reaped.
pub(crate) type ReapedChild = (i32, WaitStatus, Usage);

/// Reaps all exited children, including replicas' orphans that were reparented to the guard.
pub(crate) fn reap() -> Vec<ReapedChild> {
    std::iter::from_fn(|| reap_one(-1)).collect()
}

/// Reaps the child `pid`, or any child for -1, if it has exited.
pub(crate) fn reap_one(pid: i32) -> Option<ReapedChild> {
    // SAFETY: a plain system call that fills two plain values.
    let (pid, status, rusage) = unsafe {
        let mut status = 0;
        let mut rusage = std::mem::zeroed::<libc::rusage>();
        (libc::wait4(pid, &raw mut status, libc::WNOHANG, &raw mut rusage), status, rusage)
    };
    let status = if libc::WIFEXITED(status) {
        WaitStatus::Code(libc::WEXITSTATUS(status))
    } else {
        WaitStatus::Signal(libc::WTERMSIG(status))
    };
    let micros = |time: libc::timeval| time.tv_sec as u64 * 1_000_000 + time.tv_usec as u64;
    let cpu_ms = (micros(rusage.ru_utime) + micros(rusage.ru_stime) + 500) / 1_000;
    let peak_bytes = rusage.ru_maxrss as u64 * 1_024;
    (pid > 0).then_some((pid, status, Usage { cpu_ms, peak_bytes, ..Usage::default() }))
}

/// Sends a signal to a process that was not waited for yet, or to its group.
pub(crate) fn signal(pid: i32, signal: i32, group: bool) {
    if pid > 1 {
        // SAFETY: plain system calls. A process that has already exited is not an error.
        unsafe {
            // A child that was only just made has no group of its own yet.
            if !group || libc::kill(-pid, signal) != 0 {
                libc::kill(pid, signal);
            }
        }
    }
}

/// Replaces this process's program; returns only on failure. Unlike `Command::exec` it keeps the
/// signal mask, so that no signal is lost or fatal before the new program reads signals.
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
