//! A lock of a file that belongs to this process alone.
//!
//! A POSIX record lock: unlike `flock`, a forked child does not hold it, so that a child that outlives its parent keeps
//! nobody from starting again. It does not exclude its own process, and it is lost when *any* descriptor of the file is
//! closed; so the locks of this process are listed here, and a file that is on the list is not opened again.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

use crate::fs::traits::{Lock, LockError};

/// Bytes that are read of a lock file to name its holder.
const HOLDER_MAX: u64 = 256;

/// Locks that this process holds, and those that it has inherited the list of, but not the locks.
static HELD: Mutex<Vec<HeldLock>> = Mutex::new(Vec::new());

/// Device and inode of a lock file.
type FileId = (u64, u64);

struct HeldLock {
    file: FileId,
    /// Id of the process that took the lock: a forked child has a copy of the list.
    process: u32,
    holder: String,
}

/// A lock, held until it is dropped.
pub(crate) struct FileLock {
    id: FileId,
    file: Option<File>,
}

impl Lock for FileLock {}

impl Drop for FileLock {
    fn drop(&mut self) {
        // Closed while the list is locked: a lock that is taken in between would be lost.
        let mut held = held();
        self.file = None;
        let process = std::process::id();
        held.retain(|lock| lock.file != self.id || lock.process != process);
    }
}

fn held() -> MutexGuard<'static, Vec<HeldLock>> {
    HELD.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Locks a file, which is created with this mode if there is none, and writes `holder` into it.
///
/// # Errors
/// [`LockError::Held`] while this process or another one holds a lock of it.
pub(crate) fn lock(path: &Path, holder: &str, mode: u32) -> Result<FileLock, LockError> {
    let process = std::process::id();
    let mut held = held();
    if let Ok(found) = fs::metadata(path) {
        let id = (found.dev(), found.ino());
        let own = held.iter().find(|lock| lock.file == id && lock.process == process);
        if let Some(own) = own {
            return Err(LockError::Held(own.holder.clone()));
        }
    }
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false).mode(mode);
    let mut file = options.open(path).map_err(LockError::Io)?;
    match fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => {}
        Err(Errno::AGAIN | Errno::ACCESS) => return Err(LockError::Held(name_of_holder(file))),
        Err(error) => return Err(LockError::Io(error.into())),
    }
    let mut write = || -> io::Result<FileId> {
        // Not emptied first: ext4 would free its block, and write it to the disk when it is closed.
        file.write_all(holder.as_bytes())?;
        file.set_len(holder.len() as u64)?;
        let found = file.metadata()?;
        Ok((found.dev(), found.ino()))
    };
    let id = write().map_err(LockError::Io)?;
    held.push(HeldLock { file: id, process, holder: holder.to_owned() });
    Ok(FileLock { id, file: Some(file) })
}

/// Returns the name that another process wrote into the file.
fn name_of_holder(file: File) -> String {
    let mut other = String::new();
    // The holder may be writing its name at this moment.
    let _ = file.take(HOLDER_MAX).read_to_string(&mut other);
    let other = other.trim();
    if other.is_empty() { "another process".into() } else { other.to_owned() }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use super::*;

    const MODE: u32 = 0o600;

    fn refused(path: &Path) -> String {
        match lock(path, "another", MODE) {
            Err(LockError::Held(holder)) => holder,
            Err(LockError::Io(error)) => panic!("{error}"),
            Ok(_) => panic!("locked twice"),
        }
    }

    #[test]
    fn it_excludes_its_own_process_under_every_name_until_it_is_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let (path, link) = (dir.path().join("LOCK"), dir.path().join("link"));
        let first = lock(&path, "the first", MODE).ok().unwrap();
        fs::hard_link(&path, &link).unwrap();
        for _ in 0..3 {
            assert_eq!(refused(&path), "the first");
            assert_eq!(refused(&link), "the first");
        }
        drop(first);
        let second = lock(&link, "the second", MODE).ok().unwrap();
        assert_eq!(refused(&path), "the second");
        drop(second);
    }
}
