//! Opens the guard's directory, and locks it so that only one guard uses it at a time.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::os::unix::net::UnixListener;
use std::path::Path;

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use rustix::process::{PidfdFlags, getppid, pidfd_open};

use super::survivors::{EarlierGuard, sweep};
use super::{CgroupChoice, Guard, Parts, Settings};
use crate::sys::cgroup::Subtree;
use crate::sys::process::OpenFiles;
use crate::sys::signals::Signals;
use crate::wire::message::Isolation;

const SOCKET: &str = "guard.sock";

/// The file with the pid of the process that watches this directory's guard. It is written before
/// `cgroup`.
const WATCHER: &str = "watcher";

/// The longest path that a socket's address holds.
const MAX_SOCKET_PATH: usize = 107;

impl Guard {
    /// Locks the directory, kills the processes that an earlier guard left, and listens.
    pub(crate) fn open(settings: Settings) -> Result<Self, String> {
        let dir = settings.dir.clone();
        let failed = |path: &Path| {
            let path = path.display().to_string();
            move |error: io::Error| format!("{path}: {error}")
        };
        DirBuilder::new().recursive(true).mode(0o700).create(&dir).map_err(failed(&dir))?;
        let socket = dir.join(SOCKET);
        let lock = lock(&dir.join("guard.lock"))?;
        let last = EarlierGuard {
            instance: read(&dir.join("instance")),
            cgroup: read(&dir.join("cgroup")).into(),
        };
        let survivors = sweep(&dir, last);
        let _ = fs::remove_file(dir.join("cgroup"));
        super::journal::sweep(&dir);
        let parent = std::os::unix::process::parent_id().to_string();
        write_private(&dir.join(WATCHER), parent.as_bytes()).map_err(failed(&dir))?;
        let instance = new_instance(&dir).map_err(failed(&dir))?;
        let (subtree, isolation) = isolate(&settings, &instance);
        if let Some(subtree) = &subtree {
            let path = subtree.path.to_string_lossy();
            write_private(&dir.join("cgroup"), path.as_bytes()).map_err(failed(&dir))?;
        }
        let signals = Signals::block().map_err(|error| error.to_string())?;
        let watcher = watch_parent().map_err(|error| format!("the watching process: {error}"))?;
        let files = OpenFiles::raise();
        match fs::remove_file(&socket) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(failed(&socket)(error));
            }
            _ => {}
        }
        let listener = listen(&dir).map_err(failed(&socket))?;
        listener.set_nonblocking(true).map_err(failed(&socket))?;
        let parts = Parts {
            settings,
            instance,
            subtree,
            isolation,
            files,
            lock,
            listener,
            signals,
            watcher,
        };
        let mut guard = Self::new(parts).map_err(|error| error.to_string())?;
        guard.list_survivors(survivors).map_err(|error| error.to_string())?;
        Ok(guard)
    }
}

/// Returns the cgroup of the guard that this process watched. Empty if it had none, or if the
/// directory belongs to another guard, which either held the lock first or started after ours.
pub(crate) fn watched_cgroup(dir: &Path) -> String {
    let cgroup = read(&dir.join("cgroup"));
    let is_own = read(&dir.join(WATCHER)) == std::process::id().to_string();
    if is_own { cgroup } else { String::new() }
}

/// Binds the socket of a directory. A path that is too long for an address is reached through a
/// descriptor.
fn listen(dir: &Path) -> io::Result<UnixListener> {
    let path = dir.join(SOCKET);
    if path.as_os_str().len() <= MAX_SOCKET_PATH {
        return UnixListener::bind(path);
    }
    let dir = fs::File::open(dir)?;
    UnixListener::bind(format!("/proc/self/fd/{}/{SOCKET}", dir.as_raw_fd()))
}

/// Opens a pidfd of this process's parent, to detect its exit.
pub(super) fn watch_parent() -> io::Result<OwnedFd> {
    let gone = || io::Error::other("the watching process is gone");
    let parent = getppid().ok_or_else(gone)?;
    let fd = pidfd_open(parent, PidfdFlags::empty()).map_err(|error| match error {
        Errno::NOSYS | Errno::PERM | Errno::ACCESS => io::Error::other(format!(
            "pidfd_open: {error}: use Linux 5.3 or newer, and in a container or sandbox a seccomp profile that allows the call"
        )),
        other => other.into(),
    })?;
    if getppid() == Some(parent) { Ok(fd) } else { Err(gone()) }
}

fn lock(path: &Path) -> Result<OwnedFd, String> {
    let file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path);
    let file = file.map_err(|error| format!("{}: {error}", path.display()))?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file.into()),
        Err(Errno::WOULDBLOCK) => Err(format!(
            "{} is locked by another guard process; connect to that one",
            path.display()
        )),
        Err(error) => Err(format!("{}: {}", path.display(), io::Error::from(error))),
    }
}

fn isolate(settings: &Settings, instance: &str) -> (Option<Subtree>, Isolation) {
    let created = match &settings.cgroup {
        CgroupChoice::None => Err("it was started with --cgroup none".to_owned()),
        CgroupChoice::Auto => Subtree::create(None, instance),
        CgroupChoice::Below(path) => Subtree::create(Some(path), instance),
    };
    match created {
        Ok(subtree) => {
            let path = subtree.path.to_string_lossy().into_owned();
            let isolation = Isolation::Cgroup { path, controllers: subtree.controllers.clone() };
            (Some(subtree), isolation)
        }
        Err(why) => (None, Isolation::Session { why }),
    }
}

fn new_instance(dir: &Path) -> io::Result<String> {
    let mut bytes = [0_u8; 8];
    fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    let instance = format!("{:016x}", u64::from_ne_bytes(bytes));
    write_private(&dir.join("instance"), instance.as_bytes())?;
    Ok(instance)
}

fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file =
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.write_all(bytes)
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}
