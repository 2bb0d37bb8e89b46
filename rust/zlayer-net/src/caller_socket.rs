//! A socket for which the calling thread waits itself, if it may, and otherwise the runtime.
//!
//! A blocking caller polls its own call under a [`WaitInCaller`]. A prompt response then wakes no
//! other thread. A late one leaves the future pending, so that a runtime can finish it. Outside a
//! runtime, it is an error.

use std::cell::Cell;
use std::io;
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::SendFlags;
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::Handle;

thread_local! {
    /// Until when this thread may wait for a socket.
    static WAIT_UNTIL: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// While this exists, polling a [`CallerSocket`] in this thread waits until the socket is ready.
/// The permission ends early at its time limit, and when a signal arrives.
#[must_use]
pub struct WaitInCaller(());

impl WaitInCaller {
    /// Let this thread wait for at most `limit` in all.
    pub fn allow(limit: Duration) -> Self {
        WAIT_UNTIL.set(Some(Instant::now() + limit));
        Self(())
    }

    /// Whether this thread may wait.
    pub fn is_allowed() -> bool {
        WAIT_UNTIL.get().is_some()
    }
}

impl Drop for WaitInCaller {
    fn drop(&mut self) {
        WAIT_UNTIL.set(None);
    }
}

/// A stream socket that is registered with a runtime only while a task waits for it. Otherwise
/// each response would wake the runtime's thread too.
pub struct CallerSocket {
    socket: Arc<OwnedFd>,
    registration: Option<AsyncFd<Arc<OwnedFd>>>,
}

/// Whether a socket has neither data nor an end to read. Never waits.
pub fn is_quiet(socket: &OwnedFd) -> bool {
    poll(&mut [PollFd::new(socket, PollFlags::IN)], Some(&Timespec::default())) == Ok(0)
}

#[allow(unsafe_code, reason = "tokio has no safe way to watch a shared descriptor")]
fn register(socket: &Arc<OwnedFd>) -> io::Result<AsyncFd<Arc<OwnedFd>>> {
    Handle::try_current().map_err(|_| io::ErrorKind::TimedOut)?;
    // SAFETY: the registration owns a reference to the descriptor, which keeps it open and unchanged.
    Ok(unsafe { AsyncFd::register(Arc::clone(socket)) }?)
}

impl CallerSocket {
    /// Wrap a connected socket, which must be non-blocking.
    pub fn new(socket: Arc<OwnedFd>) -> Self {
        Self { socket, registration: None }
    }

    /// Wait until the socket is probably readable or writable, as `event` says.
    fn poll_ready(&mut self, cx: &mut Context<'_>, event: PollFlags) -> Poll<io::Result<()>> {
        if let Some(until) = WAIT_UNTIL.get() {
            let left = until.saturating_duration_since(Instant::now());
            let left = Timespec::try_from(left).unwrap_or_default();
            if poll(&mut [PollFd::new(&self.socket, event)], Some(&left)) == Ok(1) {
                return Poll::Ready(Ok(()));
            }
            WAIT_UNTIL.set(None);
        }
        let registration = match &self.registration {
            Some(registration) => registration,
            None => self.registration.insert(register(&self.socket)?),
        };
        if event == PollFlags::IN {
            drop(ready!(registration.poll_read_ready(cx))?);
        } else {
            drop(ready!(registration.poll_write_ready(cx))?);
        }
        self.registration = None;
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for CallerSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            // Wait first: the response to a request that was just sent has rarely arrived.
            ready!(self.poll_ready(cx, PollFlags::IN))?;
            match rustix::io::read(&self.socket, buf.initialize_unfilled()) {
                Err(Errno::AGAIN) => {}
                read => {
                    buf.advance(read?);
                    return Poll::Ready(Ok(()));
                }
            }
        }
    }
}

impl AsyncWrite for CallerSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        loop {
            match rustix::net::send(&self.socket, bytes, SendFlags::NOSIGNAL) {
                Err(Errno::AGAIN) => ready!(self.poll_ready(cx, PollFlags::OUT))?,
                sent => {
                    self.registration = None;
                    return Poll::Ready(Ok(sent?));
                }
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use std::io::Write;
    use std::os::unix::net::UnixStream;
    use std::pin::pin;

    use futures_util::FutureExt;
    use tokio::io::AsyncReadExt;

    use super::*;

    fn pair() -> (Arc<OwnedFd>, UnixStream) {
        let (socket, peer) = UnixStream::pair().unwrap();
        socket.set_nonblocking(true).unwrap();
        (Arc::new(socket.into()), peer)
    }

    #[test]
    fn a_thread_that_may_wait_needs_no_runtime() {
        let (socket, mut peer) = pair();
        let sending = std::thread::spawn(move || peer.write_all(&[7]));
        let _waiting = WaitInCaller::allow(Duration::from_secs(60));
        assert_eq!(CallerSocket::new(socket).read_u8().now_or_never().unwrap().unwrap(), 7);
        sending.join().unwrap().unwrap();
    }

    #[test]
    fn a_read_that_outlasts_the_limit_fails_without_a_runtime() {
        let (socket, _peer) = pair();
        let _waiting = WaitInCaller::allow(Duration::from_millis(1));
        let read = CallerSocket::new(socket).read_u8().now_or_never().unwrap();
        assert_eq!(read.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn the_runtime_finishes_a_read_that_outlasts_the_limit() {
        let (socket, mut peer) = pair();
        let mut socket = CallerSocket::new(socket);
        let mut reading = pin!(socket.read_u8());
        let _waiting = WaitInCaller::allow(Duration::from_millis(1));
        assert!((&mut reading).now_or_never().is_none());
        assert!(!WaitInCaller::is_allowed());
        peer.write_all(&[7]).unwrap();
        assert_eq!(reading.await.unwrap(), 7);
    }

    #[test]
    fn a_socket_whose_peer_has_closed_is_not_quiet() {
        let (socket, peer) = pair();
        assert!(is_quiet(&socket));
        drop(peer);
        assert!(!is_quiet(&socket));
    }
}
