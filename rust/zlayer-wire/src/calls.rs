//! The frequent calls of `CoordinationService`, which the compact transport makes without the layers of HTTP and gRPC.
//!
//! The bytes are those of a generated client and service, so each end works with the other kind.

use prost::bytes::{Buf, Bytes};
use prost::{DecodeError, Message};

/// The start of the path of every method of `CoordinationService`.
const PATH_PREFIX: &[u8] = b"/zlayer.cluster.v1.CoordinationService/";

/// Bytes before a message in a body: a flag for compression, and the message's length.
const PREFIX_BYTES: usize = 5;

/// Expands `$expand!` with the methods that programs call often: those with one response, and those whose response
/// has parts. A method that is not listed works too, through the generated code.
#[macro_export]
macro_rules! with_frequent_calls {
    ($expand:ident) => {
        $expand! {
            unary {
                GetValue: get_value(GetValueRequest) -> GetValueResponse;
                Transact: transact(TransactRequest) -> TransactResponse;
                TransactBatch: transact_batch(TransactBatchRequest) -> TransactBatchResponse;
                TransactIfHeld: transact_if_held(TransactIfHeldRequest) -> TransactIfHeldResponse;
                UpdateValues: update_values(UpdateValuesRequest) -> UpdateValuesResponse;
                DeletePrefix: delete_prefix(DeletePrefixRequest) -> DeletePrefixResponse;
                AcquireLock: acquire_lock(AcquireLockRequest) -> AcquireLockResponse;
                AcquireInMode: acquire_in_mode(AcquireInModeRequest) -> AcquireInModeResponse;
                ReleaseLock: release_lock(ReleaseLockRequest) -> ReleaseLockResponse;
                GetLock: get_lock(GetLockRequest) -> GetLockResponse;
            }
            parts {
                ReadValues: read_values(ReadValuesRequest) -> ReadValuesResponse;
                SnapshotValues: snapshot_values(SnapshotValuesRequest) -> SnapshotValuesResponse;
            }
        }
    };
}

/// Return a request as frames carry it: the method's path, a zero byte, and the body.
pub fn encode_request(method: &str, message: &impl Message) -> Vec<u8> {
    encode_after(&[PATH_PREFIX, method.as_bytes(), &[0]], message)
}

/// Split a request into the name of its method and its message. Returns `None` if it is for another service, or if
/// its body is not exactly one uncompressed message.
pub fn split_request(request: &[u8]) -> Option<(&str, &[u8])> {
    let rest = request.strip_prefix(PATH_PREFIX)?;
    let end = rest.iter().position(|byte| *byte == 0)?;
    let (message, []) = split_message(&rest[end + 1..])? else { return None };
    Some((std::str::from_utf8(&rest[..end]).ok()?, message))
}

/// Return a message as a body carries it.
pub fn encode_message(message: &impl Message) -> Vec<u8> {
    encode_after(&[], message)
}

/// As [`encode_message`], for a message that is encoded already.
pub fn prefix_message(message: &[u8]) -> Vec<u8> {
    [prefix(message.len()).as_slice(), message].concat()
}

fn prefix(length: usize) -> [u8; PREFIX_BYTES] {
    let [a, b, c, d] = (length as u32).to_be_bytes();
    [0, a, b, c, d]
}

/// Split a body into its first message and the rest; `None` unless that message is whole and uncompressed.
pub fn split_message(body: &[u8]) -> Option<(&[u8], &[u8])> {
    let ([0, length @ ..], rest) = body.split_first_chunk::<PREFIX_BYTES>()? else { return None };
    rest.split_at_checked(u32::from_be_bytes(*length) as usize)
}

/// Take the first message from a body, as [`split_message`] finds it, and decode it.
pub fn take_message<T: Message + Default>(body: &mut Bytes) -> Option<Result<T, DecodeError>> {
    let length = split_message(body)?.0.len();
    body.advance(PREFIX_BYTES);
    // From a slice, prost would copy each field of bytes twice.
    Some(T::decode(body.split_to(length)))
}

fn encode_after(head: &[&[u8]], message: &impl Message) -> Vec<u8> {
    let length = message.encoded_len();
    let head_bytes: usize = head.iter().map(|part| part.len()).sum();
    let mut bytes = Vec::with_capacity(head_bytes + PREFIX_BYTES + length);
    for part in head {
        bytes.extend_from_slice(part);
    }
    bytes.extend_from_slice(&prefix(length));
    // Encoding into a vector can't fail.
    let _ = message.encode(&mut bytes);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::GetLockRequest;

    const PATH: &[u8] = b"/zlayer.cluster.v1.CoordinationService/GetLock\0";

    #[test]
    fn a_request_has_the_bytes_of_the_protocol() {
        let request = encode_request("GetLock", &GetLockRequest { name: "a".into() });
        assert_eq!(request, [PATH, b"\0\0\0\0\x03\x0a\x01a"].concat());
        assert_eq!(split_request(&request), Some(("GetLock", &b"\x0a\x01a"[..])));
    }

    #[test]
    fn a_request_is_split_only_if_it_has_one_whole_uncompressed_message() {
        let bodies: [&[u8]; 4] = [b"", b"\x01\0\0\0\0", b"\0\0\0\0\x01", b"\0\0\0\0\0\0\0\0\0\0"];
        for body in bodies {
            assert_eq!(split_request(&[PATH, body].concat()), None, "{body:?}");
        }
    }
}
