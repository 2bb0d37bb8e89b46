//! Seeded property tests of the frame parser: against a model, for any bytes and any way in which
//! they arrive.

#![allow(clippy::unwrap_used)] // A test fails by panicking.

use tonic::{Code, Status};
use zlayer_wire::v1::{ReportStatusRequest, WatchAssignmentsRequest, WatchAssignmentsResponse};

use super::kind::HEADER_BYTES;
use super::*;
use crate::refusal::SessionRefusal;

const LIMIT: usize = 200;
const CHUNK_MAX: usize = 300;

/// Seeds of one run; `ZLAYER_FRAME_SEEDS` sets another number.
fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("ZLAYER_FRAME_SEEDS").map_or(2_000, |count| count.parse().unwrap())
}

/// `SplitMix64`.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((mixed ^ (mixed >> 31)) % end as u64) as usize
    }

    fn bytes(&mut self, count: usize) -> Vec<u8> {
        (0..count).map(|_| self.below(256) as u8).collect()
    }

    /// Frames of known and unknown kinds, with lengths at and around the limit.
    fn frames(&mut self) -> Vec<u8> {
        let mut encoded = Vec::new();
        for _ in 0..self.below(20) {
            let lengths = [0, 1, self.below(LIMIT), LIMIT, LIMIT + 1, self.below(5 * LIMIT)];
            let length = lengths[self.below(lengths.len())];
            encoded.push(self.below(21) as u8);
            encoded.extend((length as u32).to_be_bytes());
            encoded.extend(self.bytes(length));
        }
        encoded
    }
}

type Parsed = Vec<(u8, Result<Vec<u8>, usize>)>;

/// The model: parses all bytes at once.
fn expected(mut bytes: &[u8]) -> Parsed {
    let mut frames = Vec::new();
    while bytes.len() >= HEADER_BYTES {
        let kind = bytes[0];
        let rest = &bytes[HEADER_BYTES..];
        let length = u32::from_be_bytes(bytes[1..HEADER_BYTES].try_into().unwrap()) as usize;
        if matches!(kind, 1..=8 | 11..=20) {
            if length > LIMIT {
                frames.push((kind, Err(length)));
            } else if let Some(payload) = rest.get(..length) {
                frames.push((kind, Ok(payload.to_vec())));
            }
        }
        bytes = rest.get(length..).unwrap_or_default();
    }
    frames
}

/// Feed the bytes in random chunks, and check the reader's memory on the way.
fn parsed(mut bytes: &[u8], random: &mut Random) -> (Parsed, FrameReader) {
    let mut reader = FrameReader::default();
    let mut frames = Vec::new();
    let chunk_max = [1, 7, CHUNK_MAX][random.below(3)];
    while !bytes.is_empty() {
        let (chunk, rest) = bytes.split_at(bytes.len().min(1 + random.below(chunk_max)));
        bytes = rest;
        reader.push(chunk.to_vec());
        while let Some(frame) = reader.next(LIMIT) {
            // No payload makes a decoder panic.
            drop(frame.message::<ReportStatusRequest>());
            drop(frame.message::<WatchAssignmentsResponse>());
            drop(frame.bytes().map(decode_status));
            frames.push((frame.kind as u8, frame.payload.map(<[u8]>::to_vec)));
        }
        assert!(reader.unread_bytes() < HEADER_BYTES + LIMIT);
        assert!(reader.capacity() <= 2 * (HEADER_BYTES + LIMIT + CHUNK_MAX));
    }
    (frames, reader)
}

#[test]
fn frames_are_the_same_however_they_arrive_and_leave_no_buffer() {
    let mut count = 0;
    for seed in seeds() {
        let random = &mut Random(seed);
        let bytes = random.frames();
        let (frames, reader) = parsed(&bytes, random);
        assert_eq!(frames, expected(&bytes), "seed {seed}");
        assert_eq!(reader.capacity(), 0, "seed {seed}");
        count += frames.len() as u64;
    }
    assert!(count > seeds().end);
}

#[test]
fn corrupt_and_truncated_input_parses_like_the_model() {
    for seed in seeds() {
        let random = &mut Random(!seed);
        let mut bytes = random.frames();
        for _ in 0..random.below(8) {
            let at = random.below(bytes.len() + 1);
            let count = random.below(4);
            let end = bytes.len().min(at + random.below(4));
            bytes.splice(at..end, random.bytes(count));
        }
        bytes.truncate(random.below(2 * bytes.len() + 1));
        assert_eq!(parsed(&bytes, random).0, expected(&bytes), "seed {seed}");
    }
}

#[test]
fn unread_frames_are_kept_while_more_arrive() {
    let request = |last_revision| WatchAssignmentsRequest { last_revision };
    let mut reader = FrameReader::default();
    for round in 0..10 {
        let mut writer = FrameWriter::default();
        writer.message(FrameKind::Watch, &request(2 * round));
        writer.message(FrameKind::Watch, &request(2 * round + 1));
        reader.push(writer.into_bytes());
        let read: WatchAssignmentsRequest = reader.next(LIMIT).unwrap().message().unwrap();
        assert_eq!(read, request(round));
    }
}

#[test]
fn a_status_keeps_its_code_reason_and_text() {
    let round_trip = |status: &Status| decode_status(&encode_status(status));
    for refusal in (1..).map_while(SessionRefusal::from_u8) {
        let sent = refusal.status();
        let read = round_trip(&refusal.status());
        assert_eq!((read.code(), read.message()), (sent.code(), sent.message()));
        assert_eq!(SessionRefusal::of(&read), Some(refusal));
    }
    let plain = round_trip(&Status::ok("a\0é"));
    assert_eq!((plain.code(), plain.message(), plain.metadata().len()), (Code::Ok, "a\0é", 0));
}
