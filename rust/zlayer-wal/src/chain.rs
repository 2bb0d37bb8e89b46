//! Follows the chain of batches through the segments, and classifies what comes after its end. Only reads.
//!
//! | after the last valid batch | meaning |
//! |---|---|
//! | only zeros | a clean end |
//! | a batch with a missing sector, and no valid batch after it | a crash tore a write that was never acknowledged |
//! | any other bytes, or a later segment that does not link to it | synced data is damaged |
//!
//! A chain that ends before the [`EndMark`] is damaged in every case.

use std::path::PathBuf;

use crate::batch::{self, ChainLink};
use crate::end_mark::EndMark;
use crate::error::WalError;
use crate::file_head::HEAD_LEN;
use crate::log_files::LogFiles;
use crate::planted::WalBug;
use crate::segment::Segment;
use crate::segment_reader::SegmentReader;
use crate::torn_tail;

/// Callback that receives each record with its index. It returns the reason if it can't decode the record.
pub type Replay<'a> = dyn FnMut(u64, &[u8]) -> Result<(), String> + 'a;

/// The position after the last valid batch of a segment.
#[derive(Clone)]
pub(crate) struct ChainEnd {
    pub(crate) segment: Segment,
    pub(crate) path: PathBuf,
    pub(crate) offset: usize,
    pub(crate) link: ChainLink,
}

/// What follows the last valid batch of the newest segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Remainder {
    Zeros,
    TornBatch,
}

pub(crate) struct Chain<'a, 'b> {
    files: &'a LogFiles,
    /// Records up to this index are skipped.
    after: u64,
    replay: &'a mut Replay<'b>,
    previous: Option<ChainEnd>,
}

impl<'a, 'b> Chain<'a, 'b> {
    pub(crate) fn new(files: &'a LogFiles, after: u64, replay: &'a mut Replay<'b>) -> Self {
        Self { files, after, replay, previous: None }
    }

    /// Replays the valid batches of the next segment.
    pub(crate) fn follow(
        &mut self,
        segment: Segment,
    ) -> Result<(ChainEnd, SegmentReader), WalError> {
        let mut reader = SegmentReader::open(self.files, segment)?;
        let path = reader.path.clone();
        let file_len = reader.len;
        let mut link = segment.decode(&path, reader.bytes_at(0, HEAD_LEN)?, &self.files.owner)?;
        self.check_continuity(segment, link)?;
        let mut offset = HEAD_LEN;
        while let Some(batch) = batch::decode(reader.batch_at(offset)?, segment.number) {
            if batch.before != link && !self.files.planted.has(WalBug::ChainNotChecked) {
                break;
            }
            for record in batch.records() {
                let Some((index, record)) = record else {
                    let reason = "a record is truncated in a batch whose checksum matches";
                    return Err(WalError::corrupt(&path, offset, reason));
                };
                if index > self.after {
                    let unreadable = |why| WalError::Unreadable { file: path.clone(), index, why };
                    (self.replay)(index, record).map_err(unreadable)?;
                }
            }
            link = batch.after;
            offset = file_len.min(offset + batch.len);
        }
        let end = ChainEnd { segment, path, offset, link };
        self.previous = Some(end.clone());
        Ok((end, reader))
    }

    /// Checks that a segment starts where the previous one ended. A segment is only created once all earlier records
    /// are durable, so no crash explains a difference.
    fn check_continuity(&self, segment: Segment, link: ChainLink) -> Result<(), WalError> {
        let Some(previous) = &self.previous else { return Ok(()) };
        let expected = previous.segment.number + 1;
        if segment.number != expected {
            let reason = format!("segments {expected} to {} are missing", segment.number - 1);
            return Err(WalError::missing(&self.files.dir, reason));
        }
        if previous.link == link {
            return Ok(());
        }
        let reason = format!(
            "its records end before {}, and the next segment begins at {}",
            previous.link.index, link.index
        );
        Err(WalError::corrupt(&previous.path, previous.offset, reason))
    }
}

impl ChainEnd {
    /// Classifies `rest`, the bytes from this position to the end of the newest segment.
    ///
    /// # Errors
    /// [`WalError::Corrupt`] if no crash can have left these bytes.
    pub(crate) fn classify(&self, rest: &[u8], files: &LogFiles) -> Result<Remainder, WalError> {
        if is_zero(rest) {
            return Ok(Remainder::Zeros);
        }
        if files.planted.has(WalBug::DamageCut) {
            return Ok(Remainder::TornBatch);
        }
        let damaged = |reason| WalError::corrupt(&self.path, self.offset, reason);
        if let Some((distance, _)) = batch::find_valid(rest, self.segment.number) {
            let later = self.offset + distance;
            let reason = format!("a later batch, at {later}, is whole: this is not a torn tail");
            return Err(damaged(reason));
        }
        torn_tail::check(rest, self.offset, self.link, self.segment.number)
            .map_err(|reason| damaged(format!("the last batch is damaged: {reason}")))?;
        Ok(Remainder::TornBatch)
    }

    /// Checks that the log reaches at least as far as it did when it was last closed.
    pub(crate) fn check_reaches_end_mark(&self, mark: Option<&EndMark>) -> Result<(), WalError> {
        let Some(mark) = mark.filter(|mark| self.link.index < mark.next_index) else {
            return Ok(());
        };
        let reason = format!(
            "the log ends at record {}, but it reached record {} when it was closed: this file was \
             cut short, or a newer file is missing",
            self.link.index - 1,
            mark.next_index - 1
        );
        Err(WalError::corrupt(&self.path, self.offset, reason))
    }
}

/// Returns whether all bytes are zero. Comparing blocks is fast at any optimisation level.
pub(crate) fn is_zero(bytes: &[u8]) -> bool {
    static ZEROS: [u8; 4096] = [0; 4096];
    bytes.chunks(ZEROS.len()).all(|block| block == &ZEROS[..block.len()])
}
