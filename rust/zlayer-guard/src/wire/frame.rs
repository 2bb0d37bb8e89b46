//! The framing of the guard's protocol. A frame has the length of the rest, the length of the JSON,
//! the JSON, and raw bytes. Lengths are 4 bytes, big-endian.

use serde::Serialize;

/// Maximum size of a frame after its first length field, in bytes.
pub(crate) const MAX: usize = 1 << 20;

/// One frame.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Frame {
    pub(crate) json: Vec<u8>,
    pub(crate) bytes: Vec<u8>,
}

/// Why the received bytes are not a valid frame.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BadFrame {
    #[error("a frame of {0} bytes exceeds the limit of {MAX}")]
    TooLong(usize),
    #[error("a frame of {total} bytes claims {json} bytes of JSON")]
    Lengths { total: usize, json: usize },
}

/// Removes the first frame from `input`; `None` if it is still incomplete.
pub(crate) fn take(input: &mut Vec<u8>) -> Result<Option<Frame>, BadFrame> {
    let Some(total) = length(input, 0) else { return Ok(None) };
    if total > MAX {
        return Err(BadFrame::TooLong(total));
    }
    if total < 4 {
        return Err(BadFrame::Lengths { total, json: 0 });
    }
    if input.len() < 4 + total {
        return Ok(None);
    }
    let json = length(input, 4).unwrap_or_default();
    if json > total - 4 {
        return Err(BadFrame::Lengths { total, json });
    }
    let frame =
        Frame { json: input[8..8 + json].to_vec(), bytes: input[8 + json..4 + total].to_vec() };
    input.drain(..4 + total);
    Ok(Some(frame))
}

/// Appends a frame to `output`.
pub(crate) fn put(output: &mut Vec<u8>, message: &impl Serialize, bytes: &[u8]) {
    let start = output.len();
    output.extend([0; 8]);
    // Writing to memory can't fail, and all map keys are strings.
    let _ = serde_json::to_writer(&mut *output, message);
    let json = output.len() - start - 8;
    output.extend(bytes);
    let total = output.len() - start - 4;
    output[start..start + 4].copy_from_slice(&(total as u32).to_be_bytes());
    output[start + 4..start + 8].copy_from_slice(&(json as u32).to_be_bytes());
}

fn length(input: &[u8], at: usize) -> Option<usize> {
    let bytes = input.get(at..at + 4)?;
    Some(u32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]) as usize)
}

#[cfg(test)]
#[allow(clippy::expect_used)] // A test fails by panicking.
mod tests {
    use super::{BadFrame, Frame, MAX, put, take};
    use proptest::prelude::*;

    #[test]
    fn invalid_lengths_are_rejected() {
        assert_eq!(take(&mut vec![0, 0, 0]), Ok(None));
        assert_eq!(take(&mut vec![255; 8]), Err(BadFrame::TooLong(u32::MAX as usize)));
        assert_eq!(
            take(&mut vec![0, 0, 0, 3, 0, 0, 0]),
            Err(BadFrame::Lengths { total: 3, json: 0 })
        );
        assert_eq!(
            take(&mut vec![0, 0, 0, 5, 0, 0, 0, 2, 1]),
            Err(BadFrame::Lengths { total: 5, json: 2 })
        );
        assert!(take(&mut (MAX as u32 + 1).to_be_bytes().to_vec()).is_err());
    }

    proptest! {
        #[test]
        fn a_frame_received_in_chunks_is_reassembled(text in ".{0,40}", bytes in proptest::collection::vec(any::<u8>(), 0..40), cut in 0_usize..40) {
            let mut sent = Vec::new();
            put(&mut sent, &text, &bytes);
            put(&mut sent, &"next", b"");
            let cut = cut.min(7);
            let mut input = sent[..cut].to_vec();
            prop_assert_eq!(take(&mut input), Ok(None));
            input.extend(&sent[cut..]);
            let json = serde_json::to_vec(&text).expect("it is text");
            prop_assert_eq!(take(&mut input), Ok(Some(Frame { json, bytes })));
            prop_assert_eq!(take(&mut input).map(|next| next.map(|frame| frame.json)), Ok(Some(b"\"next\"".to_vec())));
            prop_assert!(input.is_empty());
        }

        #[test]
        fn arbitrary_input_does_not_panic(mut input in proptest::collection::vec(any::<u8>(), 0..64)) {
            let _ = take(&mut input);
        }
    }
}
