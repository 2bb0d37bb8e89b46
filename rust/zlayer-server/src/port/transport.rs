//! The interface between a connection's task and the protocol on the connection.

use std::task::{Context, Poll};

use tokio::net::TcpStream;
use zlayer_server_sessions::session::connection::Connection;
use zlayer_server_sessions::session::meter::Metered;

use super::tls_socket::TlsSocket;

/// A worker's socket after its handshake.
pub(crate) type WorkerSocket = TlsSocket<Metered<TcpStream>>;

/// gRPC or the compact transport, with the streams that are open on it.
pub(crate) trait Transport: Unpin {
    /// Read, poll every stream, and write; ready when the connection has ended.
    fn poll(&mut self, cx: &mut Context<'_>, connection: &Connection) -> Poll<()>;

    /// Accept no new calls: the connection is about to be closed.
    fn shut_down(&mut self);
}
