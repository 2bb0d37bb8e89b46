//! Deadlines and admission slots of connections whose TLS handshake is not finished.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};

use crate::admission::{Admission, Slot};
use crate::descriptors;

/// Time for a peer to receive an alert and close: a few round trips.
const LINGER: Duration = Duration::from_secs(1);

/// Maximum bytes to drain from a refused peer. Unread bytes would make the kernel reset the
/// connection.
const LINGER_BYTES: usize = 64 * 1024;

/// Each class of unfinished handshakes may use at most the process's descriptor limit divided by
/// this.
const DESCRIPTORS_SHARE: u64 = 8;

/// Limits of the handshakes on one port.
#[derive(Debug, Clone, Copy)]
pub struct HandshakeLimits {
    /// Maximum number of connections without a complete TLS hello. The same limit applies
    /// separately to those that have sent one.
    pub total_max: usize,
    /// The same limit per source.
    pub source_max: usize,
    /// Timeout from accept to the first byte.
    pub first_byte: Duration,
    /// Timeout from accept to the end of the handshake.
    pub whole: Duration,
}

/// The unfinished handshakes of one port, in two classes: connections that have sent a whole hello
/// with a name of this cluster do not compete with those that have sent nothing.
#[derive(Debug)]
pub struct Handshakes {
    limits: HandshakeLimits,
    opening: Arc<Admission>,
    greeted: Arc<Admission>,
}

/// One unfinished handshake. Dropping it frees its admission slot.
#[derive(Debug)]
pub struct Handshake {
    slot: Slot,
    greeted: Arc<Admission>,
    address: IpAddr,
    first_byte: Instant,
    whole: Instant,
}

/// Why a handshake was not finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HandshakeError {
    /// The connection was evicted; holds the name of the limit.
    Limit(&'static str),
    /// A deadline has passed; holds its name.
    Late(&'static str),
    /// The peer caused an error; holds a short name for it.
    Failed(&'static str),
}

impl HandshakeError {
    /// The short name of the cause.
    pub fn name(self) -> &'static str {
        match self {
            Self::Limit(name) | Self::Late(name) | Self::Failed(name) => name,
        }
    }
}

impl Handshakes {
    /// Create the slots, with the total capped by the limit on descriptors.
    pub fn new(limits: HandshakeLimits) -> Self {
        let total_max = descriptors::cap_by_descriptor_share(limits.total_max, DESCRIPTORS_SHARE);
        // If a low descriptor limit shrinks the total, one source must still leave slots for
        // others.
        let source_max = if total_max < limits.total_max {
            limits.source_max.min(total_max * 3 / 4)
        } else {
            limits.source_max
        };
        let admission = || Admission::new(total_max, source_max);
        Self { limits, opening: admission(), greeted: admission() }
    }

    /// Admit a newly accepted connection, evicting another one if necessary.
    pub fn admit(&self, address: IpAddr) -> Handshake {
        let now = Instant::now();
        Handshake {
            slot: self.opening.admit(address),
            greeted: Arc::clone(&self.greeted),
            address,
            first_byte: now + self.limits.first_byte.min(self.limits.whole),
            whole: now + self.limits.whole,
        }
    }

    /// Return the number of unfinished handshakes.
    pub fn used(&self) -> usize {
        self.opening.used() + self.greeted.used()
    }
}

impl Handshake {
    /// Wait until the peer has sent something, or has closed.
    ///
    /// # Errors
    /// [`HandshakeError`], of every kind.
    pub async fn first_byte(&mut self, socket: &TcpStream) -> Result<(), HandshakeError> {
        tokio::select! {
            biased;
            readable = timeout_at(self.first_byte, socket.readable()) => match readable {
                Ok(Ok(())) => Ok(()),
                Ok(Err(_)) => Err(HandshakeError::Failed("socket")),
                Err(_) => Err(HandshakeError::Late("no_request")),
            },
            limit = self.slot.closed() => Err(HandshakeError::Limit(limit)),
        }
    }

    /// Run a step of the handshake, subject to the deadline and to eviction. The step's error is a
    /// short name of the cause.
    ///
    /// # Errors
    /// [`HandshakeError`], of every kind.
    pub async fn step<T>(
        &mut self,
        step: impl Future<Output = Result<T, &'static str>>,
    ) -> Result<T, HandshakeError> {
        tokio::select! {
            biased;
            done = timeout_at(self.whole, step) => match done {
                Ok(done) => done.map_err(HandshakeError::Failed),
                Err(_) => Err(HandshakeError::Late("timeout")),
            },
            limit = self.slot.closed() => Err(HandshakeError::Limit(limit)),
        }
    }

    /// Move to the class of connections that have sent a complete hello with a name of this
    /// cluster.
    pub fn mark_hello_received(&mut self) {
        self.slot = self.greeted.admit(self.address);
    }

    /// Close a socket so that the peer gets the alert that was written: a close with unread bytes
    /// would be a reset.
    pub async fn linger(&mut self, socket: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
        tokio::select! {
            _ = timeout(LINGER, drain(socket)) => {}
            _ = self.slot.closed() => {}
        }
    }
}

async fn drain(socket: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> std::io::Result<()> {
    socket.shutdown().await?;
    let mut chunk = [0; 1024];
    let mut remaining = LINGER_BYTES;
    loop {
        match socket.read(&mut chunk).await? {
            0 => return Ok(()),
            bytes => {
                remaining =
                    remaining.checked_sub(bytes).ok_or(std::io::ErrorKind::QuotaExceeded)?;
            }
        }
    }
}
