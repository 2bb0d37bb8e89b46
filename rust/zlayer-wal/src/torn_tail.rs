//! Distinguishes a batch that a crash has torn from one that was damaged later.
//!
//! A disk writes each sector of 512 bytes atomically. An unwritten sector reads as zeros, because the space after the
//! last batch is preallocated, or lies beyond the end of the file. So in a torn batch, every sector is either correct
//! or missing, and at least one is missing. Any other invalid batch is damaged.
//!
//! A file system may persist new bytes but lose the file's new length. The file then ends at its old length, possibly
//! within a sector, and the bytes after that count as missing.
//!
//! A damaged batch that contains a sector of zeros can't be distinguished from a torn one.

use crate::batch::{BATCH_HEAD, ChainLink, MAGIC};
use crate::file_head::field;

/// Bytes that a disk writes atomically.
pub(crate) const SECTOR: usize = 512;

/// The bytes after the last valid batch, which are not all zero.
struct InvalidBatch<'a> {
    bytes: &'a [u8],
    /// Offset of the tail within its first sector.
    sector_offset: usize,
}

impl InvalidBatch<'_> {
    /// Returns whether this byte is in a sector of zeros, or beyond the end of the file.
    fn is_missing(&self, offset: usize) -> bool {
        if offset >= self.bytes.len() {
            return true;
        }
        let sector = (offset + self.sector_offset) / SECTOR;
        let start = (sector * SECTOR).saturating_sub(self.sector_offset);
        let end = ((sector + 1) * SECTOR - self.sector_offset).min(self.bytes.len());
        self.bytes[start..end].iter().all(|byte| *byte == 0)
    }

    /// Returns the bytes of a field; `None` if a part of them is missing.
    fn field<const N: usize>(&self, offset: usize) -> Option<[u8; N]> {
        let is_present = !self.is_missing(offset) && !self.is_missing(offset + N - 1);
        is_present.then(|| field(self.bytes, offset))
    }

    /// Returns the `u32` at this offset; `None` if a part of it is missing.
    fn u32_at(&self, offset: usize) -> Option<usize> {
        Some(u32::from_le_bytes(self.field(offset)?) as usize)
    }

    /// Returns whether a field is missing or has this value.
    fn is_missing_or_equal<const N: usize>(&self, offset: usize, bytes: [u8; N]) -> bool {
        self.field(offset).is_none_or(|actual| actual == bytes)
    }

    /// Checks the header fields whose expected value is known.
    fn check_head(&self, link: ChainLink, segment: u64) -> Result<(), &'static str> {
        if !self.is_missing_or_equal(0, MAGIC) {
            return Err("it does not begin with a batch header");
        }
        if !self.is_missing_or_equal(12, link.crc.to_le_bytes()) {
            return Err("it is not linked to the batch before it");
        }
        if !self.is_missing_or_equal(16, link.index.to_le_bytes()) {
            return Err("its first record does not have the expected index");
        }
        if !self.is_missing_or_equal(24, (segment as u32).to_le_bytes()) {
            return Err("its header refers to another segment");
        }
        Ok(())
    }

    /// Checks that the record lengths add up to the payload's length, unless one of them is missing.
    fn check_lengths(&self, records: usize, end: usize) -> Result<(), &'static str> {
        let mut offset = BATCH_HEAD;
        for _ in 0..records {
            if offset + 4 > end {
                return Err("it has fewer records than its header says");
            }
            let Some(length) = self.u32_at(offset) else { return Ok(()) };
            offset = offset.saturating_add(4 + length);
        }
        if offset == end { Ok(()) } else { Err("its length does not match its records") }
    }
}

/// Checks that `bytes` can be a torn batch. They start at `offset` in the segment, after the last valid batch.
///
/// # Errors
/// The reason why they can't.
pub(crate) fn check(
    bytes: &[u8],
    offset: usize,
    link: ChainLink,
    segment: u64,
) -> Result<(), &'static str> {
    let tail = InvalidBatch { bytes, sector_offset: offset % SECTOR };
    if tail.is_missing(0) {
        return Ok(());
    }
    tail.check_head(link, segment)?;
    let (Some(records), Some(payload)) = (tail.u32_at(4), tail.u32_at(8)) else { return Ok(()) };
    let end = BATCH_HEAD.saturating_add(payload);
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    if used > end {
        return Err("it has trailing bytes");
    }
    if records == 0 {
        return Err("it holds no record");
    }
    tail.check_lengths(records, end)?;
    // Sectors beyond the end of the file count as missing too.
    let is_torn = end > bytes.len()
        || (0..end).step_by(SECTOR).chain([end - 1]).any(|offset| tail.is_missing(offset));
    if is_torn {
        Ok(())
    } else {
        Err("its checksum does not match, and no sector of it is missing")
    }
}
