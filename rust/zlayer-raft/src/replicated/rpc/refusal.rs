//! Refusal of a request by another server.

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The reason why a server refused another server's request. Nothing was done.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Error)]
#[serde(rename_all = "snake_case")]
pub enum PeerRefusal {
    /// The request is for another cluster.
    #[error("this server belongs to cluster {expected}, the request is for {found}")]
    WrongCluster {
        /// This server's cluster id.
        expected: String,
        /// The cluster id in the request.
        found: String,
    },
    /// The request is for another server.
    #[error("this is server {expected}, the request is for {found}")]
    WrongTarget {
        /// This server's id.
        expected: u64,
        /// The receiver's id in the request.
        found: u64,
    },
    /// The sender's id in the request differs from the one in its certificate.
    #[error("the request claims to be from server {found}, but the certificate is for {expected}")]
    WrongSender {
        /// Id in the certificate.
        expected: u64,
        /// Id in the request.
        found: u64,
    },
    /// The server's disk is not the one that it joined with: it was wiped, or it is a copy.
    #[error(
        "server {id}'s data directory was lost or replaced; remove it, and join under a new id"
    )]
    WrongStore {
        /// Id of the server.
        id: u64,
    },
    /// The sender was a member, and was removed.
    #[error("server {id} was removed; its id can't be reused")]
    Retired {
        /// Id of the sender.
        id: u64,
    },
    /// The sender is not a member, as far as this server knows.
    #[error("server {id} is not a member")]
    NotMember {
        /// Id of the sender.
        id: u64,
    },
    /// The sender's log ends before an entry that it acknowledged to this or an earlier leader: its
    /// disk lost entries, or was restored from an old copy.
    #[error(
        "server {id} has lost entries that it acknowledged: its log ends before entry {before}, and it acknowledged all \
         up to {acknowledged}; remove it, and join under a new id"
    )]
    LostEntries {
        /// Id of the sender.
        id: u64,
        /// Index of an entry that the sender lacks: the sender's log ends before this index.
        before: u64,
        /// Index of the newest entry that it acknowledged.
        acknowledged: u64,
    },
    /// The log of this server has reached its limit in memory, since it can't save a snapshot.
    #[error(
        "this server's log is full: it holds {bytes} bytes in memory, more than {max}, until a snapshot is saved"
    )]
    LogFull {
        /// Bytes of the entries in memory.
        bytes: u64,
        /// Size in bytes up to which entries are accepted.
        max: u64,
    },
    /// The request can't be decoded: another version made it, or it is damaged.
    #[error("the request can't be read: {why}")]
    Unreadable {
        /// What is wrong with it.
        why: String,
    },
    /// The request exceeds the size limit.
    #[error("the request of {bytes} bytes exceeds the limit of {max}")]
    TooLong {
        /// Length of the request.
        bytes: u64,
        /// Longest request that is accepted.
        max: u64,
    },
    /// This server's log has stopped.
    #[error("this server has stopped: {why}")]
    Stopped {
        /// Why the log stopped.
        why: String,
    },
}
