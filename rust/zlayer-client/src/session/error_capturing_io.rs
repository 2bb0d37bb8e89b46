//! A TLS socket that keeps its first error.
//!
//! The layers above turn an I/O error into "broken pipe" or drop it, though it is the operator's
//! only clue. With TLS 1.3 a client's handshake also ends before the server has checked its
//! certificate. A server that refuses the certificate sends an alert and closes; the client's next
//! write fails while the alert is still waiting to be read.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use zlayer_net::inherited::ForkEntry;

use super::failure::describe;

/// The first error of a socket, in plain words. An end of file is no error.
#[derive(Debug, Clone, Default)]
pub(crate) struct CapturedError(Arc<Mutex<Option<String>>>);

impl CapturedError {
    /// Return the error, if there was one.
    pub(crate) fn get(&self) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn record(&self, error: &io::Error) {
        let mut first = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        first.get_or_insert_with(|| match error.kind() {
            io::ErrorKind::UnexpectedEof
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::BrokenPipe => "the server closed the connection".into(),
            _ => describe(error),
        });
    }
}

/// A socket that records its first error in a [`CapturedError`].
pub(crate) struct ErrorCapturingIo<S> {
    /// Dropped before the socket is.
    _fork_entry: ForkEntry,
    socket: S,
    error: CapturedError,
    /// The error of a failed write, held back until the server's earlier data has been read.
    failed_write: Option<io::Error>,
}

impl<S: AsyncRead + Unpin> ErrorCapturingIo<S> {
    pub(crate) fn new(socket: S, fork_entry: ForkEntry, error: CapturedError) -> Self {
        Self { _fork_entry: fork_entry, socket, error, failed_write: None }
    }

    fn capture<T>(&mut self, polled: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if let Poll::Ready(Err(error)) = &polled {
            self.error.record(error);
        }
        polled
    }

    /// Delay a write error until the server's earlier data has been read. An unwritable socket was
    /// reset or has timed out, so reading reaches its end now or soon.
    fn capture_write<T>(
        &mut self,
        cx: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if self.failed_write.is_none() {
            match write(Pin::new(&mut self.socket), cx) {
                Poll::Ready(Err(error)) => self.failed_write = Some(error),
                other => return other,
            }
        }
        let mut scratch = [0_u8; 256];
        loop {
            let mut buf = ReadBuf::new(&mut scratch);
            match ready!(Pin::new(&mut self.socket).poll_read(cx, &mut buf)) {
                // Data before the error does not matter any more.
                Ok(()) if !buf.filled().is_empty() => {}
                Ok(()) => break,
                Err(error) => {
                    self.error.record(&error);
                    break;
                }
            }
        }
        let error = self.failed_write.take().unwrap_or_else(|| io::ErrorKind::BrokenPipe.into());
        self.capture(Poll::Ready(Err(error)))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ErrorCapturingIo<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.socket).poll_read(cx, buf);
        self.capture(polled)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for ErrorCapturingIo<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.capture_write(cx, |socket, cx| socket.poll_write(cx, buf))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.capture_write(cx, |socket, cx| socket.poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.capture_write(cx, AsyncWrite::poll_flush)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A socket whose writes fail, with something left to read.
    struct Broken(Vec<io::Result<Vec<u8>>>);

    impl AsyncRead for Broken {
        fn poll_read(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            buf: &mut ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            match self.0.pop() {
                None => Poll::Pending,
                Some(next) => Poll::Ready(next.map(|data| buf.put_slice(&data))),
            }
        }
    }

    impl AsyncWrite for Broken {
        fn poll_write(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
            _: &[u8],
        ) -> Poll<io::Result<usize>> {
            Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    /// Return the error that a failed write captures while the reads in `waiting` are pending, in
    /// reverse order; `None` while the write is held back.
    fn captured_after(waiting: Vec<io::Result<Vec<u8>>>) -> Option<String> {
        let captured = CapturedError::default();
        // No descriptor, so nothing is registered.
        let fork_entry = ForkEntry::new(-1);
        let mut socket = ErrorCapturingIo::new(Broken(waiting), fork_entry, captured.clone());
        let cx = &mut Context::from_waker(std::task::Waker::noop());
        match Pin::new(&mut socket).poll_write(cx, b"x") {
            Poll::Ready(Err(error)) => assert_eq!(error.kind(), io::ErrorKind::BrokenPipe),
            Poll::Ready(Ok(_)) => panic!("a broken pipe was written to"),
            Poll::Pending => assert_eq!(captured.get(), None),
        }
        captured.get()
    }

    #[test]
    fn an_alert_that_waits_to_be_read_replaces_the_broken_pipe() {
        let alert = || Err(io::Error::new(io::ErrorKind::InvalidData, "the alert"));
        assert_eq!(captured_after(vec![alert()]).as_deref(), Some("the alert"));
        assert_eq!(captured_after(vec![alert(), Ok(vec![1, 2])]).as_deref(), Some("the alert"));
        let closed = Some("the server closed the connection");
        assert_eq!(captured_after(vec![Ok(Vec::new())]).as_deref(), closed);
        assert_eq!(
            captured_after(vec![Err(io::ErrorKind::ConnectionReset.into())]).as_deref(),
            closed
        );
        assert_eq!(captured_after(vec![]), None, "nothing has arrived yet");
    }

    #[test]
    fn the_first_error_is_kept() {
        let captured = CapturedError::default();
        assert_eq!(captured.get(), None);
        captured.record(&io::Error::other("first"));
        captured.record(&io::Error::other("second"));
        assert_eq!(captured.get().as_deref(), Some("first"));
    }
}
