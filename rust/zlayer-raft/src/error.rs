//! Errors of opening a control log and of proposing to it.

use serde::{Deserialize, Serialize};
use thiserror::Error;
use zlayer_wal::WalError;

/// Error of a proposal. Sent between servers by the names of its variants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Error)]
#[serde(rename_all = "snake_case")]
pub enum ProposeError {
    /// Too many proposals are already pending. Nothing was done; try again later.
    #[error("the control log is overloaded: too many commands are waiting to be written to disk")]
    Overloaded,
    /// The in-memory log has reached its limit, because a snapshot is still being saved or can't be
    /// saved. Nothing was done; try again later.
    #[error(
        "the control log is full: it holds {bytes} bytes in memory, more than {max}, until a \
         snapshot is saved; the server's log shows what prevents that, usually a full disk"
    )]
    LogFull {
        /// Bytes of the entries in memory.
        bytes: u64,
        /// Size in bytes up to which entries are accepted.
        max: u64,
    },
    /// Another server leads. Nothing was done; propose there.
    #[error("this request needs the leader, which is server {leader}")]
    NotLeader {
        /// Id of the leader, as far as this server knows.
        leader: u64,
    },
    /// No leader is known to this server: there is an election, or no quorum. Nothing was done; try again later.
    #[error("there is currently no leader")]
    NoLeader,
    /// The command entered the log and its outcome is unknown: the leadership was lost, or it took too long. The
    /// command may be applied later, once, or never.
    #[error("it is unknown whether the command was committed: {why}")]
    Unknown {
        /// Why the outcome is unknown.
        why: String,
    },
    /// The log has stopped permanently: it was shut down, or a write failed.
    #[error("the control log has stopped: {error}")]
    Stopped {
        /// Why the log stopped.
        error: String,
    },
}

impl ProposeError {
    /// Returns [`Self::NotLeader`], or [`Self::NoLeader`] if there is no leader.
    pub(crate) fn not_leader(leader: Option<u64>) -> Self {
        leader.map_or(Self::NoLeader, |leader| Self::NotLeader { leader })
    }

    /// Returns [`Self::Stopped`] with this reason.
    pub fn stopped(reason: &impl ToString) -> Self {
        Self::Stopped { error: reason.to_string() }
    }
}

/// Error of opening a log. No task or thread is left running.
#[derive(Debug, Error)]
pub enum OpenError {
    /// An operation on the directory or one of its files failed.
    #[error("control log: {0}")]
    Log(#[from] WalError),
    /// A snapshot is intact but can't be read, because a newer version wrote it.
    #[error("control log: the snapshot at {index}: {why}")]
    Snapshot {
        /// Index of the last entry that it covers.
        index: u64,
        /// What is wrong.
        why: String,
    },
    /// An entry is intact, but this version can't apply it.
    #[error("control log: entry {index}: {why}")]
    Entry {
        /// Index of the entry.
        index: u64,
        /// What is wrong.
        why: String,
    },
    /// A record or snapshot could not be encoded.
    #[error("control log: {why}")]
    Record {
        /// What is wrong.
        why: String,
    },
    /// The snapshot and the log are inconsistent: acknowledged entries are missing, so this server
    /// must not continue under its id.
    #[error("control log: {why}")]
    Missing {
        /// What is missing.
        why: String,
    },
    /// The consensus engine refuses the contents of the disk, or the options.
    #[error("control log: {why}")]
    Engine {
        /// Error of the engine.
        why: String,
    },
    /// A thread could not be started.
    #[error("control log: a thread could not start: {0}")]
    Thread(std::io::Error),
}
