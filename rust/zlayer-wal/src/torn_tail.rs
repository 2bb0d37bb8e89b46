//! Telling a batch that a crash tore from one that was damaged later.
//!
//! A disk writes a sector of 512 bytes whole or not at all, and what was not written reads as zeros: the space behind the
//! last batch was written ahead as zeros, or is behind the end of the file. So of a torn batch each sector is either as
//! it was written or missing, and at least one is missing. A batch that contradicts this is damaged.
//!
//! A file system may lose the new length of a file whose new bytes it has written: the file then ends where it ended
//! before the write, within a sector. What is behind the end is missing.
//!
//! A batch of which a sector holds nothing but zeros can't be told from a torn one if another part of it is damaged.

use crate::batch::{BATCH_HEAD, ChainLink, MAGIC};
use crate::file_head::field;

/// Bytes that a disk writes whole or not at all.
const SECTOR: usize = 512;

/// What is found at the end of the chain of batches: not a whole batch, and not only zeros.
struct Tail<'a> {
    bytes: &'a [u8],
    /// Offset of the tail within its first sector.
    shift: usize,
}

impl Tail<'_> {
    /// Returns whether this byte is missing: by its sector, or as it lies behind the end of the file.
    fn is_missing(&self, at: usize) -> bool {
        if at >= self.bytes.len() {
            return true;
        }
        let sector = (at + self.shift) / SECTOR;
        let start = (sector * SECTOR).saturating_sub(self.shift);
        let end = ((sector + 1) * SECTOR - self.shift).min(self.bytes.len());
        self.bytes[start..end].iter().all(|byte| *byte == 0)
    }

    /// Returns the bytes of a field; `None` if a part of them is missing.
    fn field<const N: usize>(&self, at: usize) -> Option<[u8; N]> {
        let is_there = !self.is_missing(at) && !self.is_missing(at + N - 1);
        is_there.then(|| field(self.bytes, at))
    }

    /// Returns the four bytes at this place as a number; `None` if a part of them is missing.
    fn number(&self, at: usize) -> Option<usize> {
        Some(u32::from_le_bytes(self.field(at)?) as usize)
    }

    /// Returns whether a field, as far as it is there, holds these bytes.
    fn may_hold<const N: usize>(&self, at: usize, bytes: [u8; N]) -> bool {
        self.field(at).is_none_or(|found| found == bytes)
    }

    /// Checks the fields of the head whose value is known.
    fn check_head(&self, link: ChainLink, segment: u64) -> Result<(), &'static str> {
        if !self.may_hold(0, MAGIC) {
            return Err("it does not begin with a batch header");
        }
        if !self.may_hold(12, link.crc.to_le_bytes()) {
            return Err("it is not linked to the batch before it");
        }
        if !self.may_hold(16, link.index.to_le_bytes()) {
            return Err("its first record does not have the expected index");
        }
        if !self.may_hold(24, (segment as u32).to_le_bytes()) {
            return Err("its header refers to another segment");
        }
        Ok(())
    }

    /// Checks that the lengths of the records, as far as they are there, add up to that of the payload.
    fn check_lengths(&self, records: usize, end: usize) -> Result<(), &'static str> {
        let mut at = BATCH_HEAD;
        for _ in 0..records {
            if at + 4 > end {
                return Err("it has fewer records than its header says");
            }
            let Some(length) = self.number(at) else { return Ok(()) };
            at = at.saturating_add(4 + length);
        }
        if at == end { Ok(()) } else { Err("its length does not match its records") }
    }
}

/// Checks that a crash can have left `bytes`, which begin at `offset` of a segment, where the next batch would begin.
///
/// # Errors
/// Why no crash can have left them.
pub(crate) fn check(
    bytes: &[u8],
    offset: usize,
    link: ChainLink,
    segment: u64,
) -> Result<(), &'static str> {
    let tail = Tail { bytes, shift: offset % SECTOR };
    if tail.is_missing(0) {
        return Ok(());
    }
    tail.check_head(link, segment)?;
    let (Some(records), Some(payload)) = (tail.number(4), tail.number(8)) else { return Ok(()) };
    let end = BATCH_HEAD.saturating_add(payload);
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    if used > end {
        return Err("it has trailing bytes");
    }
    if records == 0 {
        return Err("it holds no record");
    }
    tail.check_lengths(records, end)?;
    // Sectors behind the end of the bytes are missing, too.
    let is_torn = end > bytes.len()
        || (0..end).step_by(SECTOR).chain([end - 1]).any(|at| tail.is_missing(at));
    if is_torn {
        Ok(())
    } else {
        Err("its checksum does not match, and no sector of it is missing")
    }
}
