//! Dials a server: TCP, then TLS, which chooses the transport. Nothing is sent before the server's
//! certificate is verified.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use zlayer_net::caller_socket::CallerSocket;
use zlayer_net::dial::dial_any;
use zlayer_net::inherited::ForkEntry;
use zlayer_net::task::boxed;
use zlayer_net::{accept, tls};

use super::compact_link::CompactLink;
use super::direct_connection::DirectConnection;
use super::direct_pool::DialDirect;
use super::failure::{Failure, describe};
use super::h2_client::H2Client;
use super::h2_connection::{self, H2Connection, H2ConnectionTask};
use super::identity::{Identity, Trust};

/// The transport that a worker asks for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Transport {
    /// Protobuf messages in frames, directly over TLS.
    #[default]
    Compact,
    /// gRPC over HTTP/2.
    Grpc,
}

impl Transport {
    pub(super) fn alpn_protocols(self) -> &'static [&'static [u8]] {
        match self {
            Self::Compact => &[tls::COMPACT_ALPN, b"h2"],
            Self::Grpc => &[b"h2"],
        }
    }
}

/// Dial `host:port` and start HTTP/2 there. All addresses of a name are dialled, staggered; the
/// first that reaches the right server wins.
///
/// # Errors
/// [`Failure`] in plain words, without the name.
pub async fn dial(
    address: &str,
    trust: &Trust,
    identity: &Identity,
    user_timeout: Duration,
) -> Result<(H2Client, H2Connection), Failure> {
    let socket = dial_tls(address, trust, identity, user_timeout, &[b"h2"]).await?;
    Box::pin(h2_connection::start(socket)).await
}

/// As [`dial`], for calls with one request each: over the compact transport, if the server supports
/// it.
///
/// # Errors
/// As [`dial`].
pub async fn dial_for_calls(
    address: &str,
    trust: &Trust,
    identity: &Identity,
    user_timeout: Duration,
) -> Result<(H2Client, H2ConnectionTask), Failure> {
    let socket =
        dial_tls(address, trust, identity, user_timeout, &[tls::CALLS_ALPN, b"h2"]).await?;
    if socket.get_ref().1.alpn_protocol() == Some(tls::CALLS_ALPN) {
        let dial_direct = direct_dialler(&socket, trust, identity, user_timeout)
            .map_err(|error| Failure::lost(describe(&error)))?;
        let (requests, mut link) = CompactLink::start(socket);
        let requests = requests.with_direct_connections(dial_direct);
        let driving = std::future::poll_fn(move |cx| link.poll_calls(cx));
        return Ok((requests, H2ConnectionTask(tokio::spawn(driving))));
    }
    let (requests, connection) = Box::pin(h2_connection::start(socket)).await?;
    Ok((requests, connection.spawn()))
}

/// Return the function that opens direct connections to the server at the other end of `shared`.
fn direct_dialler(
    shared: &TlsStream<TcpStream>,
    trust: &Trust,
    identity: &Identity,
    user_timeout: Duration,
) -> io::Result<DialDirect> {
    let address = shared.get_ref().0.peer_addr()?;
    let certificates = shared.get_ref().1.peer_certificates().map(<[_]>::to_vec);
    let connector = TlsConnector::from(identity.0.clone());
    let name = trust.name.clone();
    Ok(Box::new(move || {
        let (certificates, connector, name) =
            (certificates.clone(), connector.clone(), name.clone());
        boxed(async move {
            let socket = TcpStream::connect(address).await?.into_std()?;
            accept::set_up(&socket, user_timeout)?;
            let socket = Arc::new(OwnedFd::from(socket));
            let fork_entry = ForkEntry::new(socket.as_raw_fd());
            // A server of 0.6.0 would report a handshake in which it knows no offered name.
            let offered = [tls::DIRECT_ALPN, tls::CALLS_ALPN].map(Vec::from).into();
            let stream = CallerSocket::new(Arc::clone(&socket));
            let stream = connector.with_alpn(offered).connect(name, stream).await?;
            let session = stream.get_ref().1;
            // Only the shared connection notices a silent server, so both must lead to the same one.
            if session.peer_certificates() != certificates.as_deref() {
                return Err(io::Error::other("a balancer has chosen another server"));
            }
            let is_direct = session.alpn_protocol() == Some(tls::DIRECT_ALPN);
            Ok(is_direct.then(|| DirectConnection::new(fork_entry, socket, Box::new(stream))))
        })
    }))
}

/// As [`dial`], up to the end of the TLS handshake.
pub(super) async fn dial_tls(
    address: &str,
    trust: &Trust,
    identity: &Identity,
    user_timeout: Duration,
    protocols: &[&[u8]],
) -> Result<TlsStream<TcpStream>, Failure> {
    let names = [address];
    // Boxed, as is HTTP/2's start: the state of a handshake is large, and the future that holds it
    // lives on.
    let dialling = dial_any(&names, |address| {
        Box::pin(connect(address, trust, identity, user_timeout, protocols))
    });
    Box::pin(dialling).await.map_err(Failure::lost)
}

async fn connect(
    address: SocketAddr,
    trust: &Trust,
    identity: &Identity,
    user_timeout: Duration,
    protocols: &[&[u8]],
) -> Result<TlsStream<TcpStream>, String> {
    let socket =
        TcpStream::connect(address).await.map_err(|error| format!("can't connect: {error}"))?;
    let socket = set_up(socket, user_timeout)
        .map_err(|error| format!("can't set the socket up: {error}"))?;
    let connector = TlsConnector::from(identity.0.clone());
    let offered = protocols.iter().map(|name| name.to_vec()).collect();
    let connecting = connector.with_alpn(offered).connect(trust.name.clone(), socket);
    let socket = connecting.await.map_err(|error| describe(&error))?;
    // TLS has checked that the choice is one of those offered.
    if socket.get_ref().1.alpn_protocol().is_some() {
        Ok(socket)
    } else {
        Err("the server does not support HTTP/2".into())
    }
}

fn set_up(socket: TcpStream, user_timeout: Duration) -> io::Result<TcpStream> {
    let socket = socket.into_std()?;
    accept::set_up(&socket, user_timeout)?;
    TcpStream::from_std(socket)
}
