//! Connections between servers. They have their own port and threads, so that votes and heartbeats
//! are not delayed by the workers' load.
//!
//! The consensus engine shares one thread with the connections that carry its entries, heartbeats
//! and votes: a commit passes between tasks a dozen times, and each handoff would otherwise wake a
//! thread. Everything that may be slow runs on other threads: handshakes, sending snapshots,
//! sessions and forwarded requests.
//!
//! ```text
//! Replicated ─> PeerTransport ─> Channel (per peer and kind) ══ mTLS ══> listen ─> service ─> RequestHandler: Replicated
//!   relay    ─────────┘                                                                                     └─> relay
//! ```
//!
//! Both ends present a server certificate, which determines their ids. In mode `static` the same
//! connections carry `GET /health`, which unknown hosts may also request, without TLS and without
//! details. Connections for the HTTP API share that port, and are handed to the program that serves
//! the API.

mod address_book;
mod api_handover;
mod channel;
mod credentials;
mod heartbeat_stream;
mod listen;
mod peer_handshakes;
mod public_health;
mod service;
mod threads;
mod transport;

use std::io;
use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use zlayer_net::accept;
use zlayer_net::error::NodeError;
use zlayer_net::port_metrics::PortMetrics;
use zlayer_net::task::boxed;
use zlayer_requests::options::ServerOptions;

pub use service::{BatchAnswers, RequestHandler, ResponseStream};
pub use transport::{COMMAND_LIMIT, PeerTransport};

use credentials::Credentials;
use listen::{PeerListener, TransferHandler};
use threads::{Threads, start_threads};

/// Minimum limit on connections: enough for seven servers with four channels, each redialled many
/// times before the old connection's end is noticed.
const CONNECTIONS_MIN: usize = 512;

/// Connections allowed per node in mode `static`. A node has two, and may be dialling their
/// replacements.
const CONNECTIONS_PER_NODE: usize = 4;

/// Timeout for the port to close, far more than it needs.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The port, the connections and their threads. Dropping it closes them.
pub struct PeerNet {
    runtimes: Mutex<Option<[Runtime; 2]>>,
    threads: Threads,
    transport: Arc<PeerTransport>,
    credentials: Arc<Credentials>,
    handler: Arc<OnceLock<Arc<dyn RequestHandler>>>,
    transfers: Arc<OnceLock<TransferHandler>>,
    local_addr: SocketAddr,
    metrics: Arc<PortMetrics>,
    closing: CancellationToken,
    /// Disconnects when the port is closed.
    closed: Mutex<Receiver<()>>,
    /// The task that accepts connections, until it is supervised.
    accepting: Mutex<Option<JoinHandle<io::Result<()>>>>,
}

impl PeerNet {
    /// Open the port. Requests are answered with UNAVAILABLE until [`PeerNet::serve`].
    ///
    /// # Errors
    /// [`NodeError`] when the address or the identity can't be used.
    pub fn start(options: &ServerOptions, listen: &str) -> Result<Self, NodeError> {
        let credentials = Arc::new(Credentials::new(
            &options.cluster_id,
            &options.certificate_pem,
            &options.key_pem,
            &options.ca_pem,
        )?);
        let socket = accept::bind(listen)?;
        let local_addr = socket.local_addr();
        let runtimes = [start_threads("zlayer-raft", 1)?, start_threads("zlayer-peers", 2)?];
        let [raft, others] = runtimes.each_ref().map(|runtime| runtime.handle().clone());
        let threads = Threads { raft, others };
        let transport = Arc::new(PeerTransport::new(threads.clone(), Arc::clone(&credentials)));
        let handler = Arc::new(OnceLock::new());
        let closing = CancellationToken::new();
        let metrics = Arc::new(PortMetrics::default());
        let nodes = options.static_cluster.as_ref().map_or(0, |cluster| cluster.peers.len());
        let transfers = Arc::new(OnceLock::new());
        let listener = PeerListener {
            transfers: Arc::clone(&transfers),
            cluster_id: options.cluster_id.clone(),
            threads: threads.clone(),
            credentials: Arc::clone(&credentials),
            addresses: Arc::clone(transport.addresses()),
            handler: Arc::clone(&handler),
            metrics: Arc::clone(&metrics),
            closing: closing.clone(),
            is_public: options.static_cluster.is_some(),
            api_socket: options
                .static_cluster
                .as_ref()
                .and_then(|cluster| cluster.api_socket.clone()),
            connections_max: CONNECTIONS_MIN.max(CONNECTIONS_PER_NODE * nodes),
        };
        let (open, closed) = channel::<()>();
        let accepting = threads.others.spawn(boxed(async move {
            let _open = open;
            listener.run(socket).await
        }));
        let accepting = Mutex::new(Some(accepting));
        let closed = Mutex::new(closed);
        let runtimes = Mutex::new(Some(runtimes));
        Ok(Self {
            runtimes,
            threads,
            transport,
            credentials,
            handler,
            transfers,
            local_addr,
            metrics,
            closing,
            closed,
            accepting,
        })
    }

    /// Set the handler of requests. Only the first call counts.
    pub fn serve(&self, handler: Arc<dyn RequestHandler>) {
        let _ = self.handler.set(handler);
    }

    /// Set the handler of connections that transfer an artifact or carry a stream. Only the first
    /// call counts.
    pub fn serve_transfers(&self, handler: TransferHandler) {
        let _ = self.transfers.set(handler);
    }

    /// Return the client side.
    pub fn transport(&self) -> Arc<PeerTransport> {
        Arc::clone(&self.transport)
    }

    /// Return the address that the port is bound to.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Return the counters of the port's rejections.
    pub fn metrics(&self) -> Arc<PortMetrics> {
        Arc::clone(&self.metrics)
    }

    /// Return the threads that serve the port.
    pub fn threads(&self) -> &Threads {
        &self.threads
    }

    /// Return the task that accepts connections, for its supervisor; `None` from the second call
    /// on.
    pub fn take_accepting(&self) -> Option<JoinHandle<io::Result<()>>> {
        self.accepting.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Set the identity of new connections; open outgoing ones are replaced at the next call.
    ///
    /// # Errors
    /// [`NodeError::Identity`]; nothing has changed then.
    pub fn set_identity(
        &self,
        certificate_pem: &str,
        key_pem: &str,
        ca_pem: &str,
    ) -> Result<(), NodeError> {
        self.credentials.replace(certificate_pem, key_pem, ca_pem)
    }

    /// Close the port and every connection.
    pub fn close(&self) {
        self.closing.cancel();
        // Wait for the port to close, or the next start could not bind it. The channel disconnects
        // when it has closed.
        let closed = self.closed.lock().unwrap_or_else(PoisonError::into_inner);
        if closed.recv_timeout(CLOSE_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            tracing::warn!("the raft port is still open");
        }
        drop(closed);
        let runtimes = self.runtimes.lock().unwrap_or_else(PoisonError::into_inner).take();
        for runtime in runtimes.into_iter().flatten() {
            runtime.shutdown_background();
        }
    }
}

impl Drop for PeerNet {
    fn drop(&mut self) {
        self.close();
    }
}
