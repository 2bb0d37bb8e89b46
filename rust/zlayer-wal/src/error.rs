//! Errors of the log.

use std::any::Any;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thiserror::Error;

/// Error that kept the log from opening, or that ended it. Cheap to clone: every waiting callback gets a copy.
#[derive(Debug, Clone, Error)]
pub enum WalError {
    /// The file system failed. Once the log is open, the first such error ends it for good: what a failed sync left
    /// on the disk can't be known.
    #[error("{doing} {path}: {source}")]
    Io {
        /// Operation that failed, such as `write`.
        doing: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// Error of the system.
        source: Arc<io::Error>,
    },
    /// A write failed and was undone. Nothing was stored, and the log can still be used.
    #[error(transparent)]
    NotWritten(Box<WalError>),
    /// The directory is open already, in another process or in this one. It stays locked if its log ended by an
    /// error: a process that saw one can't trust what it reads back.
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
        /// Owner that opens the log.
        expected: String,
        /// Owner that the file names.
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
        /// Format of the file.
        found: u32,
        /// Format that this version reads.
        known: u32,
    },
    /// Data that was acknowledged is damaged. Nothing is repaired or skipped.
    #[error("{file} is damaged at offset {offset}: {why}")]
    Corrupt {
        /// The file.
        file: PathBuf,
        /// Offset from the start of the file, bytes.
        offset: u64,
        /// What does not match.
        why: String,
    },
    /// Records between the snapshot and the log, or between two segments, are not there.
    #[error("{dir}: {why}")]
    Missing {
        /// The directory.
        dir: PathBuf,
        /// Which records are missing.
        why: String,
    },
    /// The caller that the records were replayed to refused one.
    #[error("record {index} in {file}: {why}")]
    Unreadable {
        /// The file.
        file: PathBuf,
        /// Index of the record.
        index: u64,
        /// What was wrong.
        why: String,
    },
    /// The log's thread ended by a panic, its own or that of a callback.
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

    pub(crate) fn not_written(self) -> Self {
        Self::NotWritten(Box::new(self))
    }

    pub(crate) fn into_final(self) -> Self {
        if let Self::NotWritten(error) = self { *error } else { self }
    }

    pub(crate) fn corrupt(file: &Path, offset: usize, why: impl Into<String>) -> Self {
        Self::Corrupt { file: file.to_owned(), offset: offset as u64, why: why.into() }
    }

    pub(crate) fn panicked(panic: &(dyn Any + Send)) -> Self {
        let text = panic.downcast_ref::<&str>().map(ToString::to_string);
        Self::Panicked(text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_default())
    }

    pub(crate) fn missing(dir: &Path, why: impl Into<String>) -> Self {
        Self::Missing { dir: dir.to_owned(), why: why.into() }
    }
}

/// Error of an append: the record was not taken, and its callback will never be called.
#[derive(Debug, Clone, Error)]
pub enum AppendError {
    /// The queue is full. Nothing was done.
    #[error("{records} records are already waiting to be written")]
    Overloaded {
        /// Number of records that wait.
        records: usize,
    },
    /// The record is longer than the limit. Nothing was done.
    #[error("a record of {bytes} bytes exceeds the limit of {max}")]
    TooLarge {
        /// Length of the record.
        bytes: usize,
        /// Longest record that is taken.
        max: usize,
    },
    /// The log has ended.
    #[error("{0}")]
    Stopped(WalError),
}
