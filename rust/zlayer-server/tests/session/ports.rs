//! Ports that stay reserved for a test while its server is down.

use std::net::SocketAddr;

use socket2::{Domain, Socket, Type};

/// A loopback port that a server can listen on, and that the kernel does not assign as a free port.
/// While no server listens, connections to it are refused.
pub(crate) struct ReservedPort(Socket);

impl ReservedPort {
    pub(crate) fn new() -> Self {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.set_reuse_address(true).unwrap();
        socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        Self(socket)
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.0.local_addr().unwrap().as_socket().unwrap()
    }
}
