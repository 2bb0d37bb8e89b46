//! Routes a connection by the server name in its `ClientHello`.
//!
//! rustls' own acceptor parses the hello, so that there is no second parser that could disagree.
//! The bytes are kept and replayed: to rustls for `server.<cluster>`, to the Enrollment service for
//! `join.<cluster>`.

use std::io;

use rustls::server::{Accepted, Acceptor, ClientHello};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use zlayer_net::tls;

/// Bytes read from the socket at once. A hello with a post-quantum key share has 1.5 to 2 KiB.
const CHUNK_BYTES: usize = 2048;

/// TLS alert record: fatal, `unrecognized_name` (RFC 6066, section 3).
const UNRECOGNIZED_NAME: [u8; 7] = [21, 3, 3, 0, 2, 2, 112];

/// The two server names of this cluster.
#[derive(Debug, Clone)]
pub(crate) struct Names {
    server: String,
    join: String,
}

/// Where a connection goes.
pub(crate) enum Route {
    /// To rustls, with all bytes that were read.
    Server(Vec<u8>),
    /// To the transfer of an artifact or to a stream, with all bytes that were read.
    Transfer(Vec<u8>),
    /// To the Enrollment service, with all bytes that were read.
    Join(Vec<u8>),
}

/// Why a connection can't be routed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HelloError {
    #[error("the connection ended before its ClientHello")]
    Closed,
    #[error("reading the ClientHello: {0}")]
    Io(io::Error),
    #[error("the ClientHello is longer than the limit")]
    TooLong,
    #[error("not a valid TLS ClientHello: {0}")]
    Malformed(rustls::Error),
    #[error("the ClientHello offers no TLS 1.3 suite")]
    NoTls13,
    #[error("the ClientHello has a missing or unknown server name (SNI)")]
    OtherName,
}

impl HelloError {
    /// The reason, as a suffix of the metric's name.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Closed | Self::Io(_) => "closed",
            Self::TooLong => "hello_too_long",
            Self::Malformed(_) => "hello_malformed",
            Self::NoTls13 => "no_tls13",
            Self::OtherName => "server_name",
        }
    }
}

impl Names {
    pub(crate) fn new(cluster_id: &str) -> Self {
        Self { server: tls::server_name(cluster_id), join: tls::join_name(cluster_id) }
    }
}

/// Read at most `bytes_max` bytes, up to the end of the `ClientHello`, and route by its server
/// name.
///
/// After a cancellation the socket can only be dropped.
///
/// # Errors
/// [`HelloError`]; the peer has been sent a TLS alert, if there is one that fits.
pub(crate) async fn route(
    stream: &mut TcpStream,
    names: &Names,
    bytes_max: usize,
) -> Result<Route, HelloError> {
    let mut acceptor = Acceptor::default();
    let mut read = Vec::new();
    loop {
        let mut chunk = [0_u8; CHUNK_BYTES];
        let capacity = CHUNK_BYTES.min(bytes_max - read.len());
        let count = stream.read(&mut chunk[..capacity]).await.map_err(HelloError::Io)?;
        if count == 0 {
            return Err(HelloError::Closed);
        }
        read.extend_from_slice(&chunk[..count]);
        let mut rest = &chunk[..count];
        while !rest.is_empty() {
            // A read from memory fails only when rustls' buffer is full.
            if acceptor.read_tls(&mut rest).map_err(|_| HelloError::TooLong)? == 0 {
                return Err(HelloError::TooLong);
            }
        }
        match acceptor.accept() {
            Ok(Some(accepted)) => return choose(&accepted, read, names, stream),
            Ok(None) if read.len() >= bytes_max => return Err(HelloError::TooLong),
            Ok(None) => {}
            Err((error, mut alert)) => {
                let mut bytes = Vec::new();
                let _ = alert.write_all(&mut bytes);
                send_alert(stream, &bytes);
                return Err(HelloError::Malformed(error));
            }
        }
    }
}

fn choose(
    accepted: &Accepted,
    read: Vec<u8>,
    names: &Names,
    stream: &TcpStream,
) -> Result<Route, HelloError> {
    let hello = accepted.client_hello();
    let asks_for = |name: &str| {
        hello.server_name().is_some_and(|offered_name| offered_name.eq_ignore_ascii_case(name))
    };
    if asks_for(&names.server) {
        let offers_only = |name| hello.alpn().is_some_and(|offered| offered.eq([name]));
        let is_transfer = offers_only(tls::ARTIFACT_ALPN) || offers_only(tls::STREAM_ALPN);
        return Ok(if is_transfer { Route::Transfer(read) } else { Route::Server(read) });
    }
    if !asks_for(&names.join) {
        send_alert(stream, &UNRECOGNIZED_NAME);
        return Err(HelloError::OtherName);
    }
    if offers_tls13(&hello) { Ok(Route::Join(read)) } else { Err(HelloError::NoTls13) }
}

/// Whether the hello offers a TLS 1.3 suite. The Enrollment service's TLS also accepts 1.2, so such
/// a hello must not reach it. The acceptor does not show the offered versions: a client that offers
/// a 1.3 suite but negotiates 1.2 is refused by the service itself.
fn offers_tls13(hello: &ClientHello<'_>) -> bool {
    // RFC 8446 gives TLS 1.3 suites the first byte 0x13, and no other suite has it.
    hello.cipher_suites().iter().any(|suite| u16::from(*suite) >> 8 == 0x13)
}

/// Send an alert if that does not block: the server does not wait for a rejected peer.
fn send_alert(stream: &TcpStream, alert: &[u8]) {
    let _ = stream.try_write(alert);
}
