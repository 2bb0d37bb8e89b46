//! The lock that lets one process at a time write to a log's directory.
//!
//! It is an open file description (OFD) lock. A POSIX record lock would be released when the process closes *any*
//! descriptor of the file, as a copy of the directory does. The two kinds conflict, so releases up to 0.4.0, which take
//! a POSIX lock, are still excluded.
//!
//! A forked child inherits OFD locks, and would keep its parent from restarting. So all locked files are registered
//! here, and a fork handler closes them in the child.

// Neither the standard library nor rustix has OFD locks or fork handlers.
#![allow(unsafe_code)]

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, Once, PoisonError};

use libc::{F_OFD_GETLK, F_OFD_SETLK, F_RDLCK, F_UNLCK, F_WRLCK, c_int, c_short};
use rustix::fs::OFlags;

use crate::fs::base_dir::BaseDir;
use crate::fs::traits::{Lock, LockError};

/// Maximum number of bytes that are read from a lock file to name its holder.
const HOLDER_MAX: u64 = 256;

/// The holder's name if the lock file does not have it.
const UNKNOWN_HOLDER: &str = "another process";

/// The locks that this process holds.
static REGISTRY: Mutex<Vec<LockedFiles>> = Mutex::new(Vec::new());

type Registry = MutexGuard<'static, Vec<LockedFiles>>;

thread_local! {
    /// Keeps the registry locked while this thread forks, so that the child finds every descriptor in it.
    static LOCKED_FOR_FORK: Cell<Option<Registry>> = const { Cell::new(None) };
}

struct LockedFiles {
    id: u64,
    lock_file: File,
    directory: File,
}

/// A lock, held until it is dropped.
pub(crate) struct FileLock {
    id: u64,
}

impl Lock for FileLock {}

impl Drop for FileLock {
    fn drop(&mut self) {
        let mut registry = registry();
        // A forked child finds nothing here, and so leaves its parent's lock alone.
        if let Some(position) = registry.iter().position(|files| files.id == self.id) {
            registry.swap_remove(position).unlock();
        }
    }
}

impl LockedFiles {
    /// Unlocks before closing: a child that was just started may still have copies of the descriptors.
    fn unlock(self) {
        for file in [self.directory, self.lock_file] {
            let _ = ofd_lock(&file, F_OFD_SETLK, F_UNLCK);
        }
    }
}

fn registry() -> Registry {
    REGISTRY.lock().unwrap_or_else(PoisonError::into_inner)
}

fn install_fork_handlers() {
    extern "C" fn before_fork() {
        let _ = LOCKED_FOR_FORK.try_with(|locked| locked.set(Some(registry())));
    }
    extern "C" fn after_fork_in_parent() {
        drop(LOCKED_FOR_FORK.try_with(Cell::take));
    }
    extern "C" fn after_fork_in_child() {
        if let Ok(Some(mut registry)) = LOCKED_FOR_FORK.try_with(Cell::take) {
            registry.clear();
        }
    }
    static INSTALLED: Once = Once::new();
    // SAFETY: the handlers never unwind. The child's handler only closes descriptors and releases a futex.
    INSTALLED.call_once(|| unsafe {
        libc::pthread_atfork(
            Some(before_fork),
            Some(after_fork_in_parent),
            Some(after_fork_in_child),
        );
    });
}

/// Runs an OFD lock command on the whole file. Returns the lock type that the kernel reports.
fn ofd_lock(file: &File, command: c_int, lock_type: c_int) -> io::Result<c_int> {
    // SAFETY: `flock` consists of integers. Zeros select the whole file, and OFD locks require `l_pid` to be zero.
    let mut request: libc::flock = unsafe { std::mem::zeroed() };
    request.l_type = lock_type as c_short;
    // SAFETY: the descriptor is open, and the OFD commands take a pointer to a `flock`.
    if unsafe { libc::fcntl(file.as_raw_fd(), command, &raw mut request) } == -1 {
        return Err(io::Error::last_os_error());
    }
    Ok(request.l_type.into())
}

/// Locks a file and writes `holder` into it. A missing file is created with `mode`.
///
/// # Errors
/// [`LockError::Held`] while this process or another one holds the lock.
pub(crate) fn lock(
    base: &BaseDir,
    path: &Path,
    holder: &str,
    mode: u32,
) -> Result<FileLock, LockError> {
    static NEXT_ID: AtomicU64 = AtomicU64::new(0);
    install_fork_handlers();
    let mut registry = registry();
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let parent = parent.unwrap_or(Path::new("."));
    let directory = base.open(parent, OFlags::RDONLY, 0).map_err(LockError::Io)?;
    let lock_file = base.open(path, OFlags::RDWR | OFlags::CREATE, mode).map_err(LockError::Io)?;
    if let Err(error) = ofd_lock(&lock_file, F_OFD_SETLK, F_WRLCK) {
        return Err(match error.raw_os_error() {
            Some(libc::EAGAIN | libc::EACCES) => LockError::Held(read_holder(lock_file)),
            _ => LockError::Io(error),
        });
    }
    let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
    let mut files = LockedFiles { id, lock_file, directory };
    if !claim_directory(&files.directory) {
        files.unlock();
        return Err(LockError::Held(UNKNOWN_HOLDER.into()));
    }
    // The name only improves an error message, so a full disk must not keep the log from opening.
    let _ = write_holder(&mut files.lock_file, holder);
    registry.push(files);
    Ok(FileLock { id })
}

/// Locks the directory too, in case the lock file is deleted or replaced. Returns false if another holder has done so.
///
/// A directory only supports read locks, so the conflict is checked separately. File systems that can't lock a
/// directory rely on the lock file alone.
fn claim_directory(directory: &File) -> bool {
    let conflict = ofd_lock(directory, F_OFD_SETLK, F_RDLCK)
        .and_then(|_| ofd_lock(directory, F_OFD_GETLK, F_WRLCK));
    !conflict.is_ok_and(|lock_type| lock_type != F_UNLCK)
}

fn write_holder(file: &mut File, holder: &str) -> io::Result<()> {
    // Overwritten in place: after a truncation to zero, ext4 would flush the file when it is closed.
    file.write_all(holder.as_bytes())?;
    file.set_len(holder.len() as u64)
}

fn read_holder(file: File) -> String {
    let mut holder = String::new();
    // The holder may be writing its name at this moment.
    let _ = file.take(HOLDER_MAX).read_to_string(&mut holder);
    let holder = holder.trim();
    if holder.is_empty() { UNKNOWN_HOLDER.into() } else { holder.into() }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use std::fs;

    use rustix::fs::{FlockOperation, fcntl_lock};

    use super::*;

    const MODE: u32 = 0o600;

    fn lock(path: &Path, holder: &str, mode: u32) -> Result<FileLock, LockError> {
        super::lock(&BaseDir::default(), path, holder, mode)
    }

    fn reported_holder(path: &Path) -> String {
        match lock(path, "another", MODE) {
            Err(LockError::Held(holder)) => holder,
            Err(LockError::Io(error)) => panic!("{error}"),
            Ok(_) => panic!("locked twice"),
        }
    }

    #[test]
    fn excludes_its_own_process_under_every_name_until_it_is_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("LOCK");
        let link = dir.path().join("link");
        let first = lock(&path, "the first", MODE).ok().unwrap();
        fs::hard_link(&path, &link).unwrap();
        for _ in 0..3 {
            assert_eq!(reported_holder(&path), "the first");
            assert_eq!(reported_holder(&link), "the first");
        }
        drop(first);
        let second = lock(&link, "the second", MODE).ok().unwrap();
        assert_eq!(reported_holder(&path), "the second");
        drop(second);
    }

    #[test]
    fn survives_reading_and_deleting_the_lock_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("LOCK");
        let _lock = lock(&path, "the first", MODE).ok().unwrap();
        fs::read(&path).unwrap();
        assert_eq!(reported_holder(&path), "the first");
        fs::remove_file(&path).unwrap();
        assert_eq!(reported_holder(&path), UNKNOWN_HOLDER);
    }

    #[test]
    fn conflicts_with_the_posix_lock_of_earlier_releases() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("LOCK");
        let earlier = File::create(&path).unwrap();
        let current = lock(&path, "the first", MODE).ok().unwrap();
        fcntl_lock(&earlier, FlockOperation::NonBlockingLockExclusive).unwrap_err();
        drop(current);
        fcntl_lock(&earlier, FlockOperation::NonBlockingLockExclusive).unwrap();
        reported_holder(&path);
    }
}
