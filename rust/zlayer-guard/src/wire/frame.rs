//! Frames: the length of the rest, the length of the JSON, the JSON, and bytes as they are. Lengths are 4 bytes,
//! big-endian.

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
    #[error("a frame of {whole} bytes claims {json} bytes of JSON")]
    Lengths { whole: usize, json: usize },
}

/// Removes the first frame from `input`; `None` if it is still incomplete.
pub(crate) fn take(input: &mut Vec<u8>) -> Result<Option<Frame>, BadFrame> {
    let Some(whole) = length(input, 0) else { return Ok(None) };
    if whole > MAX {
        return Err(BadFrame::TooLong(whole));
    }
    if whole < 4 {
        return Err(BadFrame::Lengths { whole, json: 0 });
    }
    if input.len() < 4 + whole {
        return Ok(None);
    }
    let json = length(input, 4).unwrap_or_default();
    if json > whole - 4 {
        return Err(BadFrame::Lengths { whole, json });
    }
    let frame =
        Frame { json: input[8..8 + json].to_vec(), bytes: input[8 + json..4 + whole].to_vec() };
    input.drain(..4 + whole);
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
    let whole = output.len() - start - 4;
    output[start..start + 4].copy_from_slice(&(whole as u32).to_be_bytes());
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
    fn lengths_that_lie_are_refused() {
        assert_eq!(take(&mut vec![0, 0, 0]), Ok(None));
        assert_eq!(take(&mut vec![255; 8]), Err(BadFrame::TooLong(u32::MAX as usize)));
        assert_eq!(
            take(&mut vec![0, 0, 0, 3, 0, 0, 0]),
            Err(BadFrame::Lengths { whole: 3, json: 0 })
        );
        assert_eq!(
            take(&mut vec![0, 0, 0, 5, 0, 0, 0, 2, 1]),
            Err(BadFrame::Lengths { whole: 5, json: 2 })
        );
        assert!(take(&mut (MAX as u32 + 1).to_be_bytes().to_vec()).is_err());
    }

    proptest! {
        #[test]
        fn a_frame_in_pieces_comes_out_whole(text in ".{0,40}", bytes in proptest::collection::vec(any::<u8>(), 0..40), cut in 0_usize..40) {
            let mut sent = Vec::new();
            put(&mut sent, &text, &bytes);
            put(&mut sent, &"next", b"");
            let cut = cut.min(7);
            let mut input = sent[..cut].to_vec();
            prop_assert_eq!(take(&mut input), Ok(None));
            input.extend(&sent[cut..]);
            let json = serde_json::to_vec(&text).expect("it is text");
            prop_assert_eq!(take(&mut input), Ok(Some(Frame { json, bytes })));
            prop_assert_eq!(take(&mut input).map(|next| next.map(|one| one.json)), Ok(Some(b"\"next\"".to_vec())));
            prop_assert!(input.is_empty());
        }

        #[test]
        fn no_bytes_panic(mut input in proptest::collection::vec(any::<u8>(), 0..64)) {
            let _ = take(&mut input);
        }
    }
}
