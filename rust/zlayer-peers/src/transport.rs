//! [`Transport`] over mTLS: three channels per peer for the consensus engine, and one for the
//! sessions of workers.

use std::collections::HashMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures_core::Stream;
use futures_util::future::join_all;
use futures_util::stream::poll_fn;
use futures_util::{TryFutureExt, TryStreamExt};
use http_body_util::{BodyExt, Limited};
use tokio::net::{TcpStream, lookup_host};
use tokio::runtime::Handle;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use tonic::codegen::Service as _;
use tonic::{Code, Response, Status};
use zlayer_client::session::H2Client;
use zlayer_net::artifacts::link::Source;
use zlayer_net::batcher::Batched;
use zlayer_raft::{
    AppendAnswers, AppendRequests as Entries, Lane, RequestKind, Target, Transport, TransportError,
    TransportFuture,
};
use zlayer_wire::raft::peer_service_client::PeerServiceClient;
use zlayer_wire::raft::{AppendEntriesRequest, CallRequest, ForwardBatchRequest, ForwardRequest};

use super::address_book::AddressBook;
use super::channel::PeerChannel;
use super::credentials::Credentials;
use super::service::HEALTH_PATH;
use super::threads::Threads;

/// Time limit for the leader's answer to a command. The control log's own timeout is shorter.
pub const COMMAND_LIMIT: Duration = Duration::from_secs(12);

/// Maximum size of a health document, in bytes: more than the ids of a thousand nodes need.
const HEALTH_BYTES_MAX: usize = 64 << 10;

/// Timeout for a host to refuse a connection. It is short, since an election waits for the result.
const REFUSAL_LIMIT: Duration = Duration::from_millis(100);

/// What a channel is for. Each kind has a connection of its own, so that none waits for another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum ChannelKind {
    /// Requests of the consensus engine.
    Raft(Lane),
    /// Sessions of workers, and what is forwarded to the leader.
    Sessions,
    /// Health probes, which detect a broken path on their own.
    Probes,
}

/// A channel with the address that it dials.
type Addressed = (String, Arc<PeerChannel>);

/// Sends requests to the other servers.
pub struct PeerTransport {
    threads: Threads,
    credentials: Arc<Credentials>,
    addresses: Arc<AddressBook>,
    /// Channels by server and kind.
    channels: Mutex<HashMap<(u64, ChannelKind), Addressed>>,
}

impl PeerTransport {
    pub(super) fn new(threads: Threads, credentials: Arc<Credentials>) -> Self {
        let (addresses, channels) = Default::default();
        Self { threads, credentials, addresses, channels }
    }

    /// Further addresses of the other servers.
    pub fn addresses(&self) -> &Arc<AddressBook> {
        &self.addresses
    }

    /// Return how to dial a server for the transfer of an artifact.
    pub fn artifact_source(&self, target: &Target) -> Source {
        let credential = self.credentials.load();
        Source {
            label: format!("server {}", target.id),
            addresses: self.addresses.candidates(target.id, &target.addr),
            expected: Some((self.credentials.cluster_id.clone(), target.id)),
            name: credential.trust.name.clone(),
            tls: Arc::clone(&credential.identity.0),
        }
    }

    /// Return the thread that serves the connections of a kind.
    fn thread(&self, kind: ChannelKind) -> &Handle {
        match kind {
            ChannelKind::Raft(Lane::Urgent | Lane::Bulk) => &self.threads.raft,
            _ => &self.threads.others,
        }
    }

    /// Return the channel to a server; a new one if the server's address has changed.
    fn channel(&self, target: &Target, kind: ChannelKind) -> Arc<PeerChannel> {
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (target.id, kind);
        match channels.get(&key) {
            Some((addr, channel)) if *addr == target.addr => Arc::clone(channel),
            _ => {
                let credentials = Arc::clone(&self.credentials);
                let channel = Arc::new(PeerChannel::new(
                    target.clone(),
                    (self.threads.others.clone(), self.thread(kind).clone()),
                    credentials,
                    Arc::clone(&self.addresses),
                    kind != ChannelKind::Probes,
                ));
                channels.insert(key, (target.addr.clone(), Arc::clone(&channel)));
                channel
            }
        }
    }

    /// Forward a command or a query to a server.
    ///
    /// # Errors
    /// [`TransportError::Unreachable`] when it was certainly not carried out, any other when that
    /// is unknown.
    pub async fn forward(&self, target: &Target, request: Bytes) -> Result<Bytes, TransportError> {
        let mut client = self.sessions(target).await?;
        let answer = client.forward(ForwardRequest { body: request }).await;
        answer.map(|answer| answer.into_inner().body).map_err(|status| forward_error(&status))
    }

    /// Forward a command to a server, together with others while several are in flight.
    ///
    /// # Errors
    /// As [`PeerTransport::forward`].
    pub async fn forward_command(
        &self,
        target: &Target,
        command: Bytes,
    ) -> Result<Bytes, TransportError> {
        let channel = self.channel(target, ChannelKind::Sessions);
        let batch_channel = Arc::clone(&channel);
        let send = move |commands| forward_batch(batch_channel, commands);
        match channel.commands.submit(&command, command.len(), send).await {
            Batched::Answered(answer) => answer,
            Batched::Alone(_permit) => Box::pin(self.forward(target, command)).await,
            Batched::Lost => {
                Err(TransportError::Broken("the leader did not answer a batch of commands".into()))
            }
        }
    }

    /// Ask a node for its health; return the JSON document.
    ///
    /// # Errors
    /// The node is unreachable, or its response is invalid.
    pub async fn health(&self, target: &Target) -> Result<Bytes, TransportError> {
        let channel = self.channel(target, ChannelKind::Probes);
        let broken = |reason: String| TransportError::Broken(reason);
        let mut requests = channel.requests().await?;
        let ready = std::future::poll_fn(|cx| requests.poll_ready(cx));
        ready.await.map_err(|error| broken(error.to_string()))?;
        let uri = format!("{}{}", channel.origin().to_string().trim_end_matches('/'), HEALTH_PATH);
        let request = http::Request::get(uri).body(tonic::body::Body::empty());
        let request = request.map_err(|error| broken(error.to_string()))?;
        let response = requests.call(request).await;
        let response = response.map_err(|error| broken(error.to_string()))?;
        if response.status() != http::StatusCode::OK {
            return Err(broken(format!("{HEALTH_PATH} returned status {}", response.status())));
        }
        let body = Limited::new(response.into_body(), HEALTH_BYTES_MAX).collect().await;
        Ok(body.map_err(|error| broken(error.to_string()))?.to_bytes())
    }

    /// Drop the connection for a node's health: the next probe dials a new one at once.
    pub fn drop_health_connection(&self, id: u64) {
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        channels.remove(&(id, ChannelKind::Probes));
    }

    /// Return a client on the channel for sessions.
    ///
    /// # Errors
    /// [`TransportError::Unreachable`] when there is no connection.
    pub async fn sessions(
        &self,
        target: &Target,
    ) -> Result<PeerServiceClient<H2Client>, TransportError> {
        self.channel(target, ChannelKind::Sessions).client().await
    }
}

/// The engine's stream of entries, and the waker that waits for the next one. Empty once the engine
/// has dropped the responses.
#[derive(Default)]
struct EntrySource {
    entries: Option<Entries>,
    waiting: Option<Waker>,
}

type SharedSource = Arc<Mutex<EntrySource>>;

/// The engine's stream of entries, as messages. HTTP/2 keeps a blocked stream alive even after the
/// engine has started another, so this stream ends when its responses are dropped.
struct EntryMessages(SharedSource);

/// Ends the stream of entries when it is dropped.
struct EntriesEnd(SharedSource);

impl Drop for EntriesEnd {
    fn drop(&mut self) {
        let source = std::mem::take(&mut *lock(&self.0));
        if let Some(waiting) = source.waiting {
            waiting.wake();
        }
    }
}

fn lock(source: &SharedSource) -> MutexGuard<'_, EntrySource> {
    source.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Stream for EntryMessages {
    type Item = AppendEntriesRequest;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<AppendEntriesRequest>> {
        let mut source = lock(&self.0);
        let Some(entries) = source.entries.as_mut() else { return Poll::Ready(None) };
        let polled = entries.as_mut().poll_next(cx);
        source.waiting = polled.is_pending().then(|| cx.waker().clone());
        polled.map(|request| request.map(|body| AppendEntriesRequest { body }))
    }
}

fn broken(status: &Status) -> TransportError {
    TransportError::Broken(status.message().to_owned())
}

/// Return the error for the status of a call that forwards.
fn forward_error(status: &Status) -> TransportError {
    match status.code() {
        // The server rejected the request without executing it.
        Code::PermissionDenied | Code::InvalidArgument | Code::Unimplemented => {
            TransportError::Unreachable(status.message().to_owned())
        }
        _ => broken(status),
    }
}

/// Forward commands in one call, and return the response to each. All are `None` if no command was
/// executed.
async fn forward_batch(
    channel: Arc<PeerChannel>,
    bodies: Vec<Bytes>,
) -> Vec<Option<Result<Bytes, TransportError>>> {
    let count = bodies.len();
    let call = async {
        let mut client = channel.client().await?;
        let answer = client.forward_batch(ForwardBatchRequest { bodies }).await;
        answer.map(|answer| answer.into_inner().bodies).map_err(|status| forward_error(&status))
    };
    match timeout(COMMAND_LIMIT, call).await.unwrap_or(Err(TransportError::TimedOut)) {
        Ok(answers) => answers.into_iter().map(|answer| Some(Ok(answer))).collect(),
        Err(TransportError::Unreachable(_)) => vec![None; count],
        Err(error) => vec![Some(Err(error)); count],
    }
}

impl Transport for PeerTransport {
    fn call(
        &self,
        target: &Target,
        kind: RequestKind,
        request: Bytes,
        deadline: Duration,
    ) -> TransportFuture {
        let channel_kind = ChannelKind::Raft(kind.lane());
        let channel = self.channel(target, channel_kind);
        if kind == RequestKind::Hello {
            // A Hello asks whether the server responds now, which an earlier failed dial can't
            // tell.
            channel.end_backoff();
        }
        let call = async move {
            let mut client = channel.client().await?;
            let answer = if kind == RequestKind::Append {
                channel.heartbeats.exchange(client, channel.number(), request).await
            } else {
                let answer = client.call(CallRequest { body: request }).await;
                answer.map(|answer| answer.into_inner().body)
            };
            answer.map_err(|status| broken(&status))
        };
        let task = self.thread(channel_kind).spawn(timeout(deadline, call));
        let task = AbortOnDropHandle::new(task);
        Box::pin(async move {
            match task.await {
                Ok(in_time) => in_time.unwrap_or(Err(TransportError::TimedOut)),
                Err(_) => Err(TransportError::Broken("the server is shutting down".into())),
            }
        })
    }

    fn appends(&self, target: &Target, requests: Entries) -> AppendAnswers {
        let channel = self.channel(target, ChannelKind::Raft(Lane::Bulk));
        let source = EntrySource { entries: Some(requests), waiting: None };
        let source = Arc::new(Mutex::new(source));
        let end = EntriesEnd(Arc::clone(&source));
        let opened = async move {
            let mut client = channel.client().await?;
            let answers = client.append_entries(EntryMessages(source)).await;
            answers.map(Response::into_inner).map_err(|status| broken(&status))
        };
        let answers = opened.map_ok(|answers| {
            answers.map_ok(|answer| answer.body).map_err(|status| broken(&status))
        });
        let mut answers = Box::pin(answers.try_flatten_stream());
        Box::pin(poll_fn(move |cx| {
            let _until_dropped = &end;
            answers.as_mut().poll_next(cx)
        }))
    }

    fn is_gone(&self, target: &Target) -> Pin<Box<dyn Future<Output = bool> + Send>> {
        let names = self.addresses.candidates(target.id, &target.addr);
        let probing = AbortOnDropHandle::new(self.threads.others.spawn(async move {
            let lookups = join_all(names.iter().map(lookup_host)).await;
            let addresses: Vec<SocketAddr> = lookups.into_iter().flatten().flatten().collect();
            let refused = join_all(addresses.into_iter().map(refuses)).await;
            !refused.is_empty() && refused.into_iter().all(|refused| refused)
        }));
        // A pre-vote waits for this, so the timeout also covers slow name resolution.
        Box::pin(async move { matches!(timeout(REFUSAL_LIMIT, probing).await, Ok(Ok(true))) })
    }
}

/// Whether the host answers that nobody listens at this address.
async fn refuses(address: SocketAddr) -> bool {
    let dialled = TcpStream::connect(address).await;
    dialled.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_process_is_gone_once_its_port_refuses() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        assert!(!refuses(address).await);
        drop(listener);
        assert!(refuses(address).await);
    }
}
