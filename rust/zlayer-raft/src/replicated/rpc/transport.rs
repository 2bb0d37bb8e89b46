//! The trait that carries requests to other servers as opaque bytes, with a deadline for each call.
//! An implementation handles sockets, TLS and certificates, but does not interpret the bytes.

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use futures_core::Stream;
use thiserror::Error;

/// The kind of a request, which determines its connection and its size limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RequestKind {
    /// Appends a few entries, or none: a heartbeat.
    Append,
    /// Asks for a vote.
    Vote,
    /// Asks whether the server would vote for the sender.
    PreVote,
    /// Sends a chunk of a snapshot.
    Snapshot,
    /// Hands the leadership over.
    TransferLeader,
    /// Asks how far the log must be applied for a linearizable read.
    ReadIndex,
    /// Asks for the server's store and log.
    Hello,
}

/// The separate connections to a server, so that one kind of traffic does not block another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Heartbeats, votes, and other short requests that must be quick.
    Urgent,
    /// The stream of appends.
    Bulk,
    /// Snapshots.
    Snapshot,
}

impl RequestKind {
    /// All kinds, in the order of their numbers on the wire, from 1.
    pub(crate) const ALL: [Self; 7] = [
        Self::Append,
        Self::Vote,
        Self::PreVote,
        Self::Snapshot,
        Self::TransferLeader,
        Self::ReadIndex,
        Self::Hello,
    ];

    /// Returns the connection for a request of this kind. The stream of appends uses [`Lane::Bulk`].
    pub const fn lane(self) -> Lane {
        match self {
            Self::Snapshot => Lane::Snapshot,
            _ => Lane::Urgent,
        }
    }

    pub(crate) fn number(self) -> u8 {
        Self::ALL.iter().position(|kind| *kind == self).map_or(0, |at| at as u8 + 1)
    }

    pub(crate) fn from_number(number: u8) -> Option<Self> {
        Self::ALL.get(usize::from(number.checked_sub(1)?)).copied()
    }
}

/// Node id and address of a server to call.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Target {
    /// Node id; the answering server must prove it by its certificate.
    pub id: u64,
    /// `host:port`.
    pub addr: String,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "server {} at {}", self.id, self.addr)
    }
}

/// Error of a call. Whether the other server got the request is unknown.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TransportError {
    /// There is no connection, and none could be made. Retried later.
    #[error("{0}")]
    Unreachable(String),
    /// The deadline passed.
    #[error("no answer in time")]
    TimedOut,
    /// The connection broke. Retried at once.
    #[error("{0}")]
    Broken(String),
}

/// The future response to a request.
pub type TransportFuture = Pin<Box<dyn Future<Output = Result<Bytes, TransportError>> + Send>>;

/// The requests of a stream of appends, in order.
pub type AppendRequests = Pin<Box<dyn Stream<Item = Bytes> + Send>>;

/// The responses of an append stream, one for each request, in order. Ends after the last response
/// or an error.
pub type AppendAnswers = Pin<Box<dyn Stream<Item = Result<Bytes, TransportError>> + Send>>;

/// Carries requests to the other servers.
///
/// Called on the runtime of [`crate::Replicated`]; may spawn and sleep there, and must not block. The receiving side
/// passes requests to [`crate::Replicated::handle`] and [`crate::Replicated::handle_appends`], together with the node id
/// that the sender's certificate proves.
pub trait Transport: Send + Sync + 'static {
    /// Sends a request. The future resolves within `deadline`, at worst to [`TransportError::TimedOut`].
    fn call(
        &self,
        target: &Target,
        kind: RequestKind,
        request: Bytes,
        deadline: Duration,
    ) -> TransportFuture;

    /// Opens a stream of appends: several requests may be in flight before the first answer. Dropping the answers ends
    /// the stream. If a request may be lost, the stream ends with an error: no request is skipped.
    fn appends(&self, target: &Target, requests: AppendRequests) -> AppendAnswers;

    /// Returns whether a server's process is surely gone: its host answers, and refuses every connection. False if the
    /// host does not answer, or if the transport can't tell.
    fn is_gone(&self, _target: &Target) -> Pin<Box<dyn Future<Output = bool> + Send>> {
        Box::pin(std::future::ready(false))
    }
}
