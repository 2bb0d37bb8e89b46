//! Streams: two-way flows of bytes between a caller at any server and a worker. Nothing here reads
//! what they carry.
//!
//! ```text
//!  caller ── socket pair ── its server <══ mTLS ══ the worker's server <══ mTLS ══ worker ── socket pair ── handler
//! ```
//!
//! The caller's server asks the worker through its session. The worker dials its own server with
//! the ALPN name [`STREAM_ALPN`], and sends a [`Ticket`]; another server than the caller's passes
//! the connection on in the same way. A stream has its own connections, so TCP is its flow control,
//! and no heartbeat waits behind it.

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use zlayer_core::record::NodeId;

use crate::artifacts::link::Source;
use crate::dial::dial_any;
use crate::task::boxed;
use crate::tls::STREAM_ALPN;

/// Timeout for a worker to open a stream, and for a server to accept it.
pub const OPEN_LIMIT: Duration = Duration::from_secs(10);

/// Bytes that are copied at once in each direction: at this size, system calls cost little.
const CHUNK_BYTES: usize = 128 << 10;

/// Largest buffer that the allocator should reuse. It is larger than a chunk of a log.
const REUSED_BYTES: usize = 6 << 20;

/// Time between two probes of a silent connection; the third without an answer ends it.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// Which caller a connection is for.
#[derive(Debug, Clone, Copy)]
pub struct Ticket {
    /// The caller's server.
    pub server: NodeId,
    /// The id of the stream at that server.
    pub id: u64,
    /// The worker. A server trusts this field only from another server; a worker is identified by
    /// its certificate.
    pub node: NodeId,
}

impl Ticket {
    /// Read a ticket from the start of a connection.
    ///
    /// # Errors
    /// The connection failed or ended early.
    pub async fn read(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let server = from.read_u64().await?;
        let id = from.read_u64().await?;
        Ok(Self { server, id, node: from.read_u64().await? })
    }

    /// Dial a server, show it this ticket, and carry bytes between it and `near` until both
    /// directions have ended.
    ///
    /// # Errors
    /// The server can't be reached, or either end failed.
    pub async fn deliver(self, to: &Source, near: impl Duplex) -> io::Result<()> {
        let names: Vec<&str> = to.addresses.iter().map(String::as_str).collect();
        let dialling = dial_any(&names, |address| Box::pin(dial(to, address)));
        let mut far = timeout(OPEN_LIMIT, dialling).await?.map_err(io::Error::other)?;
        far.write_all(&[self.server, self.id, self.node].map(u64::to_be_bytes).concat()).await?;
        far.flush().await?;
        carry(near, far).await
    }
}

/// Either end of a stream's connection.
pub trait Duplex: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Duplex for T {}

/// The thread that carries a process's streams. It is started for the first one, and ends them when
/// this is dropped.
#[derive(Default)]
pub struct Carrier(OnceLock<io::Result<Runtime>>);

impl Carrier {
    /// Run a stream. If it fails or can't start, its connections are closed, which both ends
    /// notice.
    pub fn spawn(&self, stream: impl Future<Output = io::Result<()>> + Send + 'static) {
        let start = || {
            // glibc raises its thresholds to the size of the largest freed block. Without this, the
            // buffers of each chunk would be returned to the kernel, here and in Python, and a
            // stream would spend more time on page faults than on copying.
            drop(std::hint::black_box(Vec::<u8>::with_capacity(REUSED_BYTES)));
            let mut builder = Builder::new_multi_thread();
            builder.worker_threads(1).thread_name("zlayer-streams").enable_all().build()
        };
        match self.0.get_or_init(start) {
            Ok(runtime) => drop(runtime.spawn(boxed(async {
                if let Err(error) = stream.await {
                    tracing::debug!(%error, "a stream broke");
                }
            }))),
            Err(error) => tracing::warn!(%error, "can't start the thread of streams"),
        }
    }
}

impl Drop for Carrier {
    fn drop(&mut self) {
        if let Some(Ok(runtime)) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Create a socket pair: one end is copied to and from the connection, and the embedding program
/// gets the other.
///
/// # Errors
/// The operating system's error.
pub fn pair() -> io::Result<(UnixStream, OwnedFd)> {
    let (carried, local_end) = UnixStream::pair()?;
    carried.set_nonblocking(true)?;
    Ok((carried, local_end.into()))
}

/// Copy bytes both ways until both directions have ended, or one fails.
///
/// # Errors
/// Either end failed.
pub async fn carry(mut near: impl Duplex, mut far: impl Duplex) -> io::Result<()> {
    tokio::io::copy_bidirectional_with_sizes(&mut near, &mut far, CHUNK_BYTES, CHUNK_BYTES).await?;
    Ok(())
}

/// Let a connection wait for a reader that stalls, however long, but not for a host that is gone.
///
/// # Errors
/// The operating system's error.
pub fn allow_stalls(socket: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(socket);
    let probes = TcpKeepalive::new().with_retries(3);
    socket.set_tcp_user_timeout(None)?;
    socket.set_tcp_keepalive(&probes.with_time(PROBE_INTERVAL).with_interval(PROBE_INTERVAL))
}

async fn dial(to: &Source, address: SocketAddr) -> io::Result<impl Duplex + use<>> {
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    allow_stalls(&socket)?;
    // Buffered: rustls alone would make several system calls for each record.
    let socket = BufReader::with_capacity(CHUNK_BYTES, socket);
    let connector = TlsConnector::from(Arc::clone(&to.tls));
    let connecting = connector.with_alpn(vec![STREAM_ALPN.to_vec()]);
    let socket = connecting.connect(to.name.clone(), socket).await?;
    to.check(socket.get_ref().1.peer_certificates(), address)?;
    Ok(socket)
}
