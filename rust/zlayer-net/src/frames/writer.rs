//! Buffers outgoing frames until the socket accepts them.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::AsyncWrite;
use zlayer_wire::Message;

use super::kind::{FrameKind, HEADER_BYTES, PART_BYTES};

/// Frames that the socket has not taken yet.
#[derive(Debug, Default)]
pub struct FrameWriter(Vec<u8>);

impl FrameWriter {
    fn header(&mut self, kind: FrameKind, length: usize) {
        self.0.reserve(HEADER_BYTES + length);
        self.0.push(kind as u8);
        self.0.extend_from_slice(&(length as u32).to_be_bytes());
    }

    /// Queue a frame.
    pub fn bytes(&mut self, kind: FrameKind, payload: &[u8]) {
        self.header(kind, payload.len());
        self.0.extend_from_slice(payload);
    }

    /// Queue a frame that begins with a number.
    pub fn numbered(&mut self, kind: FrameKind, number: u32, rest: &[u8]) {
        self.header(kind, size_of_val(&number) + rest.len());
        self.0.extend_from_slice(&number.to_be_bytes());
        self.0.extend_from_slice(rest);
    }

    /// Queue a frame with a message.
    pub fn message(&mut self, kind: FrameKind, message: &impl Message) {
        self.header(kind, message.encoded_len());
        // Encoding into a vector can't fail.
        let _ = message.encode(&mut self.0);
    }

    /// Return the number of queued bytes.
    pub fn queued_bytes(&self) -> usize {
        self.0.len()
    }

    /// Whether more assignments and calls may be queued. They are held back so that no heartbeat
    /// waits behind many of them.
    pub fn accepts_bulk(&self) -> bool {
        self.0.len() < PART_BYTES
    }

    /// Return the queued bytes.
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }

    /// Write all frames. Wakes the task if that lets held-back frames be queued.
    pub fn poll_flush(
        &mut self,
        cx: &mut Context<'_>,
        socket: &mut (impl AsyncWrite + Unpin),
    ) -> Poll<io::Result<()>> {
        while !self.0.is_empty() {
            let held_back = !self.accepts_bulk();
            match ready!(Pin::new(&mut *socket).poll_write(cx, &self.0))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written if written == self.0.len() => self.0 = Vec::new(),
                written => drop(self.0.drain(..written)),
            }
            if held_back && self.accepts_bulk() {
                cx.waker().wake_by_ref();
            }
        }
        Pin::new(socket).poll_flush(cx)
    }
}
