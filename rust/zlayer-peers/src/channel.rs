//! One connection to another server: dialled when it is needed, dialled again when it broke, with a
//! backoff while no dial succeeds.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::Shared;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use zlayer_client::session::{H2Client, WholeRequests};
use zlayer_net::accept;
use zlayer_net::batcher::Batcher;
use zlayer_net::dial::dial_any;
use zlayer_net::peer_identity;
use zlayer_net::task::boxed;
use zlayer_raft::{Target, TransportError};
use zlayer_wire::raft::peer_service_client::PeerServiceClient;

use super::address_book::AddressBook;
use super::credentials::{Credential, Credentials};
use super::heartbeat_stream::HeartbeatStream;

/// Timeout from the first packet until HTTP/2 is running: enough for a handshake on a busy machine.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Wait after the first failed dial; doubles up to [`BACKOFF_MAX`]. It is well below an election
/// timeout.
const BACKOFF_FIRST: Duration = Duration::from_millis(25);

/// Maximum wait after failed dials. It is short, so that a server that comes back is found quickly.
const BACKOFF_MAX: Duration = Duration::from_millis(400);

/// Interval between HTTP/2 keepalive pings. With [`KEEPALIVE_TIMEOUT`], a path that was cut and
/// restored is redialled within about two seconds, without waiting for TCP's retransmission.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(700);

/// Time limit for the answer to a keepalive ping; without one the connection is closed.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_millis(1_300);

/// Time after which the kernel gives up a connection with unacknowledged data.
pub(super) const USER_TIMEOUT: Duration = Duration::from_secs(3);

/// HTTP/2 flow-control window of a stream and of a connection, in bytes. It exceeds the largest
/// common message.
pub(super) const WINDOW_BYTES: u32 = 4 << 20;

/// Maximum message size in bytes. It exceeds an entry with its envelope, and a chunk of a snapshot.
pub(super) const MESSAGE_BYTES_MAX: usize = 8 << 20;

/// A dial that failed.
#[derive(Debug, Clone)]
struct DialFailure {
    why: String,
    at: Instant,
}

type Dialled = Result<H2Client, DialFailure>;
type Dial = Shared<Pin<Box<dyn Future<Output = Dialled> + Send>>>;

/// A connection to one server for one purpose. It dials automatically.
pub(super) struct PeerChannel {
    target: Target,
    /// Thread that dials.
    dialling: Handle,
    /// The thread that serves the connection once it is open.
    serving: Handle,
    credentials: Arc<Credentials>,
    addresses: Arc<AddressBook>,
    /// Whether an idle connection is pinged, so that a path that was cut is noticed.
    is_pinged: bool,
    state: Mutex<State>,
    /// Commands that wait to be forwarded together.
    pub(super) commands: Batcher<Bytes, Result<Bytes, TransportError>>,
    pub(super) heartbeats: HeartbeatStream,
}

#[derive(Default)]
struct State {
    dial: Option<Dial>,
    /// Sequence number of the latest dial, counted from 1.
    number: u64,
    /// Generation of the credential that it was dialled with.
    generation: u64,
    /// Number of dials in a row that failed.
    failures: u32,
}

impl PeerChannel {
    pub(super) fn new(
        target: Target,
        (dialling, serving): (Handle, Handle),
        credentials: Arc<Credentials>,
        addresses: Arc<AddressBook>,
        is_pinged: bool,
    ) -> Self {
        let (state, commands, heartbeats) = Default::default();
        Self {
            target,
            dialling,
            serving,
            credentials,
            addresses,
            is_pinged,
            state,
            commands,
            heartbeats,
        }
    }

    /// Return a client on the connection, once there is one. A caller that waits may be dropped:
    /// the dial continues for the next one.
    ///
    /// # Errors
    /// [`TransportError::Unreachable`] with the cause of the last failed dial.
    pub(super) async fn client(&self) -> Result<PeerServiceClient<H2Client>, TransportError> {
        let requests = self.requests().await?;
        Ok(PeerServiceClient::with_origin(requests, self.origin())
            .max_decoding_message_size(zlayer_core::state::ANSWER_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// Return the connection itself, as [`PeerChannel::client`] does.
    ///
    /// # Errors
    /// As [`PeerChannel::client`].
    pub(super) async fn requests(&self) -> Result<H2Client, TransportError> {
        let dial = self.dial()?;
        dial.await.map_err(|failure| TransportError::Unreachable(failure.why))
    }

    /// End the wait after a failed dial, so that the next request dials again.
    pub(super) fn end_backoff(&self) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.dial.take_if(|dial| matches!(dial.peek(), Some(Err(_))));
    }

    /// Return the sequence number of the connection that is open or being dialled.
    pub(super) fn number(&self) -> u64 {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).number
    }

    /// Return the origin of requests on the connection.
    pub(super) fn origin(&self) -> http::Uri {
        self.credentials.load().trust.origin()
    }

    /// Return the connection that is open or being dialled, or dial a new one.
    fn dial(&self) -> Result<Dial, TransportError> {
        let credential = self.credentials.load();
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(dial) = &state.dial {
            match dial.peek() {
                None => return Ok(dial.clone()),
                Some(Ok(requests)) => {
                    if !requests.is_closed() && state.generation == credential.generation {
                        return Ok(dial.clone());
                    }
                    state.failures = 0;
                }
                Some(Err(failure)) => {
                    let backoff = (BACKOFF_FIRST * (1 << state.failures.min(8))).min(BACKOFF_MAX);
                    if failure.at.elapsed() < backoff {
                        return Err(TransportError::Unreachable(failure.why.clone()));
                    }
                    state.failures = state.failures.saturating_add(1);
                }
            }
        }
        state.generation = credential.generation;
        state.number += 1;
        let target = self.target.clone();
        let cluster_id = self.credentials.cluster_id.clone();
        let addresses = Arc::clone(&self.addresses);
        let is_pinged = self.is_pinged;
        let serving = self.serving.clone();
        let candidates = addresses.candidates(target.id, &target.addr);
        let task = self.dialling.spawn(boxed(async move {
            let names: Vec<_> = candidates.iter().map(String::as_str).collect();
            let dialling = dial_any(&names, |socket| {
                addresses.record_host(target.id, socket.ip());
                open(&target, socket, &cluster_id, &credential, (&serving, is_pinged))
            });
            let dialled = match timeout(DIAL_TIMEOUT, dialling).await {
                Ok(dialled) => dialled,
                Err(_) => Err("the connection timed out".into()),
            };
            dialled
                .map_err(|why| DialFailure { why: format!("{target}: {why}"), at: Instant::now() })
        }));
        let ended =
            || Err(DialFailure { why: "the server is shutting down".into(), at: Instant::now() });
        let boxed: Pin<Box<dyn Future<Output = Dialled> + Send>> =
            Box::pin(task.map(move |dialled| dialled.unwrap_or_else(|_| ended())));
        let dial = boxed.shared();
        state.dial = Some(dial.clone());
        Ok(dial)
    }
}

/// Connect by TCP and TLS, check that the certificate is the target's, and start HTTP/2 on the
/// thread that serves it.
async fn open(
    target: &Target,
    address: SocketAddr,
    cluster_id: &str,
    credential: &Credential,
    (serving, is_pinged): (&Handle, bool),
) -> Result<H2Client, String> {
    let socket = TcpStream::connect(address).await.map_err(|error| error.to_string())?;
    let socket = socket.into_std().map_err(|error| error.to_string())?;
    accept::set_up(&socket, USER_TIMEOUT).map_err(|error| error.to_string())?;
    let socket = accept::register(socket, serving).map_err(|error| error.to_string())?;
    let connector = TlsConnector::from(Arc::clone(&credential.identity.0));
    let name = credential.trust.name.clone();
    let socket = connector.connect(name, socket).await.map_err(|error| error.to_string())?;
    let session = socket.get_ref().1;
    let identity = peer_identity::server_identity(session.peer_certificates(), cluster_id)
        .map_err(|error| format!("its certificate: {error}"))?;
    if identity.node_id != target.id {
        return Err(format!("its certificate belongs to server {}", identity.node_id));
    }
    if session.alpn_protocol() != Some(b"h2") {
        return Err("it does not support HTTP/2".into());
    }
    let started = serving.spawn(start(socket, is_pinged)).await;
    started.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}

/// Start HTTP/2. The connection's tasks run where this is called.
async fn start(socket: TlsStream<TcpStream>, is_pinged: bool) -> hyper::Result<H2Client> {
    let (requests, connection) = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .max_frame_size(1 << 20)
        .keep_alive_interval(is_pinged.then_some(KEEPALIVE_INTERVAL))
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .handshake(TokioIo::new(WholeRequests::new(socket)))
        .await?;
    tokio::spawn(boxed(async move {
        if let Err(error) = connection.await {
            tracing::debug!(%error, "connection to a server");
        }
    }));
    Ok(H2Client::direct(requests))
}
