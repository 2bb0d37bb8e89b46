//! openraft's network, over a [`Transport`](crate::Transport).

use std::future::ready;
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_core::Stream;
use futures_util::{StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{Backoff, RPCOption, RPCTypes, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{RaftNetworkV2, Snapshot};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use crate::peer::Peer;
use crate::replicated::rpc::catch_up;
use crate::replicated::rpc::commit_carrier::carry_commits;
use crate::replicated::rpc::messages::{self, Piece, PieceAnswer};
use crate::replicated::rpc::peer_client::{PeerClient, PeerError};
use crate::replicated::rpc::retry::retry_delays;
use crate::replicated::rpc::transport::{
    AppendAnswers, AppendRequests, RequestKind, TransportError,
};
use crate::replicated::rpc::unanswered::Unanswered;
use crate::replicated::storage::snapshot_store::SnapshotHandle;
use crate::replicated::types::{Membership, RaftLeaderId, Types, Vote};
use crate::snapshot_throttle::pause_after_sending;

type Failure = RPCError<Types>;

/// Creates the clients for the other servers.
pub(crate) struct PeerNetworkFactory(pub(crate) Arc<PeerClient>);

/// Client of one other server.
pub(crate) struct PeerNetwork {
    peer_client: Arc<PeerClient>,
    to: u64,
    peer: Peer,
    /// Whether each append is a request of its own rather than part of the stream of entries, so that a heartbeat does not wait
    /// behind entries.
    is_heartbeat: bool,
}

impl PeerNetworkFactory {
    fn client(&self, to: u64, peer: &Peer, is_heartbeat: bool) -> PeerNetwork {
        PeerNetwork { peer_client: Arc::clone(&self.0), to, peer: peer.clone(), is_heartbeat }
    }
}

impl RaftNetworkFactory<Types> for PeerNetworkFactory {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: u64, peer: &Peer) -> PeerNetwork {
        self.client(target, peer, false)
    }

    async fn new_heartbeat_client(&mut self, target: u64, peer: &Peer) -> PeerNetwork {
        self.client(target, peer, true)
    }
}

impl PeerNetwork {
    fn failure(&self, error: &PeerError, action: RPCTypes, waited: Duration) -> Failure {
        match error {
            PeerError::Transport(TransportError::TimedOut) => RPCError::Timeout(Timeout {
                action,
                id: self.peer_client.id,
                target: self.to,
                timeout: waited,
            }),
            PeerError::Transport(TransportError::Broken(_)) => {
                RPCError::Network(NetworkError::new(error))
            }
            PeerError::Transport(TransportError::Unreachable(_))
            | PeerError::Refused(_)
            | PeerError::Unreadable(_) => RPCError::Unreachable(Unreachable::new(error)),
        }
    }

    async fn request_vote(
        &self,
        kind: RequestKind,
        request: &VoteRequest<Types>,
        option: &RPCOption,
    ) -> Result<VoteResponse<Types>, Failure> {
        let put = |put: &mut _| {
            messages::put_vote(put, request);
            Ok(())
        };
        let deadline = option.soft_ttl();
        let response = self
            .peer_client
            .request((self.to, &self.peer), kind, put, messages::get_voted, deadline)
            .await;
        response.map_err(|error| self.failure(&error, RPCTypes::Vote, deadline))
    }

    /// Sends a snapshot in chunks, starting at the offset that the receiver asks for.
    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: Snapshot<RaftLeaderId, Membership, SnapshotHandle>,
        deadline: Duration,
    ) -> Result<SnapshotResponse<Types>, PeerError> {
        let Snapshot { meta, snapshot: handle } = snapshot;
        // A snapshot that was removed for a newer one fails here, and openraft asks for the newer one.
        let broken = |reason: String| PeerError::Transport(TransportError::Broken(reason));
        let opened = spawn_blocking(move || {
            let pieces = handle.open()?;
            Ok::<_, std::io::Error>((pieces.length_and_crc(), Arc::new(pieces)))
        });
        let opened = opened.await.map_err(|error| broken(error.to_string()))?;
        let ((length, crc), pieces) = opened.map_err(|error| broken(error.to_string()))?;
        let bytes_max = self.peer_client.piece_bytes;
        let mut wanted = 0;
        let index = meta.last_log_id.map_or(0, |id| id.index);
        tracing::info!(server = self.to, index, bytes = length, "sending a snapshot");
        loop {
            let began = Instant::now();
            let offset = length.min(wanted);
            let pieces = Arc::clone(&pieces);
            let read = spawn_blocking(move || pieces.read_at(offset, bytes_max)).await;
            let data = read.map_err(|error| broken(error.to_string()))?;
            let data = data.map_err(|error| broken(error.to_string()))?;
            let piece = Piece { vote, meta: meta.clone(), length, crc, offset, data };
            let put = |put: &mut _| messages::put_piece(put, &piece);
            let to = (self.to, &self.peer);
            let answer = self
                .peer_client
                .request(to, RequestKind::Snapshot, put, messages::get_piece_answer, deadline)
                .await?;
            match answer {
                PieceAnswer::Want(next) => {
                    wanted = next;
                    sleep(pause_after_sending(began.elapsed())).await;
                }
                PieceAnswer::Done(response) => {
                    tracing::info!(server = self.to, index, "the snapshot was sent");
                    return Ok(response);
                }
            }
        }
    }
}

impl RaftNetworkV2<Types> for PeerNetwork {
    type SnapshotData = SnapshotHandle;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, Failure> {
        let acknowledged = self.peer_client.acknowledged.committed();
        let put = |put: &mut _| messages::put_append(put, &request, &acknowledged);
        let deadline = option.soft_ttl();
        let to = (self.to, &self.peer);
        let failed = |error| self.failure(&error, RPCTypes::AppendEntries, deadline);
        self.peer_client.check_no_lost_entries(self.to).map_err(failed)?;
        let response = self
            .peer_client
            .request(to, RequestKind::Append, put, messages::get_appended, deadline)
            .await;
        let result = response.map_err(failed)?;
        self.peer_client.record_append_result(self.to, &request.vote, &result).map_err(failed)?;
        Ok(result)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, Failure>>, Failure>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        if self.is_heartbeat {
            return openraft::network::stream_append_sequential(self, input, option);
        }
        Box::pin(async move {
            let envelope = self.peer_client.envelope(RequestKind::Append, self.to, self.peer.store);
            let unanswered = Unanswered::default();
            let sent = unanswered.clone();
            let vote = Arc::new(OnceLock::new());
            let stream_vote = Arc::clone(&vote);
            let client = Arc::clone(&self.peer_client);
            let membership = Arc::clone(&client.membership);
            let to = self.to;
            let paced = carry_commits(unanswered.backdate(input)).then(move |request| {
                let delay =
                    catch_up::delay(&request, || membership.read().members.voters.contains(&to));
                async move {
                    if let Some(delay) = delay {
                        sleep(delay).await;
                    }
                    request
                }
            });
            let requests = paced.scan((), move |(), request| {
                stream_vote.get_or_init(|| request.vote);
                let acknowledged = client.acknowledged.committed();
                let sealed =
                    envelope.seal(|put| messages::put_append(put, &request, &acknowledged));
                sent.record_request();
                ready(
                    sealed
                        .inspect_err(|reason| {
                            tracing::error!(why = reason, "entries can't be sent");
                        })
                        .ok(),
                )
            });
            let reading = AppendStream {
                network: self,
                requests: Some(Box::pin(requests)),
                answers: None,
                vote,
                unanswered,
            };
            let results: BoxStream<'s, _> = Box::pin(stream::unfold(reading, AppendStream::next));
            Ok(results)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, Failure> {
        self.request_vote(RequestKind::Vote, &request, &option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, Failure> {
        self.request_vote(RequestKind::PreVote, &request, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<RaftLeaderId, Membership, SnapshotHandle>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let deadline = option.soft_ttl();
        tokio::select! {
            sent = self.send_snapshot(vote, snapshot, deadline) => sent.map_err(|error| {
                self.failure(&error, RPCTypes::InstallSnapshot, deadline).into()
            }),
            closed = cancel => Err(closed.into()),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(retry_delays(self.peer_client.retry_max)))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, Failure> {
        let put = |put: &mut _| {
            messages::put_transfer(put, &request);
            Ok(())
        };
        let deadline = option.soft_ttl();
        let to = (self.to, &self.peer);
        let response = self
            .peer_client
            .request(
                to,
                RequestKind::TransferLeader,
                put,
                messages::get_transfer_response,
                deadline,
            )
            .await;
        response.map_err(|error| self.failure(&error, RPCTypes::TransferLeader, deadline))
    }
}

/// An append stream to one server, and its pending responses.
struct AppendStream<'s> {
    network: &'s PeerNetwork,
    /// Set until the stream is opened.
    requests: Option<AppendRequests>,
    /// Set while the stream is open.
    answers: Option<AppendAnswers>,
    /// Vote of the leadership in which the requests are sent; known from the first request on.
    vote: Arc<OnceLock<Vote>>,
    unanswered: Unanswered,
}

impl AppendStream<'_> {
    /// Open the stream when its first request is due.
    ///
    /// After a failure, openraft delays only the requests. A transport without a connection fails before it polls for a
    /// request, so without this wait a peer that is down would be retried without a pause. No stream is opened to a
    /// server that has lost entries which it acknowledged.
    async fn open(&mut self, requests: AppendRequests) -> Option<Result<(), PeerError>> {
        let mut requests = requests.peekable();
        Pin::new(&mut requests).peek().await?;
        let client = &self.network.peer_client;
        if let Err(error) = client.check_no_lost_entries(self.network.to) {
            return Some(Err(error));
        }
        let target = client.target(self.network.to, &self.network.peer);
        self.answers = Some(client.transport.appends(&target, Box::pin(requests)));
        Some(Ok(()))
    }

    async fn next(mut self) -> Option<(Result<AppendResult<Types>, Failure>, Self)> {
        if self.answers.is_some() {
            // openraft polls for the next response only after it has processed the previous one.
            self.unanswered.record_answer();
        }
        if let Some(requests) = self.requests.take()
            && let Err(error) = self.open(requests).await?
        {
            let network = self.network;
            return Some((
                Err(network.failure(&error, RPCTypes::AppendEntries, Duration::ZERO)),
                self,
            ));
        }
        let answers = self.answers.as_mut()?;
        let limit = self.network.peer_client.append_timeout;
        let answer = loop {
            let oldest = self.unanswered.oldest();
            match timeout(limit, pin!(answers.next())).await {
                Ok(answer) => break answer?,
                // No request has waited that long.
                Err(_) if oldest.is_none() => {}
                Err(_) => break Err(TransportError::TimedOut),
            }
        };
        let network = self.network;
        let result = answer
            .map_err(PeerError::Transport)
            .and_then(|answer| {
                network.peer_client.read(network.to, &answer, messages::get_appended)
            })
            .and_then(|result| {
                if let Some(vote) = self.vote.get() {
                    network.peer_client.record_append_result(network.to, vote, &result)?;
                }
                Ok(result)
            })
            .map_err(|error| network.failure(&error, RPCTypes::AppendEntries, limit));
        if !matches!(result, Ok(Ok(_))) {
            self.answers = None;
        }
        Some((result, self))
    }
}
