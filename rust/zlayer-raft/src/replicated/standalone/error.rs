//! Errors of a standalone log.

use thiserror::Error;
use zlayer_wal::WalError;

pub(super) type Result<T> = std::result::Result<T, StandaloneError>;

/// Error of a standalone log. The log is unchanged, except after a final [`StandaloneError::Storage`].
#[derive(Debug, Error)]
pub enum StandaloneError {
    /// The log could not be opened.
    #[error(transparent)]
    Open(WalError),
    /// The log was closed, or its disk has failed. [`WalError::is_final`] tells whether it can still be used.
    #[error(transparent)]
    Storage(#[from] WalError),
    /// The backup could not be written.
    #[error(transparent)]
    Backup(WalError),
    /// The log could not be repaired.
    #[error(transparent)]
    Repair(WalError),
    /// A change was requested of a log that was opened for reading.
    #[error("the log was opened read-only: open it without read_only=True to change it")]
    ReadOnly,
    /// An index would leave a gap, is already used, or is not in the log.
    #[error("{0}")]
    Gap(String),
    /// An entry, or the entries of one call, are too long.
    #[error("{0}")]
    TooLarge(String),
    /// The entries would exceed the log's limit.
    #[error(
        "the log would hold {bytes} bytes, over its limit of {max}: purge old entries, or open it with a larger bytes_max"
    )]
    Full {
        /// Bytes with the new entries.
        bytes: u64,
        /// The limit.
        max: u64,
    },
    /// A term contradicts the log, or a number is out of range.
    #[error("{0}")]
    Invalid(String),
}
