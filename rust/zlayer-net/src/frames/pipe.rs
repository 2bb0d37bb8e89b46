//! The socket of the HTTP/2 connection that runs inside frames.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::kind::{FrameKind, PART_BYTES};
use super::writer::FrameWriter;

/// Bytes that HTTP/2 may write before they are put into a frame. It exceeds the largest HTTP/2
/// frame.
const WRITTEN_MAX: usize = 2 * PART_BYTES;

/// Both ends of the pipe: HTTP/2 has one clone as its socket, and the owner of the real socket has
/// another.
///
/// It stores no waker. The owner's task polls HTTP/2 itself, after [`Pipe::deliver`] and before
/// [`Pipe::forward`].
#[derive(Debug, Clone, Default)]
pub struct Pipe(Arc<Mutex<Buffers>>);

#[derive(Debug, Default)]
struct Buffers {
    received: VecDeque<u8>,
    written: Vec<u8>,
}

impl Pipe {
    fn buffers(&self) -> MutexGuard<'_, Buffers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Hand the payload of a frame to HTTP/2.
    pub fn deliver(&self, payload: &[u8]) {
        self.buffers().received.extend(payload);
    }

    /// Return the number of delivered bytes that HTTP/2 has not read.
    pub fn unread(&self) -> usize {
        self.buffers().received.len()
    }

    /// Put what HTTP/2 has written into a frame. Wakes the task if HTTP/2 may have more to write.
    pub fn forward(&self, cx: &mut Context<'_>, frames: &mut FrameWriter) {
        let written = std::mem::take(&mut self.buffers().written);
        if !written.is_empty() {
            frames.bytes(FrameKind::Calls, &written);
        }
        if written.len() == WRITTEN_MAX {
            cx.waker().wake_by_ref();
        }
    }
}

impl AsyncRead for Pipe {
    fn poll_read(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let received = &mut self.buffers().received;
        if received.is_empty() {
            return Poll::Pending;
        }
        let (first, _) = received.as_slices();
        let count = first.len().min(buf.remaining());
        buf.put_slice(&first[..count]);
        if count == received.len() {
            *received = VecDeque::new();
        } else {
            received.drain(..count);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = &mut self.buffers().written;
        let capacity = WRITTEN_MAX - written.len();
        if capacity == 0 {
            return Poll::Pending;
        }
        let count = bytes.len().min(capacity);
        written.extend_from_slice(&bytes[..count]);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
