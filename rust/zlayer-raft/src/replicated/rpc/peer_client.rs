//! The client for the other servers: sends requests in their envelopes, reads responses, and
//! records refusals.

use std::collections::BTreeMap;
use std::mem::Discriminant;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use openraft::Instant as _;
use openraft::raft::{AppendError, AppendResult};
use thiserror::Error;

use crate::codec::CodecError;
use crate::peer::Peer;
use crate::replicated::byte_codec::{ByteReader, ByteWriter};
use crate::replicated::membership_view::MembershipView;
use crate::replicated::rpc::acknowledged::AcknowledgedEntries;
use crate::replicated::rpc::envelope::{self, AnswerError, Envelope};
use crate::replicated::rpc::refusal::PeerRefusal;
use crate::replicated::rpc::transport::{RequestKind, Target, Transport, TransportError};
use crate::replicated::running_instant::RunningInstant;
use crate::replicated::types::{Types, Vote};

/// Time after which a refusal of the same kind by the same server is logged again.
const LOG_PAUSE: Duration = Duration::from_secs(60);

/// Error of a request to another server.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(crate) enum PeerError {
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error("{0}")]
    Refused(PeerRefusal),
    #[error("the answer can't be read: {0}")]
    Unreadable(CodecError),
}

/// A client for all other servers, which carries this server's identity.
pub(crate) struct PeerClient {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) cluster_id: String,
    pub(crate) id: u64,
    pub(crate) store: u64,
    pub(crate) membership: Arc<MembershipView>,
    /// Time without a response after which an append stream is abandoned.
    pub(crate) append_timeout: Duration,
    /// Longest delay between two attempts to send entries to a server that does not answer.
    pub(crate) retry_max: Duration,
    /// Bytes of a snapshot in one message.
    pub(crate) piece_bytes: usize,
    /// When the leader was last heard.
    heard: Mutex<Option<RunningInstant>>,
    /// Whether a member has reported that this server was removed.
    is_retired: AtomicBool,
    refusals: Mutex<BTreeMap<u64, PeerRefusal>>,
    /// The time and kind of the last logged refusal of each server. A server may accept heartbeats
    /// but refuse entries.
    logged: Mutex<BTreeMap<u64, (Instant, Discriminant<PeerRefusal>)>>,
    /// The entries that the other servers have acknowledged.
    pub(crate) acknowledged: AcknowledgedEntries,
    /// Why this server must stop: it has lost entries, or can't accept what the leader sent.
    lost: OnceLock<String>,
}

impl PeerClient {
    pub(crate) fn new(
        transport: Arc<dyn Transport>,
        (cluster_id, id, store): (String, u64, u64),
        membership: Arc<MembershipView>,
        (append_timeout, retry_max): (Duration, Duration),
        piece_bytes: usize,
    ) -> Self {
        Self {
            transport,
            cluster_id,
            id,
            store,
            membership,
            append_timeout,
            retry_max,
            piece_bytes,
            heard: Mutex::default(),
            is_retired: AtomicBool::new(false),
            refusals: Mutex::default(),
            logged: Mutex::default(),
            acknowledged: AcknowledgedEntries::default(),
            lost: OnceLock::new(),
        }
    }

    fn refusals(&self) -> MutexGuard<'_, BTreeMap<u64, PeerRefusal>> {
        self.refusals.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the current address of a server: that of the newest membership, which may be newer than `known`.
    pub(crate) fn target(&self, id: u64, known: &Peer) -> Target {
        let addr = self.membership.peer(id).map(|peer| peer.raft_addr);
        Target { id, addr: addr.unwrap_or_else(|| known.raft_addr.clone()) }
    }

    pub(crate) fn envelope(&self, kind: RequestKind, to: u64, to_store: u64) -> Envelope {
        Envelope {
            kind,
            cluster_id: self.cluster_id.clone(),
            from: self.id,
            from_store: self.store,
            to,
            to_store,
        }
    }

    /// Sends a request and decodes the response.
    pub(crate) async fn request<T>(
        &self,
        (to, known): (u64, &Peer),
        kind: RequestKind,
        put: impl FnOnce(&mut ByteWriter) -> Result<(), CodecError>,
        read: impl FnOnce(&mut ByteReader<'_>) -> Result<T, CodecError>,
        deadline: Duration,
    ) -> Result<T, PeerError> {
        let request = self.envelope(kind, to, known.store).seal(put);
        let request = request.map_err(PeerError::Unreadable)?;
        let target = self.target(to, known);
        let answer = self.transport.call(&target, kind, request, deadline).await?;
        self.read(to, &answer, read)
    }

    /// Decodes a peer's response.
    pub(crate) fn read<T>(
        &self,
        from: u64,
        answer: &[u8],
        read: impl FnOnce(&mut ByteReader<'_>) -> Result<T, CodecError>,
    ) -> Result<T, PeerError> {
        match envelope::read_answer(answer, read) {
            Ok(answer) => {
                self.refusals().remove(&from);
                Ok(answer)
            }
            Err(AnswerError::Unreadable(reason)) => Err(PeerError::Unreadable(reason)),
            Err(AnswerError::Refused(refusal)) => {
                self.record_refusal(from, &refusal);
                Err(PeerError::Refused(refusal))
            }
        }
    }

    fn record_refusal(&self, from: u64, refusal: &PeerRefusal) {
        if matches!(refusal, PeerRefusal::Retired { id } if *id == self.id) {
            self.is_retired.store(true, Ordering::Release);
        }
        if matches!(refusal, PeerRefusal::LostEntries { id, .. } if *id == self.id) {
            self.lost.get_or_init(|| refusal.to_string());
        }
        self.refusals().insert(from, refusal.clone());
        let kind = std::mem::discriminant(refusal);
        let now = Instant::now();
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        let before = logged.get(&from);
        let is_new = before.is_none_or(|(logged_at, logged_kind)| {
            *logged_kind != kind || logged_at.elapsed() > LOG_PAUSE
        });
        if is_new {
            logged.insert(from, (now, kind));
            tracing::warn!(peer = from, %refusal, "a peer rejected this server");
        }
    }

    /// Records the response to entries that were sent in the leadership with this vote.
    ///
    /// # Errors
    /// [`PeerError::Refused`] if the server has lost entries that it acknowledged. It gets no more entries then.
    pub(crate) fn record_append_result(
        &self,
        to: u64,
        vote: &Vote,
        result: &AppendResult<Types>,
    ) -> Result<(), PeerError> {
        let missing = match result {
            Ok(Some(matched)) => {
                self.acknowledged.record(to, vote, matched.index);
                return Ok(());
            }
            Err(AppendError::Conflict { log_id, .. }) => log_id.index,
            Ok(None) | Err(AppendError::HigherVote(_)) => return Ok(()),
        };
        let Some(refusal) = self.acknowledged.record_missing(to, vote, missing) else {
            return Ok(());
        };
        tracing::error!(
            peer = to,
            %refusal,
            "a server has lost log entries; stopping replication to it"
        );
        Err(PeerError::Refused(refusal))
    }

    /// Checks that a server has not lost entries that it acknowledged.
    ///
    /// # Errors
    /// [`PeerError::Refused`] if it has.
    pub(crate) fn check_no_lost_entries(&self, to: u64) -> Result<(), PeerError> {
        self.acknowledged.lost(to).map_or(Ok(()), |refusal| Err(PeerError::Refused(refusal)))
    }

    /// Marks this server's log as failed, because it can't accept what the leader sent.
    pub(crate) fn end(&self, reason: String) {
        self.lost.get_or_init(|| reason);
    }

    /// Returns why this server must stop: the leader has reported that this server lost entries, or
    /// has sent data that this version can't read.
    pub(crate) fn lost(&self) -> Option<&String> {
        self.lost.get()
    }

    /// Records that a message from the leader has arrived.
    pub(crate) fn record_leader_contact(&self) {
        *self.heard.lock().unwrap_or_else(PoisonError::into_inner) = Some(RunningInstant::now());
    }

    /// Returns the running time since the leader was last heard, if one ever was.
    pub(crate) fn leader_silence(&self) -> Option<Duration> {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner).map(|heard| heard.elapsed())
    }

    /// Returns whether a member has reported that this server was removed.
    pub(crate) fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Acquire)
    }

    /// Returns the last refusal of each server that has not accepted a request since.
    pub(crate) fn refused(&self) -> BTreeMap<u64, String> {
        self.refusals().iter().map(|(id, refusal)| (*id, refusal.to_string())).collect()
    }
}
