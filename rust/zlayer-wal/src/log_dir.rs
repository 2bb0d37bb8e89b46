//! Opens a log's directory: checks its owner, locks it, and removes unfinished files.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::batch::ChainLink;
use crate::end_mark::{END_MARK, EndMark};
use crate::error::WalError;
use crate::fs::{Fs, Lock, LockError};
use crate::log_files::{LOST_AND_FOUND, LogFiles, UNFINISHED};
use crate::owner::{CLUSTER_ID_MAX, LogOwner};
use crate::segment::Segment;
use crate::segment_writer::create_segment;
use crate::snapshot::Snapshots;

/// Name of the lock file.
const LOCK_NAME: &str = "LOCK";

/// A log directory that this process has locked. The log and its snapshots stay in this directory, even if it is
/// renamed or a link in its path is changed.
pub struct LogDir {
    pub(crate) files: LogFiles,
    pub(crate) lock: Box<dyn Lock>,
}

impl LogDir {
    /// Locks the directory. A missing directory is created with mode 0700.
    ///
    /// # Errors
    /// [`WalError::Locked`] if it is already locked; [`WalError::Io`].
    pub fn open(fs: Arc<dyn Fs>, dir: PathBuf, owner: LogOwner) -> Result<Self, WalError> {
        Self::lock(LogFiles::new(fs, dir, owner))?
            .remove_unfinished(|name| name.ends_with(UNFINISHED))
    }

    /// As [`LogDir::open`], for a log without snapshots in a directory that may hold unrelated files. Changes nothing
    /// unless the directory is empty or holds a log of this owner, and removes only the log's own files.
    ///
    /// # Errors
    /// [`WalError::NotEmpty`], [`WalError::WrongOwner`] and the other errors of a file's head; as [`LogDir::open`].
    pub fn open_checked(fs: Arc<dyn Fs>, dir: PathBuf, owner: LogOwner) -> Result<Self, WalError> {
        let files = LogFiles::new(fs, dir, owner);
        check_owner(&files)?;
        Self::lock(files)?.remove_unfinished(Segment::is_unfinished)
    }

    pub(crate) fn lock(mut files: LogFiles) -> Result<Self, WalError> {
        if files.owner.cluster_id.len() > CLUSTER_ID_MAX {
            let reason = format!("a cluster id has at most {CLUSTER_ID_MAX} bytes");
            let error = io::Error::new(io::ErrorKind::InvalidInput, reason);
            return Err(WalError::io("open", &files.dir, error));
        }
        files.create_and_pin()?;
        let LogFiles { fs, dir, .. } = &files;
        let holder = format!("process {}", std::process::id());
        let lock = fs.lock(&dir.join(LOCK_NAME), &holder).map_err(|error| match error {
            LockError::Held(holder) => WalError::Locked { dir: dir.clone(), holder },
            LockError::Io(error) => WalError::io("lock", dir, error),
        })?;
        Ok(Self { files, lock })
    }

    fn remove_unfinished(self, is_unfinished: fn(&str) -> bool) -> Result<Self, WalError> {
        for name in self.files.list()?.iter().filter(|name| is_unfinished(name)) {
            self.files.remove(&self.files.path(name))?;
        }
        // A killed process may have left directory entries that are not durable yet. They are relied on from now on.
        self.files.sync_directory()?;
        Ok(self)
    }

    /// Starts a log in a new directory, with `index + 1` as its first index. The caller saves a snapshot up to `index`
    /// next; without that snapshot, the log does not open.
    ///
    /// # Errors
    /// [`WalError::Missing`] if the directory holds a log; [`WalError::Io`].
    pub fn start_after_index(&self, index: u64) -> Result<(), WalError> {
        if self.files.list()?.iter().any(|name| Segment::parse(name).is_some()) {
            return Err(WalError::missing(&self.files.dir, "there is a log already"));
        }
        create_segment(&self.files, 1, ChainLink { index: index + 1, crc: 0 }, 0).map(drop)
    }

    /// Returns the snapshots of this directory.
    pub fn snapshots(&self) -> Snapshots {
        Snapshots::new(self.files.clone())
    }
}

/// Checks that the directory is missing, is empty, or holds a log of this owner. Only reads.
pub(crate) fn check_owner(files: &LogFiles) -> Result<(), WalError> {
    let names = files.list_if_exists()?;
    if let Some(newest) = names.iter().filter_map(|name| Segment::parse(name)).max() {
        let path = newest.path(files);
        return newest.decode(&path, &files.read_head(&path)?, &files.owner).map(drop);
    }
    if names.iter().any(|name| name == END_MARK) && EndMark::read(files)?.is_some() {
        // The segments are lost, which recovery reports.
        return Ok(());
    }
    let is_foreign = |name: &String| {
        name != LOCK_NAME && name != LOST_AND_FOUND && !Segment::is_unfinished(name)
    };
    let foreign = names.into_iter().filter(is_foreign).min();
    foreign.map_or(Ok(()), |name| Err(WalError::NotEmpty { dir: files.dir.clone(), name }))
}
