//! The servers' port: accepts connections, checks the caller's certificate, serves requests.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rustls::server::Acceptor;
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use zlayer_net::accept::{self, BoundListener, Listener};
use zlayer_net::client_verifier;
use zlayer_net::clock::Clock;
use zlayer_net::handshakes::{Handshake, HandshakeError};
use zlayer_net::limits::ConnectionLimit;
use zlayer_net::peer_identity::{self, ServerIdentity};
use zlayer_net::port_metrics::PortMetrics;
use zlayer_net::task::boxed;
use zlayer_net::tls;

use super::address_book::AddressBook;
use super::api_handover;
use super::channel::{USER_TIMEOUT, WINDOW_BYTES};
use super::credentials::Credentials;
use super::peer_handshakes::PeerHandshakes;
use super::public_health;
use super::service::{HyperService, RequestHandler};
use super::threads::Threads;

/// Concurrent requests on one connection.
const STREAMS_MAX: u32 = 1_024;

/// Takes over a connection that transfers an artifact or carries a stream, with the id of the
/// server that opened it.
pub(crate) type TransferHandler = Box<dyn Fn(TlsStream<tokio::net::TcpStream>, u64) + Send + Sync>;

/// Accepts connections of the other servers.
pub(super) struct PeerListener {
    pub(super) cluster_id: String,
    pub(super) threads: Threads,
    pub(super) credentials: Arc<Credentials>,
    pub(super) addresses: Arc<AddressBook>,
    pub(super) handler: Arc<OnceLock<Arc<dyn RequestHandler>>>,
    pub(super) transfers: Arc<OnceLock<TransferHandler>>,
    pub(super) metrics: Arc<PortMetrics>,
    pub(super) closing: CancellationToken,
    /// Whether `GET /health` without TLS is answered.
    pub(super) is_public: bool,
    /// Path of the socket that takes the connections for the HTTP API, where that shares the port.
    pub(super) api_socket: Option<String>,
    /// Maximum number of connections in total.
    pub(super) connections_max: usize,
}

impl PeerListener {
    /// Accept until the server stops.
    ///
    /// # Errors
    /// The operating system's error, when the socket can't be used.
    pub(super) async fn run(self, socket: BoundListener) -> io::Result<()> {
        let closing = self.closing.clone();
        let accepting = async {
            let mut listener = Listener::new(socket)?;
            let this = Arc::new(self);
            let handshakes = PeerHandshakes::new(Arc::clone(&this.addresses));
            let connections = ConnectionLimit::new(this.connections_max, this.connections_max);
            loop {
                let (socket, address) = listener.accept(&this.metrics).await;
                let handshake = handshakes.admit(address.ip());
                let this = Arc::clone(&this);
                let connections = Arc::clone(&connections);
                tokio::spawn(boxed(async move {
                    this.serve(socket, address, handshake, &connections).await;
                }));
            }
        };
        tokio::select! {
            result = accepting => result,
            () = closing.cancelled() => Ok(()),
        }
    }

    async fn serve(
        &self,
        socket: TcpStream,
        address: SocketAddr,
        handshake: Handshake,
        connections: &Arc<ConnectionLimit>,
    ) {
        let (socket, identity) = match Box::pin(self.handshake(socket, handshake)).await {
            Ok(Some(handshaken)) => handshaken,
            Ok(None) => return,
            Err(error) => {
                self.metrics.record_failure(error);
                return tracing::debug!(%address, why = error.name(), "refused on the raft port");
            }
        };
        self.addresses.record_host(identity.node_id, address.ip());
        if socket.get_ref().1.alpn_protocol() != Some(b"h2") {
            if let Some(serve) = self.transfers.get() {
                serve(socket, identity.node_id);
            }
            return;
        }
        let Some(_permit) = connections.admit(address.ip()) else {
            return self.metrics.refused_connections.add("connections");
        };
        let others = self.threads.others.clone();
        let service = HyperService::new(identity.node_id, &self.handler, others);
        let closing = self.closing.clone();
        let valid_ms = identity.not_after.0.saturating_sub(Clock::unix().0);
        let connection = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .max_frame_size(1 << 20)
            .max_concurrent_streams(STREAMS_MAX)
            .serve_connection(TokioIo::new(socket), service);
        let serving = self.threads.raft.spawn(boxed(async move {
            tokio::select! {
                // The other end has the error, and logs it.
                _ = timeout(Duration::from_millis(valid_ms), connection) => {}
                () = closing.cancelled() => {}
            }
        }));
        // Fails only if the thread ends.
        let _ = serving.await;
    }

    /// Perform the handshake with another server. `None` if the request was answered without TLS,
    /// or handed over to the API.
    async fn handshake(
        &self,
        socket: TcpStream,
        mut handshake: Handshake,
    ) -> Result<Option<(TlsStream<tokio::net::TcpStream>, ServerIdentity)>, HandshakeError> {
        let socket = accept::set_up(&socket, USER_TIMEOUT)
            .and_then(|()| accept::register(socket, &self.threads.raft))
            .map_err(|_| HandshakeError::Failed("socket"))?;
        handshake.first_byte(&socket).await?;
        // A follower whose leader is overdue connects and leaves without a byte, to see whether the
        // port is open.
        let peeked = async { socket.peek(&mut [0_u8]).await.map_err(failed("closed")) };
        if handshake.step(peeked).await? == 0 {
            return Ok(None);
        }
        if let Some(path) = &self.api_socket {
            let name = tls::server_name(&self.cluster_id);
            if handshake.step(api_handover::is_for_api(&socket, &name)).await? {
                let handing =
                    async { api_handover::hand_over(socket, path).await.map_err(failed("closed")) };
                return handshake.step(handing).await.map(|()| None);
            }
        }
        if self.is_public && public_health::is_plain(&socket).await {
            let answered = async { public_health::answer(socket).await.map_err(|_| "closed") };
            return handshake.step(answered).await.map(|()| None);
        }
        let mut hello = LazyConfigAcceptor::new(Acceptor::default(), socket);
        let greeting = async { (&mut hello).await.map_err(failed("closed")) };
        let start = match handshake.step(greeting).await {
            Ok(start) => start,
            Err(error) => return Err(linger(handshake, hello.take_io(), error).await),
        };
        let name = start.client_hello().server_name().map(str::to_owned);
        if name.is_some_and(|name| name.eq_ignore_ascii_case(&tls::server_name(&self.cluster_id))) {
            handshake.mark_hello_received();
        }
        let config = Arc::clone(&self.credentials.load().server);
        let mut refused = None;
        let rest = async {
            let accepting = start.into_stream(config).into_fallible();
            let socket = accepting.await.map_err(|(error, socket)| {
                refused = Some(socket);
                failed(client_verifier::cause(&error))(error)
            })?;
            let session = socket.get_ref().1;
            let identity =
                peer_identity::server_identity(session.peer_certificates(), &self.cluster_id)
                    .map_err(failed("identity"))?;
            if !matches!(
                session.alpn_protocol(),
                Some(b"h2" | tls::ARTIFACT_ALPN | tls::STREAM_ALPN)
            ) {
                return Err("alpn");
            }
            Ok((socket, identity))
        };
        match handshake.step(rest).await {
            Ok(done) => Ok(Some(done)),
            Err(error) => Err(linger(handshake, refused, error).await),
        }
    }
}

/// Close the socket of a refused peer so that it gets its alert; return the error.
async fn linger(
    mut handshake: Handshake,
    socket: Option<tokio::net::TcpStream>,
    error: HandshakeError,
) -> HandshakeError {
    if let (Some(mut socket), HandshakeError::Failed(_)) = (socket, error) {
        handshake.linger(&mut socket).await;
    }
    error
}

/// Log an error, and return a short name for it.
fn failed<E: std::fmt::Display>(name: &'static str) -> impl Fn(E) -> &'static str {
    move |error| {
        tracing::debug!(%error, "handshake on the raft port");
        name
    }
}
