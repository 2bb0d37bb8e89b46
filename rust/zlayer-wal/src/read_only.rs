//! Reads a log without locking or changing it. Another process may be writing to it.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::batch;
use crate::chain::{Chain, ChainEnd, Replay};
use crate::end_mark::EndMark;
use crate::error::WalError;
use crate::fs::Fs;
use crate::log_dir::{LogDir, check_owner};
use crate::log_files::LogFiles;
use crate::owner::LogOwner;
use crate::parked::Parked;
use crate::segment::Segment;
use crate::segment_reader::SegmentReader;

/// Pauses before a tail that looks damaged is read again. A write in progress looks the same until it completes.
const TAIL_RETRY_MS: [u64; 5] = [0, 1, 10, 50, 250];

/// Maximum number of reads of a log whose writer keeps adding and removing segments.
const ATTEMPTS_MAX: usize = 100;

/// A log directory that is only read.
pub struct LogReader {
    files: LogFiles,
}

/// The size of a log that was read.
#[derive(Debug, Clone, Copy)]
pub struct LogExtent {
    /// Bytes of the segments, without preallocated zeros.
    pub bytes: u64,
    /// Index of the newest record; 0 in a new log.
    pub last_index: u64,
}

impl LogReader {
    /// Returns a reader of `dir`. It stays in that directory, whatever happens to the path.
    pub fn new(fs: Arc<dyn Fs>, dir: PathBuf, owner: LogOwner) -> Self {
        let mut files = LogFiles::new(fs, dir, owner);
        // `replay` reports a directory that is missing or can't be opened.
        let _ = files.pin();
        Self { files }
    }

    /// Calls `read` again for as long as it fails while a writer adds or removes segments.
    ///
    /// # Errors
    /// The last error of `read`.
    pub fn retry_while_changing<T>(
        &self,
        mut read: impl FnMut() -> Result<T, WalError>,
    ) -> Result<T, WalError> {
        for _ in 1..ATTEMPTS_MAX {
            let before = Segment::list(&self.files).ok();
            let result = read();
            if result.is_ok() || Segment::list(&self.files).ok() == before {
                return result;
            }
        }
        read()
    }

    /// Replays all records, including each one that was acknowledged before the call. Skips a torn tail.
    ///
    /// # Errors
    /// [`WalError::NoLog`], and those of [`LogDir::open_checked`] and [`LogDir::recover`]. A writer that removes
    /// segments meanwhile causes errors too: see [`LogReader::retry_while_changing`].
    pub fn replay(&self, replay: &mut Replay<'_>) -> Result<LogExtent, WalError> {
        let files = &self.files;
        check_owner(files)?;
        // The mark is read first. A later one could refer to records that this call does not see.
        let mark = EndMark::read(files)?;
        // A write of the parked records can tear a concurrent read.
        let parked = Parked::read(files).or_else(|_| Parked::read(files))?;
        let segments = Segment::list(files)?;
        let Some((&newest, older)) = segments.split_last() else {
            let no_log = WalError::NoLog { dir: files.dir.clone() };
            return Err(mark.map_or(no_log, |mark| mark.segments_missing(files)));
        };
        let mut chain = Chain::new(files, 0, replay);
        let mut bytes = 0;
        for segment in older {
            bytes += chain.follow(*segment)?.0.offset as u64;
        }
        let (end, mut reader) = chain.follow(newest)?;
        self.check_tail(&end, &mut reader)?;
        end.check_reaches_end_mark(mark.as_ref())?;
        reader.sync()?;
        parked.map_or(Ok(()), |parked| parked.replay_at(end.link, files, replay))?;
        Ok(LogExtent { bytes: bytes + end.offset as u64, last_index: end.link.index - 1 })
    }

    fn check_tail(&self, end: &ChainEnd, reader: &mut SegmentReader) -> Result<(), WalError> {
        let mut pauses_ms = TAIL_RETRY_MS.into_iter();
        loop {
            let rest = reader.bytes_at(end.offset, usize::MAX)?;
            let next_batch = batch::decode(rest, end.segment.number);
            if next_batch.is_some_and(|batch| batch.before == end.link) {
                // The writer has appended since the chain was followed.
                return Ok(());
            }
            let Err(damage) = end.classify(rest, &self.files) else { return Ok(()) };
            std::thread::sleep(Duration::from_millis(pauses_ms.next().ok_or(damage)?));
            reader.discard_window();
        }
    }
}

impl LogDir {
    /// Returns a reader of this directory.
    pub fn reader(&self) -> LogReader {
        LogReader { files: self.files.clone() }
    }
}
