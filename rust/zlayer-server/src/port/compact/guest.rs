//! The compact transport on a guest's Unix socket: calls only, without TLS.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::UnixStream;
use tokio_util::sync::CancellationToken;
use zlayer_net::frames::{FrameKind, FrameReader, FrameWriter, PART_BYTES, encode_status};
use zlayer_net::refusal::SessionRefusal;
use zlayer_requests::options::ServerLimits;

use super::framed_calls::FramedCalls;
use crate::port::connection_service::ConnectionService;

/// Queued bytes of responses at which reading stops. Only a guest that does not read reaches it.
const BACKLOG_BYTES: usize = 128 * 1024;

/// Maximum rounds in one poll before the task yields.
const ROUNDS_MAX: usize = 16;

/// Why a [`GuestConnection`] serves its socket no longer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Served {
    /// The guest was dismissed.
    Ended,
    /// The guest asks for a direct connection, and waits for another greeting.
    WantsDirect,
}

/// The server's end of a guest's connection.
pub(crate) struct GuestConnection<'a> {
    socket: &'a mut UnixStream,
    service: ConnectionService,
    limits: &'a ServerLimits,
    incoming: FrameReader,
    outgoing: FrameWriter,
    calls: FramedCalls,
    /// Whether the last frame is queued, which says that no unanswered call was executed.
    has_ended: bool,
}

impl<'a> GuestConnection<'a> {
    pub(crate) fn new(
        socket: &'a mut UnixStream,
        service: ConnectionService,
        limits: &'a ServerLimits,
    ) -> Self {
        let (incoming, outgoing, calls) = Default::default();
        Self { socket, service, limits, incoming, outgoing, calls, has_ended: false }
    }

    /// Answer calls until the guest closes the connection, or until `dismissed` is cancelled and
    /// the calls in flight are answered.
    ///
    /// # Errors
    /// The connection has broken, or the guest has broken the protocol.
    pub(crate) async fn serve(mut self, dismissed: &CancellationToken) -> io::Result<Served> {
        let connection = Arc::clone(&self.service.caller.connection);
        let waker = Waker::from(Arc::clone(&connection));
        let mut dismissal = pin!(dismissed.cancelled());
        let result = poll_fn(|task| {
            connection.inner_waker.begin(task.waker());
            let cx = &mut Context::from_waker(&waker);
            for _ in 0..ROUNDS_MAX {
                if connection.ending().is_none() && dismissal.as_mut().poll(cx).is_ready() {
                    connection.end(SessionRefusal::Stopping);
                    self.calls.poll_all_watches_next();
                }
                if let Poll::Ready(result) = self.round(cx) {
                    return Poll::Ready(result);
                }
                if connection.inner_waker.try_sleep() {
                    return Poll::Pending;
                }
            }
            task.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
        connection.inner_waker.release();
        result
    }

    /// Read, poll the calls and write, once. Ready when the connection has ended.
    fn round(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Served>> {
        if !self.has_ended {
            if self.outgoing.queued_bytes() < BACKLOG_BYTES
                && let Poll::Ready(served) = self.poll_read(cx)?
            {
                if let Some(served) = served {
                    return Poll::Ready(Ok(served));
                }
                // Only a read that finds nothing asks the socket for a wake-up.
                cx.waker().wake_by_ref();
            }
            let accepts_bulk = self.outgoing.accepts_bulk();
            self.calls.poll(cx, &mut self.outgoing, accepts_bulk);
            if let Some(refusal) = self.service.caller.connection.ending()
                && !self.calls.has_unanswered()
            {
                self.outgoing.bytes(FrameKind::SessionEnd, &encode_status(&refusal.status()));
                self.has_ended = true;
            }
        }
        ready!(self.outgoing.poll_flush(cx, &mut *self.socket))?;
        if self.has_ended { Poll::Ready(Ok(Served::Ended)) } else { Poll::Pending }
    }

    /// Read from the socket once, and hand each complete frame to the calls.
    #[expect(clippy::large_stack_arrays, reason = "it is uninitialised, and saves an allocation")]
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<Served>>> {
        let mut chunk = [MaybeUninit::uninit(); 2 * PART_BYTES];
        let mut chunk = ReadBuf::uninit(&mut chunk);
        ready!(Pin::new(&mut *self.socket).poll_read(cx, &mut chunk))?;
        if chunk.filled().is_empty() {
            return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
        }
        self.incoming.push(chunk.filled().to_vec());
        while let Some(frame) = self.incoming.next(self.limits.message_bytes_max) {
            if frame.kind == FrameKind::Direct {
                return Poll::Ready(Ok(Some(Served::WantsDirect)));
            }
            let is_of_call = matches!(
                frame.kind,
                FrameKind::RequestPart
                    | FrameKind::Request
                    | FrameKind::ResponseCredit
                    | FrameKind::Cancel
            );
            if !is_of_call {
                return Poll::Ready(Err(io::Error::other("a guest may only make calls")));
            }
            self.calls.receive(&frame, &self.service, self.limits, &mut self.outgoing)?;
        }
        Poll::Ready(Ok(None))
    }
}
