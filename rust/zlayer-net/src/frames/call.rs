//! The payloads of a call's frames. Each payload starts with the call's number.

use http::{HeaderMap, HeaderName, HeaderValue};
use tonic::Status;

use super::reader::Frame;

/// The trailers of a call that has succeeded.
pub const OK_TRAILERS: &[u8] = b"grpc-status:0\n";

impl<'a> Frame<'a> {
    /// Return the number that the payload begins with, and the rest.
    ///
    /// # Errors
    /// The payload is too short or too large.
    pub fn numbered(&self) -> Result<(u32, &'a [u8]), Status> {
        let split = self.bytes()?.split_first_chunk();
        let (number, rest) = split.ok_or_else(|| Status::internal("a frame lacks its number"))?;
        Ok((u32::from_be_bytes(*number), rest))
    }
}

/// Return gRPC's trailers as lines of `name:value`.
pub fn encode_trailers(trailers: &HeaderMap) -> Vec<u8> {
    let mut lines = Vec::with_capacity(16);
    for (name, value) in trailers {
        for part in [name.as_ref(), b":".as_slice(), value.as_bytes(), b"\n"] {
            lines.extend_from_slice(part);
        }
    }
    lines
}

/// Read trailers out of any payload.
pub fn decode_trailers(lines: &[u8]) -> HeaderMap {
    const TRAILERS_MAX: usize = 64;
    let read = |line: &[u8]| {
        let mut parts = line.splitn(2, |byte| *byte == b':');
        let name = HeaderName::from_bytes(parts.next()?).ok()?;
        Some((name, HeaderValue::from_bytes(parts.next()?).ok()?))
    };
    lines.split(|byte| *byte == b'\n').filter_map(read).take(TRAILERS_MAX).collect()
}
