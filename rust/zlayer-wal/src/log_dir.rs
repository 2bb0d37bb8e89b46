//! The directory of a log, locked by one process and cleared of half-made files.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::WalError;
use crate::file_head::HEAD_LEN;
use crate::fs::{Fs, Lock, LockError};
use crate::log_files::{LogFiles, UNFINISHED};
use crate::owner::{CLUSTER_ID_MAX, LogOwner};
use crate::planted::PlantedWalBug;
use crate::segment::Segment;
use crate::snapshot::Snapshots;
use crate::writer::create_segment;

/// Name of the lock file.
const LOCK_NAME: &str = "LOCK";

/// A log directory that this process has locked.
pub struct LogDir {
    pub(crate) files: LogFiles,
    pub(crate) lock: Box<dyn Lock>,
}

impl LogDir {
    /// Locks the directory; creates it with mode 0700 if there is none.
    ///
    /// # Errors
    /// [`WalError::Locked`] while another holder has it; [`WalError::Io`].
    pub fn open(fs: Arc<dyn Fs>, dir: PathBuf, owner: LogOwner) -> Result<Self, WalError> {
        Self::lock_and_clear(fs, dir, owner, |name| name.ends_with(UNFINISHED))
    }

    /// As [`LogDir::open`], for a directory that may be anybody's, and a log without snapshots. Changes nothing unless
    /// the directory is empty or holds a log of this owner, and never removes a file that is not the log's.
    ///
    /// # Errors
    /// [`WalError::NotEmpty`], [`WalError::WrongOwner`] and the other errors of a file's head; as [`LogDir::open`].
    pub fn open_checked(fs: Arc<dyn Fs>, dir: PathBuf, owner: LogOwner) -> Result<Self, WalError> {
        check_owner(fs.as_ref(), &dir, &owner)?;
        Self::lock_and_clear(fs, dir, owner, Segment::is_unfinished)
    }

    fn lock_and_clear(
        fs: Arc<dyn Fs>,
        dir: PathBuf,
        owner: LogOwner,
        is_unfinished: fn(&str) -> bool,
    ) -> Result<Self, WalError> {
        if owner.cluster_id.len() > CLUSTER_ID_MAX {
            let why = format!("a cluster id has at most {CLUSTER_ID_MAX} bytes");
            let error = io::Error::new(io::ErrorKind::InvalidInput, why);
            return Err(WalError::io("open", &dir, error));
        }
        fs.create_dir(&dir).map_err(|error| WalError::io("create", &dir, error))?;
        let holder = format!("process {}", std::process::id());
        let lock = fs.lock(&dir.join(LOCK_NAME), &holder).map_err(|error| match error {
            LockError::Held(holder) => WalError::Locked { dir: dir.clone(), holder },
            LockError::Io(error) => WalError::io("lock", &dir, error),
        })?;
        let files = LogFiles { fs, dir, owner, planted: PlantedWalBug::default() };
        for name in files.list()?.iter().filter(|name| is_unfinished(name)) {
            files.remove(&files.path(name))?;
        }
        // A process that was killed may have left names that are not durable yet; from here on they are relied on.
        files.sync_names()?;
        Ok(Self { files, lock })
    }

    /// Begins a log in a new directory whose first record has the index `index + 1`. For a snapshot that comes from
    /// elsewhere, reaches `index` and is saved next; if the process ends before that, opening the log is refused.
    ///
    /// # Errors
    /// [`WalError::Missing`] if the directory holds a log; [`WalError::Io`].
    pub fn begin_behind(&self, index: u64) -> Result<(), WalError> {
        if self.files.list()?.iter().any(|name| Segment::parse(name).is_some()) {
            return Err(WalError::missing(&self.files.dir, "there is a log already"));
        }
        create_segment(&self.files, Segment { number: 1, first_index: index + 1 }, 0).map(drop)
    }

    /// Returns the snapshots of this directory.
    pub fn snapshots(&self) -> Snapshots {
        Snapshots::new(self.files.clone())
    }
}

/// Checks that the directory is missing, is empty, or holds a log of this owner. Only reads.
fn check_owner(fs: &dyn Fs, dir: &Path, owner: &LogOwner) -> Result<(), WalError> {
    let names = match fs.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        listed => listed.map_err(|error| WalError::io("list", dir, error))?,
    };
    if let Some(newest) = names.iter().filter_map(|name| Segment::parse(name)).max() {
        let path = dir.join(newest.name());
        let head = fs.open_read(&path).and_then(|file| file.read_at(0, HEAD_LEN));
        let head = head.map_err(|error| WalError::io("read", &path, error))?;
        return newest.decode(&path, &head, owner).map(drop);
    }
    let is_foreign =
        |name: &String| name != LOCK_NAME && name != "lost+found" && !Segment::is_unfinished(name);
    let foreign = names.into_iter().filter(is_foreign).min();
    foreign.map_or(Ok(()), |name| Err(WalError::NotEmpty { dir: dir.to_owned(), name }))
}
