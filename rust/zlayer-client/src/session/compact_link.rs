//! The session, the watch and the calls of a link over the compact transport.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tonic::{Code, Status};
use zlayer_net::frames::{CREDIT_BYTES, Frame, FrameKind, FrameReader, FrameWriter, decode_status};
use zlayer_net::inherited::ForkEntry;
use zlayer_wire::Message;
use zlayer_wire::v1::{ReportStatusRequest, WatchAssignmentsRequest, WatchAssignmentsResponse};

use super::error_capturing_io::{CapturedError, ErrorCapturingIo};
use super::failure::Failure;
use super::framed_calls::FramedCalls;
use super::h2_client::H2Client;
use super::h2_connection::CLOSE_TIMEOUT;
use super::link_event::{LinkEvent, MESSAGE_BYTES_MAX};

/// Bytes that are read from TLS at once.
const CHUNK_BYTES: usize = 8 * 1024;

/// The worker's end of the compact transport.
pub(super) struct CompactLink<S = TlsStream<TcpStream>> {
    socket: ErrorCapturingIo<S>,
    socket_error: CapturedError,
    incoming: FrameReader,
    outgoing: FrameWriter,
    watch: WatchReader,
    calls: FramedCalls,
    /// Why the connection ended; reported after the frames that arrived earlier.
    ended: Option<Failure>,
}

/// Reassembles the responses of the newest watch.
#[derive(Default)]
struct WatchReader {
    /// Number of requested watches that the server has not started yet. While there are any, frames
    /// belong to an earlier watch.
    awaited: u32,
    /// The pieces of a response so far.
    parts: Vec<u8>,
    /// Bytes that were read since the last credit.
    uncredited: usize,
}

impl WatchReader {
    /// Add a part of a response; return the response after its last part.
    fn take(
        &mut self,
        frame: &Frame<'_>,
        out: &mut FrameWriter,
    ) -> Result<Option<WatchAssignmentsResponse>, Status> {
        let part = frame.bytes()?;
        self.uncredited += part.len();
        while self.uncredited >= CREDIT_BYTES {
            self.uncredited -= CREDIT_BYTES;
            out.bytes(FrameKind::Credit, &[]);
        }
        if self.awaited > 0 {
            return Ok(None);
        }
        if self.parts.len() + part.len() > MESSAGE_BYTES_MAX {
            return Err(Status::out_of_range("the assignments are larger than the limit"));
        }
        self.parts.extend_from_slice(part);
        if frame.kind == FrameKind::AssignmentsPart {
            return Ok(None);
        }
        let response = WatchAssignmentsResponse::decode(&std::mem::take(&mut self.parts)[..]);
        response.map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}

/// Read the failure out of a frame that ends a stream.
fn end_of_stream(frame: &Frame<'_>) -> Result<Failure, Status> {
    let status = decode_status(frame.bytes()?);
    Ok(match status.code() {
        Code::Ok => Failure::lost("the server ended the stream"),
        _ => Failure::from_status(&status),
    })
}

impl<S: AsyncRead + AsyncWrite + AsRawFd + Unpin> CompactLink<S> {
    /// Start on a socket whose handshake has chosen this transport. Also returns the client for
    /// calls on it.
    pub(super) fn start(socket: S) -> (H2Client, Self) {
        let socket_error = CapturedError::default();
        let fork_entry = ForkEntry::new(socket.as_raw_fd());
        let (caller, calls) = FramedCalls::new();
        let link = Self {
            socket: ErrorCapturingIo::new(socket, fork_entry, socket_error.clone()),
            socket_error,
            incoming: FrameReader::default(),
            outgoing: FrameWriter::default(),
            watch: WatchReader::default(),
            calls,
            ended: None,
        };
        (H2Client::framed(caller), link)
    }

    /// Queue a report for the next poll.
    pub(super) fn send(&mut self, report: &ReportStatusRequest) {
        self.outgoing.message(FrameKind::Report, report);
    }

    /// Open the watch; one that is open is replaced.
    pub(super) fn watch(&mut self, request: WatchAssignmentsRequest) {
        self.watch.awaited += 1;
        self.watch.parts = Vec::new();
        self.outgoing.message(FrameKind::Watch, &request);
    }

    /// Poll for the next event.
    pub(super) fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<LinkEvent> {
        loop {
            match self.next_event() {
                Ok(Some(event)) => return Poll::Ready(event),
                Ok(None) => {}
                Err(status) => {
                    self.incoming = FrameReader::default();
                    let reason = format!("the server's answer can't be read: {}", status.message());
                    self.ended = Some(Failure::lost(reason));
                }
            }
            if let Some(failure) = &self.ended {
                return Poll::Ready(LinkEvent::Ended(failure.clone()));
            }
            self.calls.poll(cx, &mut self.outgoing);
            self.ended = ready!(self.poll_socket(cx)).err().map(|_| self.lost());
        }
    }

    /// Drive a connection without a session, until it ends or nobody can call on it any more.
    pub(super) fn poll_calls(&mut self, cx: &mut Context<'_>) -> Poll<Failure> {
        match self.poll_event(cx) {
            Poll::Ready(LinkEvent::Ended(failure)) => {
                // The end is the server's last frame, and not a broken connection.
                if self.ended.is_none() {
                    self.calls.refuse_open();
                }
                Poll::Ready(failure)
            }
            Poll::Pending if !self.calls.is_abandoned() => Poll::Pending,
            _ => Poll::Ready(Failure::lost("the connection is of no more use")),
        }
    }

    fn lost(&self) -> Failure {
        let reason = self.socket_error.get();
        Failure::lost(reason.unwrap_or_else(|| "the server closed the connection".into()))
    }

    /// Write what is queued, and read once.
    fn poll_socket(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Poll::Ready(written) = self.outgoing.poll_flush(cx, &mut self.socket) {
            written?;
        }
        let mut chunk = [MaybeUninit::uninit(); CHUNK_BYTES];
        let mut chunk = ReadBuf::uninit(&mut chunk);
        ready!(Pin::new(&mut self.socket).poll_read(cx, &mut chunk))?;
        if chunk.filled().is_empty() {
            return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
        }
        self.incoming.push(chunk.filled().to_vec());
        Poll::Ready(Ok(()))
    }

    /// Read received frames until one is an event.
    fn next_event(&mut self) -> Result<Option<LinkEvent>, Status> {
        while let Some(frame) = self.incoming.next(MESSAGE_BYTES_MAX) {
            match frame.kind {
                FrameKind::Ack => return Ok(Some(LinkEvent::Ack(frame.message()?))),
                FrameKind::SessionEnd => return Ok(Some(LinkEvent::Ended(end_of_stream(&frame)?))),
                FrameKind::Watch => self.watch.awaited = self.watch.awaited.saturating_sub(1),
                FrameKind::AssignmentsPart | FrameKind::Assignments => {
                    if let Some(response) = self.watch.take(&frame, &mut self.outgoing)? {
                        return Ok(Some(LinkEvent::Assignments(response)));
                    }
                }
                FrameKind::WatchEnd if self.watch.awaited > 0 => {}
                FrameKind::WatchEnd => {
                    return Ok(Some(LinkEvent::WatchEnded(end_of_stream(&frame)?)));
                }
                FrameKind::RequestCredit
                | FrameKind::Response
                | FrameKind::ResponseEnd
                | FrameKind::CallLimit
                | FrameKind::WatchLimit => self.calls.receive(&frame)?,
                FrameKind::RequestPart
                | FrameKind::Request
                | FrameKind::ResponseCredit
                | FrameKind::Cancel
                | FrameKind::Direct
                | FrameKind::Report
                | FrameKind::Credit => {
                    return Err(Status::internal("the server sent a frame that it may not send"));
                }
            }
        }
        Ok(None)
    }

    /// Give unfinished calls a moment, and close the connection.
    pub(super) async fn close(mut self: Box<Self>) {
        let closing = async {
            poll_fn(|cx| {
                while self.ended.is_none() && self.poll_event(cx).is_ready() {}
                let waits = self.ended.is_none() && self.calls.has_calls();
                if waits { Poll::Pending } else { Poll::Ready(()) }
            })
            .await;
            self.socket.shutdown().await
        };
        drop(tokio::time::timeout(CLOSE_TIMEOUT, closing).await);
    }
}
