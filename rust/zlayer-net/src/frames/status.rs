//! A gRPC status as the payload of a frame: its code, the name of its reason, a zero byte, and its
//! text.

use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use crate::refusal;

/// Return the payload for a status.
pub fn encode_status(status: &Status) -> Vec<u8> {
    let reason = status.metadata().get(refusal::KEY).map_or(&b""[..], MetadataValue::as_bytes);
    [&[status.code() as u8], reason, &[0], status.message().as_bytes()].concat()
}

/// Read a status out of any payload. A reason that this release does not know is kept, as in gRPC's
/// trailers.
pub fn decode_status(payload: &[u8]) -> Status {
    let Some((code, rest)) = payload.split_first() else { return Status::unknown("") };
    let mut parts = rest.splitn(2, |byte| *byte == 0);
    let reason = parts.next().unwrap_or_default();
    let text = parts.next().unwrap_or_default();
    let mut status = Status::new(Code::from(i32::from(*code)), String::from_utf8_lossy(text));
    if let Some(reason) = MetadataValue::try_from(reason).ok().filter(|_| !reason.is_empty()) {
        status.metadata_mut().insert(refusal::KEY, reason);
    }
    status
}
