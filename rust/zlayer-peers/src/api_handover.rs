//! Hands connections for the HTTP API from the port of a static node to the program that serves the
//! API.
//!
//! Nothing is read: the first bytes are only peeked at, and the descriptor is passed over a Unix
//! socket. The API therefore sees the client's own address and applies its own limits, and probes
//! never wait for it.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::time::Duration;

use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use rustls::server::Acceptor;
use socket2::SockRef;
use tokio::io::Interest;
use tokio::net::{TcpStream, UnixDatagram};
use tokio::time::sleep;

use super::public_health::TLS_HANDSHAKE;

/// Bytes that are peeked at. A node's hello has less than 2 KiB, so a longer one is a client's.
const PEEK_BYTES: usize = 4096;

/// First and longest pause before incomplete data is peeked at again. Polling is needed because the
/// socket stays readable.
const PAUSES: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(200));

/// Prefixes of the requests that the port answers itself.
const HEALTH_CHECKS: [&[u8]; 2] = [b"GET /health", b"HEAD /health"];

/// Whether a connection is for the HTTP API: one with TLS that does not ask for the servers' name,
/// or one without TLS over loopback that is not a health check.
///
/// # Errors
/// The connection has ended.
pub(super) async fn is_for_api(
    socket: &TcpStream,
    server_name: &str,
) -> Result<bool, &'static str> {
    let is_loopback =
        socket.local_addr().is_ok_and(|local| local.ip().to_canonical().is_loopback());
    let mut first = vec![0; PEEK_BYTES];
    let mut pause = PAUSES.0;
    loop {
        let length = socket.peek(&mut first).await.ok().filter(|n| *n > 0).ok_or("closed")?;
        match classify(&first[..length], server_name, is_loopback) {
            Some(verdict) => return Ok(verdict),
            None if length == PEEK_BYTES => return Ok(true),
            None => sleep(pause).await,
        }
        pause = (pause * 2).min(PAUSES.1);
    }
}

/// Whether a connection that begins with these bytes is for the API; `None` while they are too few
/// to tell.
fn classify(mut first: &[u8], server_name: &str, is_loopback: bool) -> Option<bool> {
    if first.first() != Some(&TLS_HANDSHAKE) {
        if !is_loopback || HEALTH_CHECKS.iter().any(|check| first.starts_with(check)) {
            return Some(false);
        }
        return (!HEALTH_CHECKS.iter().any(|check| check.starts_with(first))).then_some(true);
    }
    let mut acceptor = Acceptor::default();
    while acceptor.read_tls(&mut first).is_ok_and(|length| length > 0) && !first.is_empty() {}
    match acceptor.accept() {
        Ok(hello) => hello.map(|hello| {
            !hello.client_hello().server_name().is_some_and(|n| n.eq_ignore_ascii_case(server_name))
        }),
        // The port's own handshake rejects this hello, and counts the failure.
        Err(_) => Some(false),
    }
}

/// Pass a connection to the datagram socket at `path`.
///
/// # Errors
/// Nothing listens there, as during the start and the stop of the API.
pub(super) async fn hand_over(socket: TcpStream, path: &str) -> io::Result<()> {
    let socket = socket.into_std()?;
    // The API has deadlines of its own, which are longer than those between nodes.
    let options = SockRef::from(&socket);
    options.set_tcp_user_timeout(None)?;
    options.set_keepalive(false)?;
    let api = UnixDatagram::unbound()?;
    api.connect(path)?;
    let send = || {
        let descriptors = [socket.as_fd()];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        sendmsg(&api, &[IoSlice::new(&[0])], &mut control, SendFlags::NOSIGNAL)?;
        Ok(())
    };
    api.async_io(Interest::WRITABLE, send).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_tls_only_loopback_reaches_the_api_and_never_a_health_check() {
        for (first, is_loopback, verdict) in [
            ("GET /api/v1/status", true, Some(true)),
            ("GET /api/v1/status", false, Some(false)),
            ("GET /health HTTP/1.1", true, Some(false)),
            ("HEAD /health?x", true, Some(false)),
            ("GET /hea", true, None),
            ("\u{16}\u{3}\u{1}", false, None),
        ] {
            assert_eq!(classify(first.as_bytes(), "server", is_loopback), verdict, "{first}");
        }
    }
}
