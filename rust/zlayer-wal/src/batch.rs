//! Batches of records: the unit of one write into a segment, under one checksum.
//!
//! ```text
//! 0 magic 4 │ 4 records 4 │ 8 length of the payload 4 │ 12 checksum of the batch before 4 │ 16 first index 8 │
//! 24 segment 4 │ 28 crc32c of all other bytes 4 │ 32 payload: records, each with its length 4 before it │ zeros up
//! to a multiple of 8
//! ```
//!
//! A crash can tear at most one batch, because a batch is only written once the previous one is durable. So a valid
//! batch after an invalid one proves damage. Each batch carries the checksum of the previous batch, also across
//! segments. It also carries its segment's number, so that stale blocks of another file are not mistaken for a batch.

use crate::file_head::field;

/// Length of a batch's header, in bytes.
pub(crate) const BATCH_HEAD: usize = 32;

/// Alignment of batches, in bytes.
const ALIGN: usize = 8;

/// First bytes of a batch. No byte is zero, so they differ from an unwritten block.
pub(crate) const MAGIC: [u8; 4] = *b"ZLB1";

/// The values that connect a batch to the previous one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChainLink {
    /// Index of the next record.
    pub(crate) index: u64,
    /// Checksum of the previous batch.
    pub(crate) crc: u32,
}

/// A batch, read from a segment's bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Batch<'a> {
    pub(crate) before: ChainLink,
    pub(crate) after: ChainLink,
    payload: &'a [u8],
    /// Length in bytes, including header and padding.
    pub(crate) len: usize,
}

/// Returns the length of a batch, including header and padding, for a payload of this length.
pub(crate) fn padded_len(payload: usize) -> usize {
    (BATCH_HEAD + payload).next_multiple_of(ALIGN)
}

/// Appends a batch of these records to `out`. Returns the link for the next batch.
pub(crate) fn encode<'a>(
    out: &mut Vec<u8>,
    segment: u64,
    link: ChainLink,
    records: impl Iterator<Item = &'a [u8]>,
) -> ChainLink {
    let start = out.len();
    out.extend([0; BATCH_HEAD]);
    let mut count: u32 = 0;
    for record in records {
        out.extend((record.len() as u32).to_le_bytes());
        out.extend(record);
        count += 1;
    }
    let payload = (out.len() - start - BATCH_HEAD) as u32;
    let head = &mut out[start..start + BATCH_HEAD];
    head[..4].copy_from_slice(&MAGIC);
    head[4..8].copy_from_slice(&count.to_le_bytes());
    head[8..12].copy_from_slice(&payload.to_le_bytes());
    head[12..16].copy_from_slice(&link.crc.to_le_bytes());
    head[16..24].copy_from_slice(&link.index.to_le_bytes());
    head[24..28].copy_from_slice(&(segment as u32).to_le_bytes());
    let crc = checksum(&out[start..]);
    out[start + 28..start + 32].copy_from_slice(&crc.to_le_bytes());
    out.resize(start + padded_len(payload as usize), 0);
    ChainLink { index: link.index + u64::from(count), crc }
}

/// Returns the checksum of an unpadded batch. It covers all bytes except the checksum field.
fn checksum(batch: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&batch[..28]), &batch[BATCH_HEAD..])
}

/// Decodes the batch at the start of `bytes`, if it is complete and belongs to this segment. Does not check its link.
pub(crate) fn decode(bytes: &[u8], segment: u64) -> Option<Batch<'_>> {
    if bytes.len() < BATCH_HEAD || bytes[..4] != MAGIC {
        return None;
    }
    let read_u32 = |offset| u32::from_le_bytes(field(bytes, offset));
    let payload = read_u32(8) as usize;
    let unpadded = bytes.get(..BATCH_HEAD.checked_add(payload)?)?;
    if read_u32(24) != segment as u32 || read_u32(28) != checksum(unpadded) {
        return None;
    }
    let before = ChainLink { index: u64::from_le_bytes(field(bytes, 16)), crc: read_u32(12) };
    let index = before.index.checked_add(u64::from(read_u32(4)))?;
    let after = ChainLink { index, crc: read_u32(28) };
    let payload = &unpadded[BATCH_HEAD..];
    Some(Batch { before, after, payload, len: padded_len(payload.len()) })
}

/// Returns the length that the batch at the start of `bytes` declares, without padding. Checks no checksum.
pub(crate) fn claimed_len(bytes: &[u8]) -> usize {
    let has_magic = field(bytes, 0) == MAGIC;
    let payload = if has_magic { u32::from_le_bytes(field(bytes, 8)) } else { 0 };
    BATCH_HEAD.saturating_add(payload as usize)
}

/// Returns the first valid batch of this segment in `bytes`, with its offset. Does not check its link.
pub(crate) fn find_valid(bytes: &[u8], segment: u64) -> Option<(usize, Batch<'_>)> {
    let mut offsets = (0..bytes.len()).step_by(ALIGN);
    offsets.find_map(|offset| Some((offset, decode(&bytes[offset..], segment)?)))
}

impl<'a> Batch<'a> {
    /// Returns the records with their indexes. An item is `None` if its record is truncated, which a matching checksum
    /// makes very unlikely.
    pub(crate) fn records(&self) -> impl Iterator<Item = Option<(u64, &'a [u8])>> + use<'a> {
        let mut rest = self.payload;
        (self.before.index..self.after.index).map(move |index| {
            let length = u32::from_le_bytes(field(rest, 0)) as usize;
            let record = rest.get(4..)?.get(..length)?;
            rest = &rest[4 + length..];
            Some((index, record))
        })
    }
}
