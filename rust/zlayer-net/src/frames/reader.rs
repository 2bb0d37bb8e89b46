//! Splits received bytes into frames.

use tonic::Status;
use zlayer_wire::Message;

use super::kind::{FrameKind, HEADER_BYTES};

/// A received frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Frame<'a> {
    /// What the payload holds.
    pub kind: FrameKind,
    /// The payload, or its announced length if that is above the limit.
    pub(super) payload: Result<&'a [u8], usize>,
}

impl<'a> Frame<'a> {
    /// Return the payload.
    ///
    /// # Errors
    /// `OUT_OF_RANGE` if it is above the limit, as from tonic.
    pub fn bytes(&self) -> Result<&'a [u8], Status> {
        self.payload.map_err(|length| {
            Status::out_of_range(format!("a message of {length} bytes is larger than the limit"))
        })
    }

    /// Decode the payload.
    ///
    /// # Errors
    /// As [`Frame::bytes`], and `INTERNAL` if it is not such a message, as from tonic.
    pub fn message<T: Message + Default>(&self) -> Result<T, Status> {
        T::decode(self.bytes()?).map_err(|error| Status::internal(error.to_string()))
    }
}

/// Buffers received bytes until they form a complete frame. The length in a header allocates no
/// memory in advance.
#[derive(Debug, Default)]
pub struct FrameReader {
    bytes: Vec<u8>,
    /// Start of what is not read yet.
    at: usize,
    /// Bytes that remain to be skipped, of a payload that is too large or of an unknown kind.
    skip: usize,
}

impl FrameReader {
    /// Add received bytes.
    pub fn push(&mut self, bytes: Vec<u8>) {
        if self.at == self.bytes.len() {
            self.bytes = bytes;
            self.at = 0;
        } else {
            self.bytes.drain(..std::mem::take(&mut self.at));
            self.bytes.extend_from_slice(&bytes);
        }
    }

    /// Return the number of bytes that are not read yet.
    pub fn unread_bytes(&self) -> usize {
        self.bytes.len() - self.at
    }

    /// Take the next frame, if it is complete. A frame above `limit` is returned without its
    /// payload as soon as its header has arrived. Frames of unknown kinds are skipped.
    pub fn next(&mut self, limit: usize) -> Option<Frame<'_>> {
        loop {
            let skipped = self.skip.min(self.unread_bytes());
            self.skip -= skipped;
            self.at += skipped;
            let Some([number, length @ ..]) =
                self.bytes[self.at..].first_chunk::<HEADER_BYTES>().copied()
            else {
                break;
            };
            let length = u32::from_be_bytes(length) as usize;
            let start = self.at + HEADER_BYTES;
            match FrameKind::numbered(number) {
                Some(kind) if length <= limit => {
                    if self.bytes.len() - start < length {
                        break;
                    }
                    self.at = start + length;
                    return Some(Frame { kind, payload: Ok(&self.bytes[start..self.at]) });
                }
                kind => {
                    self.at = start;
                    self.skip = length;
                    if let Some(kind) = kind {
                        return Some(Frame { kind, payload: Err(length) });
                    }
                }
            }
        }
        if self.at > 0 {
            self.bytes = self.bytes[std::mem::take(&mut self.at)..].to_vec();
        }
        None
    }

    /// Return the buffer's allocated size in bytes.
    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.bytes.capacity()
    }
}
