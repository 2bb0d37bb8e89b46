//! Listening sockets: binding, accepting despite a shortage of descriptors, and configuring
//! accepted sockets.

use std::collections::BTreeSet;
use std::fs::File;
use std::future::poll_fn;
use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::os::fd::AsRawFd;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use rustix::io::Errno;
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tokio::runtime::Handle;

use crate::descriptors::is_reserved;
use crate::error::NodeError;
use crate::inherited::ForkEntry;
use crate::port_metrics::PortMetrics;

/// Connections that the kernel queues before they are accepted: enough for a fleet that reconnects
/// all at once.
const BACKLOG: i32 = 4096;

/// Pause after the system ran out of descriptors or memory, long enough for some to be freed.
const SHORTAGE_PAUSE: Duration = Duration::from_millis(100);

/// Bound sockets that listen, one for each address, before they are registered with a runtime. A
/// forked child closes them.
pub struct BoundListener {
    sockets: Vec<(ForkEntry, TcpListener)>,
    /// The address of the first socket.
    address: SocketAddr,
}

/// The metric label for a connection that is rejected for lack of descriptors.
const NO_DESCRIPTORS: &str = "no_descriptors";

/// Listening sockets that survive a shortage of descriptors.
pub struct Listener {
    /// Each fork entry is dropped before its socket is.
    sockets: Vec<(ForkEntry, tokio::net::TcpListener)>,
    /// A spare descriptor. It is closed briefly when descriptors run out, so that a waiting
    /// connection can be accepted and closed instead of hanging.
    reserve: Option<File>,
}

/// Bind and listen on `host:port`: on all addresses of a name that this machine has. With port 0,
/// only the first address is bound, since the chosen port may not be free on the others.
///
/// # Errors
/// [`NodeError::Option`] for a name that can't be resolved, [`NodeError::Io`] when an address can't
/// be bound.
pub fn bind(listen: &str) -> Result<BoundListener, NodeError> {
    let addresses = listen
        .to_socket_addrs()
        .map_err(|error| NodeError::option("listen", format!("{listen}: {error}")))?;
    let addresses: BTreeSet<SocketAddr> = addresses.collect();
    bind_all(&addresses).map_err(|error| NodeError::io(format!("listen on {listen}"), error))
}

fn bind_all(addresses: &BTreeSet<SocketAddr>) -> io::Result<BoundListener> {
    let mut sockets = Vec::new();
    let mut absent = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in addresses {
        match open(*address, addresses.len() > 1) {
            Ok(socket) => sockets.push((ForkEntry::new(socket.as_raw_fd()), socket)),
            Err(error) if is_absent(&error) => absent = error,
            Err(error) => return Err(error),
        }
        if address.port() == 0 && !sockets.is_empty() {
            break;
        }
    }
    let Some((_, first)) = sockets.first() else { return Err(absent) };
    let address = first.local_addr()?;
    Ok(BoundListener { sockets, address })
}

fn open(address: SocketAddr, has_others: bool) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    if address.is_ipv6() && has_others {
        // `[::]` would take the IPv4 addresses, too.
        socket.set_only_v6(true)?;
    }
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Whether a bind failed because this machine lacks the address. A name may resolve to several
/// machines, or to an address family that is disabled here.
fn is_absent(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::ADDRNOTAVAIL | Errno::AFNOSUPPORT))
}

/// Register a socket with a runtime, which then reports its readiness. The socket may be used on
/// any other runtime.
///
/// # Errors
/// The operating system's error.
pub fn register(socket: TcpStream, runtime: &Handle) -> io::Result<tokio::net::TcpStream> {
    let _entered = runtime.enter();
    tokio::net::TcpStream::from_std(socket)
}

impl BoundListener {
    /// Return the address of the first listening socket.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }
}

impl Listener {
    /// Register bound sockets with the current runtime.
    ///
    /// # Errors
    /// The operating system's error.
    pub fn new(bound: BoundListener) -> io::Result<Self> {
        let sockets = bound.sockets.into_iter().map(|(fork_entry, socket)| {
            tokio::net::TcpListener::from_std(socket).map(|socket| (fork_entry, socket))
        });
        Ok(Self { sockets: sockets.collect::<io::Result<_>>()?, reserve: reserve() })
    }

    fn poll_accept(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<(tokio::net::TcpStream, SocketAddr)>> {
        // Rotate the sockets, so that a busy one does not starve the others.
        self.sockets.rotate_left(1);
        let mut polled = self.sockets.iter().map(|(_, socket)| socket.poll_accept(cx));
        polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
    }

    /// Return the next connection. Pauses while the system is short of descriptors or memory, and
    /// closes connections that would take one of the reserved descriptors; both are counted in
    /// `metrics`.
    pub async fn accept(&mut self, metrics: &PortMetrics) -> (TcpStream, SocketAddr) {
        loop {
            // Deregister the socket from this runtime: it will be served on another thread.
            let accepted = match poll_fn(|cx| self.poll_accept(cx)).await {
                Ok((stream, address)) => stream.into_std().map(|stream| (stream, address)),
                Err(error) => Err(error),
            };
            match accepted {
                Ok((stream, _)) if is_reserved(stream.as_raw_fd()) => {
                    metrics.refused_connections.add(NO_DESCRIPTORS);
                }
                Ok(accepted) => return accepted,
                Err(error) if is_shortage(&error) => {
                    tracing::warn!(
                        %error,
                        "not accepting connections: out of file descriptors or memory"
                    );
                    metrics.refused_connections.add(NO_DESCRIPTORS);
                    self.reject_waiting_connection();
                    tokio::time::sleep(SHORTAGE_PAUSE).await;
                }
                // The peer went away between its SYN and now.
                Err(error) => tracing::debug!(%error, "accept"),
            }
        }
    }

    /// Close one waiting connection with the help of the reserved descriptor.
    fn reject_waiting_connection(&mut self) {
        if self.reserve.take().is_some() {
            let cx = &mut Context::from_waker(Waker::noop());
            drop(self.poll_accept(cx));
        }
        self.reserve = reserve();
    }
}

fn reserve() -> Option<File> {
    File::open("/dev/null").ok()
}

fn is_shortage(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::NOBUFS)
    )
}

/// Make a socket non-blocking, without Nagle's delay, and able to notice a dead peer within about
/// `user_timeout`.
///
/// Keepalive probes start after half of it and repeat each second, so that a few lost packets do
/// not end the connection. A host that vanishes while nothing is in flight is noticed by the first
/// probe after `user_timeout`, and one that vanishes with unacknowledged data by `user_timeout`
/// itself.
///
/// # Errors
/// The operating system's error.
pub fn set_up(stream: &TcpStream, user_timeout: Duration) -> io::Result<()> {
    stream.set_nonblocking(true)?;
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    let keepalive = TcpKeepalive::new()
        .with_time(Duration::from_secs((user_timeout.as_secs() / 2).max(1)))
        .with_interval(Duration::from_secs(1));
    socket.set_tcp_keepalive(&keepalive)?;
    socket.set_tcp_user_timeout(Some(user_timeout))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;

    #[tokio::test]
    async fn all_local_addresses_of_a_name_are_bound() {
        let port = bind("127.77.1.1:0").unwrap().local_addr().port();
        // The last address is reserved for documentation, so no machine has it.
        let hosts = ["127.77.1.1", "127.77.1.2", "192.0.2.1"];
        let addresses = |hosts: &[&str]| {
            hosts.iter().map(|host| SocketAddr::new(host.parse().unwrap(), port)).collect()
        };
        let mut listener = Listener::new(bind_all(&addresses(&hosts)).unwrap()).unwrap();
        for host in [0, 1, 1, 0] {
            let client = TcpStream::connect((hosts[host], port)).unwrap();
            let (_, from) = listener.accept(&PortMetrics::default()).await;
            assert_eq!(from, client.local_addr().unwrap());
        }
        assert!(bind_all(&addresses(&hosts[1..])).is_err(), "one is in use");
        assert!(bind_all(&addresses(&hosts[2..])).is_err(), "none is here");
    }

    #[test]
    fn an_aborted_connection_is_not_a_descriptor_shortage() {
        assert!(is_shortage(&io::Error::from_raw_os_error(24)), "EMFILE");
        assert!(!is_shortage(&io::Error::from_raw_os_error(103)), "ECONNABORTED");
    }
}
