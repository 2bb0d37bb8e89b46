//! The Unix socket for guests: the other processes that have opened this server's data folder.
//!
//! A guest has no certificate. The kernel names its account, which must be the server's or root.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixListener as BoundListener;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use tokio::io::AsyncWriteExt;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use zlayer_net::inherited::ForkEntry;
use zlayer_net::limits::{ConnectionLimit, Permit};
use zlayer_server_sessions::session::connection::{CallSource, Connection};

use super::compact::{GuestConnection, Served};
use super::connection_service::{ConnectionService, PortServices};
use super::shards::{Load, Shards};
use super::state::Port;
use crate::relay::forward::Forwarder;

/// Maximum number of guests' connections. A forked child must be able to close all of them.
const CONNECTIONS_MAX: usize = zlayer_net::inherited::SLOTS - 96;

/// The address of every guest, for code that expects one.
const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Pause after a failed accept, which means a shortage of descriptors or memory.
const SHORTAGE_PAUSE: Duration = Duration::from_millis(100);

/// Interval between checks for connections that are still open after a dismissal.
const DISMISSAL_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Opens and closes the socket for guests, from any thread.
pub(crate) struct Guests {
    listeners: UnboundedSender<(ForkEntry, BoundListener)>,
    connections: Arc<ConnectionLimit>,
    dismissed: CancellationToken,
}

/// Accepts guests, on the control thread.
pub(crate) struct GuestAcceptor {
    listeners: UnboundedReceiver<(ForkEntry, BoundListener)>,
    connections: Arc<ConnectionLimit>,
    dismissed: CancellationToken,
}

impl Guests {
    pub(crate) fn new() -> (Self, GuestAcceptor) {
        let (sender, listeners) = unbounded_channel();
        let connections = ConnectionLimit::new(CONNECTIONS_MAX, CONNECTIONS_MAX);
        let dismissed = CancellationToken::new();
        let acceptor = GuestAcceptor {
            listeners,
            connections: Arc::clone(&connections),
            dismissed: dismissed.clone(),
        };
        (Self { listeners: sender, connections, dismissed }, acceptor)
    }

    /// Listen at `path`, which must not exist.
    pub(crate) fn listen(&self, path: &Path) -> io::Result<()> {
        let listener = BoundListener::bind(path)?;
        listener.set_nonblocking(true)?;
        let entry = ForkEntry::new(listener.as_raw_fd());
        self.listeners
            .send((entry, listener))
            .map_err(|_| io::Error::other("the server has stopped"))
    }

    /// Close the socket, and block until the guests' calls in flight are answered, at most for
    /// `timeout`. The guests send their other calls to the folder's next server.
    pub(crate) fn dismiss(&self, timeout: Duration) {
        self.dismissed.cancel();
        let began = Instant::now();
        while self.connections.used() > 0 && began.elapsed() < timeout {
            std::thread::sleep(DISMISSAL_POLL_INTERVAL);
        }
    }
}

impl GuestAcceptor {
    /// Wait for [`Guests::listen`], and accept guests until they are dismissed.
    ///
    /// # Errors
    /// The listener can't be registered with the runtime.
    pub(crate) async fn run(
        mut self,
        forwarder: &Arc<Forwarder>,
        services: &Arc<PortServices>,
        shards: &Shards,
        port: &Arc<Port>,
    ) -> io::Result<()> {
        let Some((entry, listener)) = self.listeners.recv().await else { return Ok(()) };
        // A tuple drops the entry before the socket.
        let listening = (entry, UnixListener::from_std(listener)?);
        while let Some(accepted) = self.dismissed.run_until_cancelled(listening.1.accept()).await {
            let Ok(socket) = accepted.and_then(|(socket, _)| socket.into_std()) else {
                sleep(SHORTAGE_PAUSE).await;
                continue;
            };
            let socket = (ForkEntry::new(socket.as_raw_fd()), socket);
            let Some(permit) = self.connections.admit(ADDRESS.ip()) else {
                tracing::warn!(limit = CONNECTIONS_MAX, "refused a guest: too many are connected");
                continue;
            };
            let guest = Guest {
                socket,
                _permit: permit,
                forwarder: Arc::clone(forwarder),
                services: Arc::clone(services),
                dismissed: self.dismissed.clone(),
            };
            let port = Arc::clone(port);
            shards.spawn(|load| async move {
                if let Some(guest) = guest.serve(load, false).await {
                    port.direct_threads.spawn(|load| guest.serve(load, true).map(drop));
                }
            });
        }
        Ok(())
    }
}

/// An accepted connection that no runtime serves at the moment.
struct Guest {
    /// A tuple drops the entry before the socket.
    socket: (ForkEntry, std::os::unix::net::UnixStream),
    _permit: Permit,
    forwarder: Arc<Forwarder>,
    services: Arc<PortServices>,
    dismissed: CancellationToken,
}

impl Guest {
    /// Serve the connection on this thread. Returns it if it is to become a direct connection.
    async fn serve(self, _load: Load, is_direct: bool) -> Option<Self> {
        let (entry, socket) = self.socket;
        let mut socket = (entry, UnixStream::from_std(socket).ok()?);
        let services = Arc::clone(&self.services);
        let served =
            serve(&mut socket.1, &self.forwarder, services, &self.dismissed, is_direct).await;
        let served =
            served.inspect_err(|error| tracing::debug!(%error, "a guest's connection has ended"));
        if served.ok()? == Served::Ended {
            return None;
        }
        Some(Self { socket: (socket.0, socket.1.into_std().ok()?), ..self })
    }
}

/// Check a guest's account, greet the guest, and answer its calls.
async fn serve(
    socket: &mut UnixStream,
    forwarder: &Forwarder,
    services: Arc<PortServices>,
    dismissed: &CancellationToken,
    is_direct: bool,
) -> io::Result<Served> {
    let uid = socket.peer_cred()?.uid();
    if uid != 0 && uid != rustix::process::geteuid().as_raw() {
        tracing::warn!(uid, "refused a guest: its account does not own the data folder");
        return Ok(Served::Ended);
    }
    socket.write_all(&greeting(forwarder)).await?;
    let sessions = &forwarder.admin.sessions;
    let id = sessions.registry.next_id();
    let mut connection = Connection::of_guest(id, sessions.common.node_id, ADDRESS);
    connection.set_direct(is_direct);
    let caller = CallSource { connection: Arc::new(connection), usage: Arc::default() };
    let service = ConnectionService::new(services, caller);
    GuestConnection::new(socket, service, &sessions.common.limits).serve(dismissed).await
}

/// Return the first bytes of a connection: a length of four bytes, and the leadership as JSON.
fn greeting(forwarder: &Forwarder) -> Vec<u8> {
    let log = &forwarder.admin.common.log;
    let leadership = *log.leadership().borrow();
    let api_addr = leadership.leader.and_then(|leader| {
        let (replicated, _) = forwarder.others.as_ref()?;
        Some(replicated.members().peers.get(&leader)?.api_addr.clone())
    });
    let document = serde_json::json!({
        "leads": leadership.own.is_some() && log.is_confirmed(),
        "leader": leadership.leader,
        "term": leadership.term,
        "api_addr": api_addr.unwrap_or_default(),
    })
    .to_string();
    let length = u32::try_from(document.len()).unwrap_or(u32::MAX);
    [&length.to_be_bytes()[..], document.as_bytes()].concat()
}
