//! Errors of the log.

use std::any::Any;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thiserror::Error;

/// An error that prevented the log from opening, or stopped it. Cheap to clone, since every waiting callback gets a
/// copy.
#[derive(Debug, Clone, Error)]
pub enum WalError {
    /// The file system failed. This stops an open log permanently, because the state of the disk after a failed sync is
    /// unknown.
    #[error("{doing} {path}: {source}")]
    Io {
        /// Operation that failed, such as `write`.
        doing: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: Arc<io::Error>,
    },
    /// A write failed and was undone. Nothing was stored, and the log can still be used.
    #[error(transparent)]
    NotWritten(Box<WalError>),
    /// The directory is already open, in this process or another. It stays locked after its log has failed, except
    /// on a full disk, because that process could read back cached data that is not on disk.
    #[error("{dir} is in use by {holder}")]
    Locked {
        /// The directory.
        dir: PathBuf,
        /// Name that the holder wrote into the lock file.
        holder: String,
    },
    /// The directory belongs to another cluster or node.
    #[error("{file} belongs to {found}, not to {expected}")]
    WrongOwner {
        /// The file that names another owner.
        file: PathBuf,
        /// The owner that is opening the log.
        expected: String,
        /// The owner recorded in the file.
        found: String,
    },
    /// The directory has no log, and is not empty.
    #[error("{dir} holds no log, but other files, such as {name}")]
    NotEmpty {
        /// The directory.
        dir: PathBuf,
        /// One of the names in it.
        name: String,
    },
    /// The directory is missing, or none of its files belongs to a log of this owner.
    #[error("{dir} holds no log")]
    NoLog {
        /// The directory.
        dir: PathBuf,
    },
    /// A newer version wrote the file.
    #[error("{file} has format {found}; this version reads format {known}")]
    Unsupported {
        /// The file.
        file: PathBuf,
        /// The file's format version.
        found: u32,
        /// The format version that this release reads.
        known: u32,
    },
    /// Acknowledged data is damaged. Opening neither repairs nor skips it.
    #[error("{file} is damaged at offset {offset}: {why}")]
    Corrupt {
        /// The file.
        file: PathBuf,
        /// Offset in the file, in bytes.
        offset: u64,
        /// The check that failed.
        why: String,
    },
    /// Records are missing between the snapshot and the log, or between two segments.
    #[error("{dir}: {why}")]
    Missing {
        /// The directory.
        dir: PathBuf,
        /// Which records are missing.
        why: String,
    },
    /// The replay callback rejected a record.
    #[error("record {index} in {file}: {why}")]
    Unreadable {
        /// The file.
        file: PathBuf,
        /// Index of the record.
        index: u64,
        /// The callback's reason.
        why: String,
    },
    /// The log's thread or a callback panicked.
    #[error("the log's thread panicked: {0}")]
    Panicked(String),
    /// The log was shut down.
    #[error("the log was shut down")]
    ShutDown,
}

impl WalError {
    pub(crate) fn io(doing: &'static str, path: &Path, source: io::Error) -> Self {
        Self::Io { doing, path: path.to_owned(), source: Arc::new(source) }
    }

    /// Returns [`WalError::io`] as a function of the system's error, for `map_err`.
    pub(crate) fn io_at(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::io(operation, path, source)
    }

    /// Returns whether this error stops an open log permanently.
    pub fn is_final(&self) -> bool {
        !matches!(self, Self::NotWritten(_))
    }

    /// Returns whether the disk, a quota or the limit on file sizes had no room.
    pub(crate) fn is_out_of_space(&self) -> bool {
        use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
        matches!(self, Self::Io { source, .. }
            if matches!(source.kind(), StorageFull | QuotaExceeded | FileTooLarge))
    }

    pub(crate) fn not_written(self) -> Self {
        Self::NotWritten(Box::new(self))
    }

    pub(crate) fn into_final(self) -> Self {
        if let Self::NotWritten(error) = self { *error } else { self }
    }

    pub(crate) fn corrupt(file: &Path, offset: usize, reason: impl Into<String>) -> Self {
        Self::Corrupt { file: file.to_owned(), offset: offset as u64, why: reason.into() }
    }

    pub(crate) fn panicked(panic: &(dyn Any + Send)) -> Self {
        let text = panic.downcast_ref::<&str>().map(ToString::to_string);
        Self::Panicked(text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_default())
    }

    pub(crate) fn missing(dir: &Path, reason: impl Into<String>) -> Self {
        Self::Missing { dir: dir.to_owned(), why: reason.into() }
    }
}

/// An append was rejected. Its callback will never be called.
#[derive(Debug, Clone, Error)]
pub enum AppendError {
    /// The queue is full. Nothing was done.
    #[error("{records} records are already waiting to be written")]
    Overloaded {
        /// Number of queued records.
        records: usize,
    },
    /// The record is longer than the limit. Nothing was done.
    #[error("a record of {bytes} bytes exceeds the limit of {max}")]
    TooLarge {
        /// Length of the record.
        bytes: usize,
        /// Maximum length of a record.
        max: usize,
    },
    /// The log has stopped.
    #[error("{0}")]
    Stopped(WalError),
}
