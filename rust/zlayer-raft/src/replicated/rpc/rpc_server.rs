//! Handles requests from other servers: checks the sender, passes the request to openraft, and
//! responds.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_core::Stream;
use futures_util::{StreamExt, stream};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, AppendError, SnapshotResponse, VoteRequest};
use openraft::{Raft, ReadPolicy, Snapshot};
use tokio::runtime::Handle;
use tokio::task::{spawn_blocking, unconstrained};
use zlayer_core::feature_level::LevelRange;

use super::leader_loss::{EntriesWatch, LeaderWatch};
use crate::codec::{CodecError, encode_named};
use crate::replicated::byte_codec::ByteReader;
use crate::replicated::leader_hint::leader_of;
use crate::replicated::log_limit::{FullLog, LogLimit};
use crate::replicated::log_position::LogPosition;
use crate::replicated::rpc::envelope::{self, Envelope};
use crate::replicated::rpc::messages::{self, Hello, Piece, PieceAnswer, UnreadableAppend};
use crate::replicated::rpc::peer_client::PeerClient;
use crate::replicated::rpc::refusal::PeerRefusal;
use crate::replicated::rpc::snapshot_receiver::{Received, SnapshotReceiver};
use crate::replicated::rpc::transport::{AppendRequests, RequestKind};
use crate::replicated::state_machine::adapter::StateMachine;
use crate::replicated::state_machine::core::StateMachineCore;
use crate::replicated::storage::snapshot_contents;
use crate::replicated::storage::snapshot_store::SnapshotHandle;
use crate::replicated::types::{LogEntry, LogId, Types, Vote};
use crate::spoken_levels::check_state;

/// Timeout for confirming this server's leadership on behalf of a reader on another server.
const READ_INDEX_WAIT: Duration = Duration::from_secs(2);

/// Maximum number of appends of one stream that are processed concurrently.
const PIPELINE: usize = 64;

/// Handles requests from other servers.
pub(crate) struct RpcServer {
    /// The engine's own runtime.
    pub(crate) runtime: Handle,
    pub(crate) raft: Raft<Types, StateMachine>,
    pub(crate) peer_client: Arc<PeerClient>,
    pub(crate) leader_watch: LeaderWatch,
    pub(crate) state_machine: Arc<StateMachineCore>,
    pub(crate) snapshot_receiver: SnapshotReceiver,
    pub(crate) snapshot_bytes_max: u64,
    pub(crate) log_limit: LogLimit,
    /// Feature levels that this server supports.
    pub(crate) levels: LevelRange,
}

type Refused<T> = Result<T, PeerRefusal>;

fn unreadable(reason: CodecError) -> PeerRefusal {
    PeerRefusal::Unreadable { why: reason }
}

fn stopped(error: &impl ToString) -> PeerRefusal {
    PeerRefusal::Stopped { why: error.to_string() }
}

/// Verifies and decodes a completely received snapshot. Blocks. openraft would stop on a snapshot that contradicts its
/// announced metadata, so that is checked here first.
fn read_snapshot(
    body: Bytes,
    piece: &Piece,
    peer_client: &PeerClient,
    levels: LevelRange,
) -> Refused<SnapshotHandle> {
    if crc32c::crc32c(&body) != piece.crc {
        // The sender starts again.
        return Err(unreadable("the snapshot's checksum is wrong".into()));
    }
    let contents = snapshot_contents::decode(&body, &peer_client.cluster_id)
        .and_then(|contents| check_state(levels, &contents.state).map(|()| contents))
        .map_err(|reason| {
            // The checksum matches, so this is what the leader sent: this version will never be able to read it.
            peer_client.end(format!("a snapshot of the leader can't be read: {reason}"));
            unreadable(reason)
        })?;
    if contents.applied.meta() != piece.meta {
        return Err(unreadable("the snapshot is not the one that was announced".into()));
    }
    if contents.applied.last.is_none_or(|last| last.leader_id > *piece.vote.leader_id()) {
        return Err(unreadable(
            "the snapshot is from a later term than the leader that sent it".into(),
        ));
    }
    Ok(SnapshotHandle::received(body, contents))
}

impl RpcServer {
    /// Handles a request. `from` is the node id in the sender's certificate.
    pub(crate) async fn answer(&self, from: u64, request: Bytes) -> Bytes {
        let opened = Envelope::open(request).map_err(unreadable);
        let answered = match opened {
            Ok((envelope, body)) => match self.check(from, &envelope) {
                Ok(()) => self.dispatch(&envelope, body).await,
                Err(refusal) => Err(refusal),
            },
            Err(refusal) => Err(refusal),
        };
        answered.unwrap_or_else(|refusal| envelope::refuse(&refusal))
    }

    /// Checks that the request matches the sender's certificate and is addressed to this server,
    /// and that the sender was not removed.
    fn check(&self, from: u64, envelope: &Envelope) -> Refused<()> {
        let peer_client = &self.peer_client;
        if envelope.cluster_id != peer_client.cluster_id {
            return Err(PeerRefusal::WrongCluster {
                expected: peer_client.cluster_id.clone(),
                found: envelope.cluster_id.clone(),
            });
        }
        if envelope.to != peer_client.id {
            return Err(PeerRefusal::WrongTarget { expected: peer_client.id, found: envelope.to });
        }
        if envelope.from != from {
            return Err(PeerRefusal::WrongSender { expected: from, found: envelope.from });
        }
        if envelope.to_store != 0 && envelope.to_store != peer_client.store {
            return Err(PeerRefusal::WrongStore { id: peer_client.id });
        }
        if self.state_machine.is_retired(from) && !self.is_handing_over(from, envelope.kind) {
            return Err(PeerRefusal::Retired { id: from });
        }
        if let Some(refusal) = peer_client.acknowledged.lost(from) {
            return Err(refusal);
        }
        let known = peer_client.membership.peer(from);
        if known.is_some_and(|peer| peer.store != 0 && peer.store != envelope.from_store) {
            return Err(PeerRefusal::WrongStore { id: from });
        }
        Ok(())
    }

    /// Returns whether a removed server still leads: a leader that removed itself keeps leading until it has handed
    /// over.
    fn is_handing_over(&self, from: u64, kind: RequestKind) -> bool {
        let leader = self.raft.server_metrics().borrow_watched().current_leader;
        matches!(kind, RequestKind::Append | RequestKind::TransferLeader) && leader == Some(from)
    }

    /// Checks a sender that is not a member. A server that is not in the newest membership here, and was never removed,
    /// may be in one that has not arrived yet. As a leader it was elected by a quorum; as a candidate it must have a
    /// longer log than the membership here. Before there is a membership, any server with the cluster's certificate is
    /// accepted: that is how a server joins.
    fn check_unknown_sender(&self, from: u64, last: Option<&LogId>) -> Refused<()> {
        let membership = self.peer_client.membership.read();
        let is_known = membership.members.peers.contains_key(&from);
        if is_known || membership.at.is_none() || last > membership.at.as_ref() {
            return Ok(());
        }
        Err(PeerRefusal::NotMember { id: from })
    }

    fn check_member(&self, from: u64) -> Refused<()> {
        self.check_unknown_sender(from, None)
    }

    async fn dispatch(&self, envelope: &Envelope, body: Bytes) -> Refused<Bytes> {
        let mut get = ByteReader(&body);
        match envelope.kind {
            RequestKind::Append => {
                let request = self.read_append(envelope, &mut get)?;
                self.append(request).await.map(|(answer, _)| answer)
            }
            RequestKind::Vote | RequestKind::PreVote => {
                let own_vote = self.raft.server_metrics().borrow_watched().vote;
                let request = messages::get_vote(&mut get, own_vote).map_err(unreadable)?;
                self.vote(envelope, request).await
            }
            RequestKind::Snapshot => {
                let piece = messages::get_piece(&body).map_err(unreadable)?;
                let answer = self.receive_piece(piece).await?;
                Ok(envelope::answer(|put| messages::put_piece_answer(put, &answer)))
            }
            RequestKind::TransferLeader => {
                if !self.is_handing_over(envelope.from, envelope.kind) {
                    self.check_member(envelope.from)?;
                }
                let request = messages::get_transfer(&mut get).map_err(unreadable)?;
                let answer = self.raft.handle_transfer_leader(request).await;
                let answer = answer.map_err(|error| stopped(&error))?;
                Ok(envelope::answer(|put| messages::put_transfer_response(put, &answer)))
            }
            RequestKind::ReadIndex => {
                self.check_member(envelope.from)?;
                get.end().map_err(unreadable)?;
                self.read_index().await
            }
            RequestKind::Hello => {
                get.end().map_err(unreadable)?;
                self.hello().await
            }
        }
    }

    /// Reads an append request, and records the acknowledgements that the leader reports for other
    /// servers. An entry of the leader that this version can't read stops this server's log before
    /// anything has changed: the server could neither apply nor vote for an entry that it does not
    /// understand.
    fn read_append(
        &self,
        envelope: &Envelope,
        get: &mut ByteReader<'_>,
    ) -> Refused<AppendEntriesRequest<Types>> {
        let read = messages::get_append(get, self.levels).map_err(|error| match error {
            UnreadableAppend::Malformed(reason) => unreadable(reason),
            UnreadableAppend::Entry { vote, index, why: reason } => {
                let local_vote = self.raft.server_metrics().borrow_watched().vote;
                if vote.leader_id.node_id == envelope.from && vote >= local_vote {
                    let entry_name = format!("entry {index} of server {}", envelope.from);
                    self.peer_client.end(format!("{entry_name} can't be read: {reason}"));
                }
                unreadable(format!("entry {index}: {reason}"))
            }
        });
        let (request, mut acknowledged) = read?;
        acknowledged.retain(|(id, _)| *id != self.peer_client.id);
        self.peer_client.acknowledged.learn(&acknowledged);
        Ok(request)
    }

    /// Appends entries, and responds once they are durable. Also returns whether a stream continues
    /// after this response.
    async fn append(&self, request: AppendEntriesRequest<Types>) -> Refused<(Bytes, bool)> {
        if !request.entries.is_empty()
            && let Some(FullLog { bytes, max }) = self.log_limit.exceeded()
        {
            return Err(PeerRefusal::LogFull { bytes, max });
        }
        let before = request.prev_log_id;
        self.check_keeps_committed(&request.vote, before.as_ref(), &request.entries)?;
        let result = self.raft.append_entries(request).await.map_err(|error| stopped(&error))?;
        if !matches!(result, Err(AppendError::HigherVote(_))) {
            self.peer_client.record_leader_contact();
        }
        Ok((envelope::answer(|put| messages::put_appended(put, &result)), result.is_ok()))
    }

    /// Stops this server's log, before anything has changed, if the leader is missing committed entries.
    fn check_keeps_committed(
        &self,
        vote: &Vote,
        before: Option<&LogId>,
        entries: &[LogEntry],
    ) -> Refused<()> {
        if let Some(committed) = self.log_limit.store.contradicted(vote, before, entries) {
            self.peer_client.end(format!(
                "server {} leads without entries that were committed: the disk of a server has \
                 gone back in time, and acknowledged writes are missing there. Server {} keeps \
                 its entries up to {} and stops. To keep them, stop all servers and run `zlayerd \
                 raft recover --from-copy` on this one; the others' newer writes are lost then. \
                 To give them up, remove this server and let it join with an empty data folder",
                vote.leader_id.node_id, self.peer_client.id, committed.index
            ));
        }
        self.peer_client.lost().map_or(Ok(()), |reason| Err(stopped(reason)))
    }

    async fn vote(&self, envelope: &Envelope, request: VoteRequest<Types>) -> Refused<Bytes> {
        self.check_unknown_sender(envelope.from, request.last_log_id.as_ref())?;
        if request.vote.leader_id().node_id != envelope.from {
            return Err(unreadable("the vote names a server other than its sender".into()));
        }
        let term = request.vote.leader_id().term;
        let answer = match envelope.kind {
            RequestKind::PreVote => {
                self.leader_watch.check_for(envelope.from).await;
                self.raft.pre_vote(request).await
            }
            _ => self.raft.vote(request).await,
        };
        let answer = answer.map_err(|error| stopped(&error))?;
        // Don't log pre-votes: a partitioned server sends them again and again.
        if !answer.vote_granted && envelope.kind != RequestKind::PreVote {
            tracing::info!(candidate = envelope.from, term, "rejected a vote request");
        }
        Ok(envelope::answer(|put| messages::put_voted(put, &answer)))
    }

    /// Accepts a chunk of a snapshot; installs the snapshot when it is complete.
    async fn receive_piece(&self, piece: Piece) -> Refused<PieceAnswer> {
        let local_vote = self.raft.with_raft_state(|state| *state.vote_ref()).await;
        let local_vote = local_vote.map_err(|error| stopped(&error))?;
        if piece.vote < local_vote {
            return Ok(PieceAnswer::Done(SnapshotResponse::new(local_vote)));
        }
        self.check_keeps_committed(&piece.vote, piece.meta.last_log_id.as_ref(), &[])?;
        let body = match self.snapshot_receiver.take(&piece, self.snapshot_bytes_max)? {
            Received::Want(offset) => return Ok(PieceAnswer::Want(offset)),
            Received::Whole(body) => body,
        };
        let vote = piece.vote;
        let meta = piece.meta.clone();
        let peer_client = Arc::clone(&self.peer_client);
        let levels = self.levels;
        // Decode on a blocking thread: a snapshot may be large, and heartbeats must be answered meanwhile.
        let read = move || read_snapshot(body, &piece, &peer_client, levels);
        let handle = spawn_blocking(read).await;
        let index = meta.last_log_id.map_or(0, |id| id.index);
        let snapshot = Snapshot { meta, snapshot: handle.map_err(|error| stopped(&error))?? };
        let installed = self.raft.install_full_snapshot(vote, snapshot).await;
        if installed.is_ok() {
            tracing::info!(index, "installed a snapshot from the leader");
        }
        installed.map(PieceAnswer::Done).map_err(|error| stopped(&error))
    }

    async fn read_index(&self) -> Refused<Bytes> {
        let request = self.raft.get_read_linearizer(ReadPolicy::ReadIndex);
        let answer = match tokio::time::timeout(READ_INDEX_WAIT, request).await {
            Ok(Ok(linearizer)) => Ok(*linearizer.read_log_id().log_id()),
            Ok(Err(RaftError::APIError(error))) => Err(leader_of(&error)),
            Ok(Err(RaftError::Fatal(error))) => return Err(stopped(&error)),
            Err(_) => Err(None),
        };
        Ok(envelope::answer(|put| messages::put_read_index(put, &answer)))
    }

    async fn hello(&self) -> Refused<Bytes> {
        self.peer_client.membership.refresh(&self.raft).await.map_err(|error| stopped(&error))?;
        let membership = self.peer_client.membership.read();
        let hello = Hello {
            store: self.peer_client.store,
            last: membership.at.as_ref().map(LogPosition::from_log_id),
            voters: membership.members.voters.clone(),
            levels: self.levels,
        };
        let body = encode_named(&hello).map_err(unreadable)?;
        Ok(envelope::answer(|put| put.bytes(&body)))
    }

    /// Handles a stream of appends in order, and accepts further requests while one is still being
    /// written. Ends after a refusal, or after a response that the sender must react to.
    pub(crate) fn answers(
        self: Arc<Self>,
        from: u64,
        requests: AppendRequests,
    ) -> impl Stream<Item = Bytes> + Send + 'static {
        let watch = EntriesWatch {
            leader_watch: self.leader_watch.clone(),
            runtime: self.runtime.clone(),
            from,
        };
        let answers = requests.map(move |request| {
            let rpc_server = Arc::clone(&self);
            // openraft gets the requests in the order in which they are first polled: tokio's cooperative budget must
            // not reorder them.
            unconstrained(async move {
                let (envelope, body) = Envelope::open(request).map_err(unreadable)?;
                rpc_server.check(from, &envelope)?;
                if envelope.kind != RequestKind::Append {
                    return Err(unreadable("this stream accepts only log entries".into()));
                }
                let request = rpc_server.read_append(&envelope, &mut ByteReader(&body))?;
                rpc_server.append(request).await
            })
        });
        let initial = (Some(answers.buffered(PIPELINE)), watch);
        stream::unfold(initial, |(answers, watch)| async move {
            let mut answers = answers?;
            match answers.next().await? {
                Ok((answer, continues)) => Some((answer, (continues.then_some(answers), watch))),
                Err(refusal) => Some((envelope::refuse(&refusal), (None, watch))),
            }
        })
    }
}
