//! A direct connection: an extra socket to the server, which carries one call of one blocking
//! caller at a time. The caller writes and reads it in its own thread.

use std::future::poll_fn;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use bytes::Bytes;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncWrite};
use zlayer_net::caller_socket::is_quiet;
use zlayer_net::frames::{
    CREDIT_BYTES, Frame, FrameKind, FrameReader, FrameWriter, OK_TRAILERS, PART_BYTES,
};
use zlayer_net::inherited::ForkEntry;

use super::framed_calls::{Received, append};
use super::link_event::MESSAGE_BYTES_MAX;

/// The number of every call. A call has ended on the server before its caller can make the next.
const CALL_NUMBER: u32 = 0;

/// A `CallerSocket`, with or without TLS. It is read through its buffer: a plain read of TLS goes on
/// until the socket has nothing more, and the caller would wait for that.
pub(super) trait Stream: AsyncBufRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncBufRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Why a call has no response. The connection is of no more use.
pub(super) enum Broken {
    /// The request was not sent whole, or the server has said that it did not execute it.
    Unexecuted,
    /// The request may have been executed.
    Lost,
}

/// The caller's end of a direct connection.
pub(super) struct DirectConnection {
    /// Dropped before the socket is.
    _fork_entry: ForkEntry,
    socket: Arc<OwnedFd>,
    stream: Box<dyn Stream>,
    incoming: FrameReader,
    /// Bytes of the response that were read since the last credit.
    uncredited: usize,
}

impl DirectConnection {
    /// Use a stream that reads and writes `socket`, and whose handshake has ended.
    pub(super) fn new(
        fork_entry: ForkEntry,
        socket: Arc<OwnedFd>,
        stream: Box<dyn Stream>,
    ) -> Self {
        Self {
            _fork_entry: fork_entry,
            socket,
            stream,
            incoming: FrameReader::default(),
            uncredited: 0,
        }
    }

    /// Whether the server has not closed this idle connection. No task watches it, and a write that
    /// is sent to a closed connection would have an unknown outcome.
    pub(super) fn is_open(&self) -> bool {
        is_quiet(&self.socket)
    }

    /// Send a request. The response to the previous one must have ended.
    pub(super) async fn send(&mut self, request: &[u8]) -> Result<(), Broken> {
        let mut frames = FrameWriter::default();
        let mut parts = request.chunks(PART_BYTES).peekable();
        while let Some(part) = parts.next() {
            let is_last = parts.peek().is_none();
            let kind = if is_last { FrameKind::Request } else { FrameKind::RequestPart };
            frames.numbered(kind, CALL_NUMBER, part);
        }
        self.uncredited = 0;
        self.write(frames).await.map_err(|_| Broken::Unexecuted)
    }

    /// Wait for the next part of the response, or for its end.
    pub(super) async fn receive(&mut self) -> Result<Received, Broken> {
        let payload = |frame: Frame<'_>| {
            frame.numbered().map(|(_, rest)| Bytes::copy_from_slice(rest)).map_err(|_| Broken::Lost)
        };
        loop {
            while let Some(frame) = self.incoming.next(MESSAGE_BYTES_MAX) {
                match frame.kind {
                    FrameKind::Response => {
                        let part = payload(frame)?;
                        self.uncredited += part.len();
                        return Ok(Received::Part(part));
                    }
                    FrameKind::ResponseEnd => return payload(frame).map(Received::End),
                    FrameKind::SessionEnd => return Err(Broken::Unexecuted),
                    // Limits and credits, which one call at a time does not need.
                    _ => {}
                }
            }
            while self.uncredited >= CREDIT_BYTES {
                self.uncredited -= CREDIT_BYTES;
                let mut credit = FrameWriter::default();
                credit.numbered(FrameKind::ResponseCredit, CALL_NUMBER, &[]);
                // A server that has closed may have sent the whole response first.
                drop(self.write(credit).await);
            }
            let bytes = match self.stream.fill_buf().await {
                Ok([]) | Err(_) => return Err(Broken::Lost),
                Ok(bytes) => bytes.to_vec(),
            };
            self.stream.consume(bytes.len());
            self.incoming.push(bytes);
        }
    }

    /// Make a whole call. Returns the response's body, or `None` if the server has refused the call.
    pub(super) async fn call(&mut self, request: &[u8]) -> Result<Option<Bytes>, Broken> {
        self.send(request).await?;
        let mut body = Bytes::new();
        loop {
            match self.receive().await? {
                Received::Part(part) => append(&mut body, part),
                Received::End(trailers) => return Ok((trailers == OK_TRAILERS).then_some(body)),
            }
        }
    }

    async fn write(&mut self, mut frames: FrameWriter) -> io::Result<()> {
        poll_fn(|cx| frames.poll_flush(cx, &mut self.stream)).await
    }
}
