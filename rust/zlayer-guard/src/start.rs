//! The `start` subcommand: runs the guard in the background, under a watching process.
//!
//! `start` spawns `watch`, which spawns `run`. `run` reports on its standard output that it is
//! listening, and `start` exits. `watch` is the subreaper of all its descendants: however the guard
//! dies, every process of every replica remains a descendant of `watch`, which kills it.

use std::fs::{self, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{WaitOptions, getpid, set_child_subreaper, setsid, wait};

use crate::guard::directory::watched_cgroup;
use crate::guard::log_line;
use crate::sys::cgroup::Subtree;
use crate::sys::clock::now;
use crate::sys::fds::close_all_on_exec;
use crate::sys::process::SELF;
use crate::sys::process_table;
use crate::sys::signals::Signals;

/// The line that `run` prints once it listens.
pub(crate) const READY: &[u8] = b"ready\n";

/// The name shown in process lists.
const NAME: &str = "zlayer-guard";

/// The advice for errors that an emulator causes.
const RUN_NATIVELY: &str = "an emulator such as qemu-user does not support this; use a package or an image for this machine's processor, or a virtual machine";

/// How long the watching process tries to kill the remaining processes.
const CLEAN_MS: u64 = 30_000;

/// Starts the guard in the background; returns when it listens, or why it does not.
pub(crate) fn start(dir: &Path, arguments: &[String]) -> Result<(), String> {
    let failed = |error: io::Error| format!("{}: {error}", dir.display());
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(failed)?;
    let path = dir.join("guard.log");
    // Open `guard.log` for reading too, and non-blocking. If an administrator has replaced the file
    // with a named pipe, neither a missing nor a slow reader then blocks the guard.
    let mut options = OpenOptions::new();
    options.read(true).append(true).create(true).mode(0o600).custom_flags(libc::O_NONBLOCK);
    let output = options.open(&path).map_err(failed)?;
    close_all_on_exec().map_err(failed)?;
    crate::sys::soft_limits::restore()?;
    // Check here too, since only this process can report the error to the caller.
    adopt_orphans()?;
    let mut watch = Command::new(SELF)
        .arg0(NAME)
        .arg("watch")
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::from(output))
        .spawn()
        .map_err(|error| not_started("the watching process", &error))?;
    let mut startup_output = Vec::new();
    if let Some(output) = &mut watch.stdout {
        output.read_to_end(&mut startup_output).map_err(|error| error.to_string())?;
    }
    if startup_output == READY {
        return Ok(());
    }
    let text = String::from_utf8_lossy(&startup_output).trim().to_owned();
    let empty = text.is_empty();
    Err(if empty {
        format!("the guard ended at once; {} may say why", path.display())
    } else {
        text
    })
}

/// Runs the guard, and kills all remaining descendants after it exits.
pub(crate) fn watch(dir: &Path, arguments: &[String]) -> Result<u8, String> {
    // Leave the daemon's session, so that a terminal's signals reach only the daemon.
    let _ = setsid();
    adopt_orphans()?;
    let signals = Signals::block().map_err(|error| error.to_string())?;
    let guard = Command::new(SELF)
        .arg0(NAME)
        .arg("run")
        .args(arguments)
        .spawn()
        .map_err(|error| not_started("the guard", &error))?
        .id() as i32;
    // Only the guard keeps the pipe to `start` open.
    close_stdout();
    let code = loop {
        // Woken by any signal; those that should end the guard are passed on to it.
        wait_for(&signals);
        for signal in signals.take() {
            if signal == libc::SIGTERM {
                crate::sys::process::signal(guard, signal, false);
            }
        }
        if let Some(code) = guard_ended(guard) {
            break code;
        }
    };
    if code != 0 {
        log_line(&format!("the guard ended with {code}: what it ran is killed"));
    }
    clean(dir);
    Ok(code)
}

fn adopt_orphans() -> Result<(), String> {
    set_child_subreaper(Some(getpid())).map_err(|error| {
        format!("it can't adopt orphans (PR_SET_CHILD_SUBREAPER): {error}: {RUN_NATIVELY}")
    })
}

/// Describe why this executable could not spawn another copy of itself.
fn not_started(process: &str, error: &io::Error) -> String {
    match error.raw_os_error() {
        Some(libc::ENOEXEC) => format!("{process}: {SELF}: {error}: {RUN_NATIVELY}"),
        _ => format!("{process}: {error}"),
    }
}

fn guard_ended(guard: i32) -> Option<u8> {
    let mut code = None;
    while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
        if pid.as_raw_nonzero().get() == guard {
            code = Some(status.exit_status().map_or(128, |code| code as u8));
        }
    }
    code
}

/// Kills every process below this one until none is left.
fn clean(dir: &Path) {
    let own_pid = std::process::id() as i32;
    let began = now().boot;
    let cgroup = watched_cgroup(dir);
    loop {
        // Without a child there is no descendant at all: each orphan becomes a child of this
        // process.
        let childless = loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some(_)) | Err(rustix::io::Errno::INTR) => {}
                Ok(None) => break false,
                Err(_) => break true,
            }
        };
        let gone = cgroup.is_empty() || Subtree::destroy(Path::new(&cgroup));
        let table = process_table::all();
        let remaining: Vec<_> = process_table::descendants(&table, own_pid)
            .into_iter()
            .map(|pid| table[&pid])
            .filter(|process| process.state != 'Z')
            .collect();
        if gone && childless {
            return;
        }
        if now().boot > began + CLEAN_MS {
            let pids: Vec<String> =
                remaining.iter().map(|process| process.pid.to_string()).collect();
            return log_line(&format!("these processes do not end: {}", pids.join(" ")));
        }
        remaining.into_iter().for_each(process_table::kill);
        // Back off: a process that has not exited immediately is blocked in the kernel.
        std::thread::sleep(Duration::from_millis(((now().boot - began) / 10).clamp(5, 200)));
    }
}

fn wait_for(signals: &Signals) {
    use rustix::event::{PollFd, PollFlags, poll};
    // An interrupted poll is just an early wake-up.
    let _ = poll(&mut [PollFd::new(signals, PollFlags::IN)], None);
}

/// Redirects standard output to `/dev/null`, so that its reader sees end of file.
pub(crate) fn close_stdout() {
    if let Ok(null) = OpenOptions::new().write(true).open("/dev/null") {
        let _ = rustix::stdio::dup2_stdout(&null);
    }
}
