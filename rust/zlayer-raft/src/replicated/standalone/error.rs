//! Errors of a standalone log.

use thiserror::Error;
use zlayer_wal::WalError;

/// Error of a standalone log. After any but [`StandaloneError::Ended`], nothing was changed.
#[derive(Debug, Error)]
pub enum StandaloneError {
    /// The log could not be opened.
    #[error(transparent)]
    Open(WalError),
    /// The log was closed, or its disk has failed.
    #[error(transparent)]
    Ended(#[from] WalError),
    /// An index would leave a gap, is taken, or is not in the log.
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
