//! Counts the bytes that a connection's peer sends against its budget, below TLS.
//!
//! It also covers HTTP/2 frames that have no limit of their own, such as PING and SETTINGS.

use std::io::{self, ErrorKind, IoSlice};
use std::os::fd::{AsFd, AsRawFd};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use zlayer_core::liveness::ConnectionEnd;
use zlayer_net::clock::Clock;

use super::byte_budget::ByteBudget;
use super::tcp_handle::TcpHandle;

/// The state that a connection's socket shares with the tasks that serve the connection.
#[derive(Debug, Default)]
pub struct SocketState {
    clock: Clock,
    /// The limit on the bytes that the peer may send.
    pub budget: ByteBudget,
    /// The socket itself.
    pub(crate) tcp: TcpHandle,
    /// Number of the [`ConnectionEnd`] that ended the socket; 0 while it is open.
    end: AtomicU32,
}

impl SocketState {
    /// Return how long the answer to a call has to wait because the peer sends too fast.
    pub fn call_delay(&self) -> Duration {
        self.budget.delay(self.clock.now())
    }

    /// Record how the socket ended. Only the first call has an effect.
    pub fn record_end(&self, end: ConnectionEnd) {
        let _ = self.end.compare_exchange(0, end.number(), Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Record an I/O error as the socket's end, and return the error.
    fn record_error(&self, error: io::Error) -> io::Error {
        self.record_end(match error.kind() {
            ErrorKind::TimedOut => ConnectionEnd::TimedOut,
            ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable | ErrorKind::NetworkDown => {
                ConnectionEnd::Unreachable
            }
            _ => ConnectionEnd::Reset,
        });
        error
    }

    /// How the socket ended, if it has.
    pub fn end(&self) -> Option<ConnectionEnd> {
        Some(ConnectionEnd::numbered(self.end.load(Ordering::Relaxed)))
            .filter(|end| *end != ConnectionEnd::Unknown)
    }
}

/// A stream whose reads fail once the peer has sent more than its budget.
#[derive(Debug)]
pub struct Metered<T> {
    inner: T,
    state: Arc<SocketState>,
}

impl<T> Metered<T> {
    /// Limit the reads of `inner`; a rate of 0 sets no limit.
    pub fn new(inner: T, clock: Clock, bytes_per_second: u32) -> Self {
        let budget = ByteBudget::new(bytes_per_second);
        let end = AtomicU32::new(0);
        let tcp = TcpHandle::default();
        Self { inner, state: Arc::new(SocketState { clock, budget, tcp, end }) }
    }

    /// Give the tasks that serve the connection access to the socket, until it is dropped.
    #[must_use]
    pub fn attached(self) -> Self
    where
        T: AsRawFd,
    {
        self.state.tcp.attach(Some(self.inner.as_raw_fd()));
        self
    }

    /// The state that is shared with the tasks that serve the connection.
    pub fn state(&self) -> Arc<SocketState> {
        Arc::clone(&self.state)
    }

    fn spend(&self, bytes: usize) -> io::Result<()> {
        self.state.budget.spend(bytes, self.state.clock.now()).map_err(|limit| {
            self.state.record_end(limit);
            io::Error::new(ErrorKind::QuotaExceeded, limit.to_string())
        })
    }
}

impl Metered<TcpStream> {
    /// Have the current runtime report the readiness of an attached socket, instead of the runtime
    /// that accepted it.
    ///
    /// # Errors
    /// The operating system's error.
    pub fn move_to_this_runtime(&mut self) -> io::Result<()> {
        let moved = TcpStream::from_std(self.inner.as_fd().try_clone_to_owned()?.into())?;
        self.state.tcp.attach(Some(moved.as_raw_fd()));
        self.inner = moved;
        Ok(())
    }
}

impl<T> Drop for Metered<T> {
    fn drop(&mut self) {
        self.state.tcp.attach(None);
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Metered<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.inner).poll_read(cx, buf))
            .map_err(|error| self.state.record_error(error))?;
        let bytes = buf.filled().len() - before;
        if bytes == 0 {
            self.state.record_end(ConnectionEnd::Closed);
        }
        Poll::Ready(self.spend(bytes))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Metered<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.inner).poll_write(cx, buf);
        written.map_err(|error| self.state.record_error(error))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
