//! A socket that lets HTTP/2 send a request's headers and its body in one write.
//!
//! hyper queues a body only when its stream is open, and h2 opens the stream just before it writes
//! the headers. Each call would take two TLS records and two packets, and wake the server twice.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Offset of the type in the head of an HTTP/2 frame (RFC 9113, section 4.1).
const TYPE_AT: usize = 3;

/// Type of a HEADERS frame.
const HEADERS: u8 = 1;

/// A client's socket that defers a write of headers until its task's next poll. It uses no timer
/// and buffers nothing.
pub struct WholeRequests<S> {
    socket: S,
    /// The current write has already been deferred once.
    has_yielded: bool,
}

impl<S: AsyncWrite + Unpin> WholeRequests<S> {
    /// Wrap a socket.
    pub fn new(socket: S) -> Self {
        Self { socket, has_yielded: false }
    }

    /// Perform a write that begins with `first`. A write that begins inside a frame may be mistaken
    /// for headers, which only costs a poll.
    fn write(
        &mut self,
        cx: &mut Context<'_>,
        first: &[u8],
        write: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if !self.has_yielded && first.get(TYPE_AT) == Some(&HEADERS) {
            self.has_yielded = true;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let written = ready!(write(Pin::new(&mut self.socket), cx));
        self.has_yielded = false;
        Poll::Ready(written)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WholeRequests<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WholeRequests<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.write(cx, bytes, |socket, cx| socket.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let first = parts.first().map_or(&[][..], |part| &part[..]);
        self.write(cx, first, |socket, cx| socket.poll_write_vectored(cx, parts))
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
