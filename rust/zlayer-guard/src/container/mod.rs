//! The launcher: runs one program in a container, and acts as its proxy towards the guard.
//!
//! ```text
//! guard ── launcher ─┬─ init       process 1 of the container; adopts its orphans
//!                    └─ program    started by crun, which has exited
//! ```
//!
//! The launcher forwards signals, and exits with the program's status. So the guard treats it like
//! any other main process. All mounts and crun's state are in the launcher's own mount namespace,
//! and vanish when its processes exit, for whatever reason.

mod account;
mod init;
mod kernel;
mod mount_points;
mod root;
mod runtime;
mod terminal;

use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, process};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, geteuid, getpgid, getpid, set_child_subreaper};

use self::init::Init;
use self::runtime::{Failure, Program};
use crate::policy::container::{CANCEL_SIGNAL, Container, LAUNCHER_NAME, Launch, Role};
use crate::policy::exit::{Reason, WaitStatus};
use crate::sys::deletion::{NotDeleted, delete_or_defer, delete_tree};
use crate::sys::process::{OpenFiles, reap, signal};
use crate::sys::signals::Signals;
use crate::sys::start_report::{NotStarted, Reporter};

/// How long a command waits for its container to be created.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// The shell's exit code for a program that can't be started.
const NOT_STARTED: u8 = 127;

/// Carry out the [`Launch`] in the file with this descriptor.
pub(crate) fn launch(descriptor: &str) -> Result<u8, String> {
    let launch = read(descriptor).map_err(|error| format!("descriptor {descriptor}: {error}"))?;
    let container = &launch.container;
    let mut reporter =
        launch.report.and_then(|number| crate::sys::fds::inherit(number).ok()).map(Reporter);
    let result = run(&launch, &mut reporter);
    if launch.role == Role::Alone {
        root::unmount(container);
        log_failure(&container.folder, delete_tree(&container.folder));
    }
    let failure = match result {
        Ok(WaitStatus::Code(code)) => return Ok(code as u8),
        Ok(WaitStatus::Signal(number)) => kernel::die_of(number),
        Err(failure) => failure,
    };
    let not_started = match &failure {
        Failure::Program(text) => NotStarted { detail: text.clone(), is_transient: false },
        Failure::Machine(text) => {
            NotStarted { detail: format!("container: {text}"), is_transient: true }
        }
    };
    if let Some(reporter) = &reporter {
        reporter.failed(&not_started);
    }
    let text = match failure {
        _ if launch.role == Role::Main => {
            serde_json::to_string(&Reason::from(not_started)).unwrap_or_default()
        }
        // The reason is already on standard error.
        Failure::Program(_) => return Ok(NOT_STARTED),
        Failure::Machine(text) => return Err(text),
    };
    // If the disk is full, return the text as an error, so that it may still reach the replica's
    // log.
    fs::write(container.failure_file(), &text).map(|()| NOT_STARTED).map_err(|_| text)
}

/// Delete the folders of containers and tasks that have ended, for the guard of `guard_dir`.
pub(crate) fn discard(guard_dir: &Path, folders: &[String]) -> u8 {
    // Each level of a tree takes a descriptor.
    OpenFiles::raise();
    if !geteuid().is_root() {
        // Root can delete folders that lack permissions. If this fails, most folders can still be
        // deleted.
        let _ = kernel::become_root();
    }
    for folder in folders.iter().map(Path::new) {
        log_failure(folder, delete_or_defer(guard_dir, folder));
    }
    0
}

fn log_failure(folder: &Path, deletion: Result<(), NotDeleted>) {
    if let Err(error) = deletion {
        let _ = writeln!(io::stderr(), "{} stays: {error}", folder.display());
    }
}

fn read(descriptor: &str) -> io::Result<Launch> {
    let file = crate::sys::fds::inherit(descriptor.parse().map_err(io::Error::other)?)?;
    Ok(serde_json::from_slice(io::read_to_string(fs::File::from(file))?.as_bytes())?)
}

/// Run the program until it exits. The reporter is closed as soon as the program has started.
fn run(launch: &Launch, reporter: &mut Option<Reporter>) -> Result<WaitStatus, Failure> {
    let container = &launch.container;
    let is_rootless = !geteuid().is_root();
    let signals = Signals::block_all()?;
    terminal::make_raw();
    kernel::set_name(LAUNCHER_NAME);
    set_child_subreaper(Some(getpid())).map_err(io::Error::from)?;
    container.network.as_deref().map_or(Ok(()), crate::sys::network::enter)?;
    if launch.role == Role::Beside {
        kernel::join(main_launcher(container)?, is_rootless)?;
        std::env::set_current_dir(root::bundle(container))?;
        let program = runtime::exec(launch, is_rootless)?;
        *reporter = None;
        return Ok(supervise(program, &signals, launch.role));
    }
    root::mount(container, is_rootless)?;
    let init = Init::start(is_rootless, reporter)?;
    let result = runtime::run(launch, init.pid, is_rootless).and_then(|program| {
        std::os::unix::fs::symlink(process::id().to_string(), container.started_link())?;
        *reporter = None;
        Ok(supervise(program, &signals, launch.role))
    });
    if launch.role == Role::Main && result.is_ok() {
        init.release();
    } else {
        init.kill();
    }
    result
}

/// Return the pid of the launcher that has made the container.
fn main_launcher(container: &Container) -> io::Result<i32> {
    let started = Instant::now();
    loop {
        if let Ok(target) = fs::read_link(container.started_link()) {
            return target.to_string_lossy().parse().map_err(io::Error::other);
        }
        if container.failure_file().exists() || started.elapsed() > START_TIMEOUT {
            return Err(io::Error::other("the container has not started"));
        }
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Kill a process's group. The group is looked up, because `crun exec` does not make the process
/// its leader.
fn kill_group(pid: i32) {
    if let Ok(group) = getpgid(Pid::from_raw(pid)) {
        signal(group.as_raw_nonzero().get(), libc::SIGKILL, true);
    }
}

/// Forward signals and the terminal's output until the program exits.
fn supervise(Program { pid, mut terminal }: Program, signals: &Signals, role: Role) -> WaitStatus {
    loop {
        if let Some((_, status, _)) = reap().into_iter().find(|ended| ended.0 == pid) {
            terminal.iter().for_each(terminal::Terminal::drain);
            return status;
        }
        let mut sources = vec![PollFd::new(signals, PollFlags::IN)];
        sources.extend(terminal.iter().map(|terminal| PollFd::new(terminal, PollFlags::IN)));
        // An interrupted poll is just an early wake-up.
        let _ = poll(&mut sources, None);
        let has_output = sources.get(1).is_some_and(|source| !source.revents().is_empty());
        // Leak the terminal: closing it would send SIGHUP to a program that is about to exit.
        std::mem::forget(terminal.take_if(|terminal| has_output && !terminal.copy_output()));
        for number in signals.take() {
            match (number, &terminal) {
                (libc::SIGCHLD | libc::SIGPIPE, _) => {}
                (libc::SIGWINCH, Some(terminal)) => terminal.resize(),
                (CANCEL_SIGNAL, _) if role == Role::Beside => kill_group(pid),
                _ => signal(pid, number, false),
            }
        }
    }
}
