//! The writer: writes batches into the newest segment, and begins a new one when it is full. Has no thread of its own.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use crate::batch::{self, ChainLink};
use crate::error::WalError;
use crate::file_head::HEAD_LEN;
use crate::fs::{File, write_all};
use crate::limits::WalLimits;
use crate::log_files::LogFiles;
use crate::planted::WalBug;
use crate::segment::Segment;
use crate::stats::Meters;

/// The newest segment, which is written to.
pub(crate) struct Tail {
    pub(crate) segment: Segment,
    pub(crate) file: Box<dyn File>,
    /// Offset of the next batch.
    pub(crate) end: usize,
    /// Length of the file. It is zero from `end` on, written ahead, so that most syncs change no length.
    pub(crate) prepared: usize,
}

/// A full segment, and its length in bytes.
pub(crate) type Sealed = (Segment, u64);

/// Writes batches and purges segments. After the first error it only repeats that error: what a failed write or sync
/// left on the disk is unknown, and a second sync would report success wrongly.
pub(crate) struct Writer {
    files: LogFiles,
    limits: WalLimits,
    meters: Arc<Meters>,
    sealed: VecDeque<Sealed>,
    tail: Tail,
    link: ChainLink,
    buffer: Vec<u8>,
    failed: Option<WalError>,
}

/// Creates a segment with its head, durably.
pub(crate) fn create_segment(
    files: &LogFiles,
    segment: Segment,
    before: u32,
) -> Result<Tail, WalError> {
    let path = segment.path(files);
    let head = segment.head(before, &files.owner);
    files.publish(&path, &[&head])?;
    if !files.planted.has(WalBug::SegmentNameNotSynced) {
        files.sync_names()?;
    }
    let file = files.fs.open(&path).map_err(|error| WalError::io("open", &path, error))?;
    Ok(Tail { segment, file, end: HEAD_LEN, prepared: HEAD_LEN })
}

impl Writer {
    pub(crate) fn new(
        files: LogFiles,
        limits: WalLimits,
        meters: Arc<Meters>,
        sealed: VecDeque<Sealed>,
        tail: Tail,
        link: ChainLink,
    ) -> Self {
        let buffer = Vec::new();
        let writer = Self { files, limits, meters, sealed, tail, link, buffer, failed: None };
        writer.measure();
        writer
    }

    /// Returns the index of the next record.
    pub(crate) fn next_index(&self) -> u64 {
        self.link.index
    }

    /// Writes these records as one batch and syncs it. Returns the index of the first.
    pub(crate) fn commit<'a>(
        &mut self,
        records: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> Result<u64, WalError> {
        self.once(|writer| writer.try_commit(records))
    }

    /// Removes the full segments whose records are all at or below `upto`. One that can't be removed stays, with those
    /// behind it, and is tried again with the next purge.
    pub(crate) fn purge(&mut self, upto: u64) -> Result<(), WalError> {
        self.once(|writer| writer.try_purge(upto))
    }

    fn once<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, WalError>,
    ) -> Result<T, WalError> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        self.meters.note_work(Some(Instant::now()));
        let result = work(self);
        self.meters.note_work(None);
        self.failed = result.as_ref().err().cloned();
        self.measure();
        result
    }

    fn try_commit<'a>(
        &mut self,
        records: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> Result<u64, WalError> {
        let payload: usize = records.clone().map(|record| record.len() + 4).sum();
        let length = batch::padded_len(payload);
        // A batch longer than a segment gets one for itself.
        if self.tail.end > HEAD_LEN && self.tail.end + length > self.limits.segment_bytes {
            self.roll()?;
        }
        let first = self.link.index;
        self.buffer.clear();
        let after = batch::encode(&mut self.buffer, self.tail.segment.number, self.link, records);
        let end = self.tail.end + length;
        if end > self.tail.prepared {
            // The zeros ahead go into the same write: their cost is paid once for all batches that fit there.
            self.buffer.resize(length + self.limits.prepare_bytes, 0);
            self.tail.prepared = end + self.limits.prepare_bytes;
        }
        write_all(self.tail.file.as_mut(), &self.buffer, self.tail.end as u64)
            .map_err(|error| WalError::io("write", &self.path(), error))?;
        self.sync().map_err(|error| WalError::io("sync", &self.path(), error))?;
        self.tail.end = end;
        self.link = after;
        if self.buffer.len() > length {
            // The room for the zeros is most of an idle log's memory.
            self.buffer.clear();
            self.buffer.shrink_to(length);
        }
        self.meters.appended.fetch_add(after.index - first, Ordering::Relaxed);
        Ok(first)
    }

    fn sync(&mut self) -> std::io::Result<()> {
        if self.files.planted.has(WalBug::AckBeforeSync) {
            return Ok(());
        }
        let started = Instant::now();
        let result = self.tail.file.sync_data();
        self.meters.fsync.add(started.elapsed());
        if result.is_err() && self.files.planted.has(WalBug::SyncTriedAgain) {
            return self.tail.file.sync_data();
        }
        result
    }

    /// Begins a new segment. The old one is durable already: every batch is synced before the next.
    fn roll(&mut self) -> Result<(), WalError> {
        let full = self.tail.segment;
        let segment = Segment { number: full.number + 1, first_index: self.link.index };
        let tail = create_segment(&self.files, segment, self.link.crc)?;
        self.sealed.push_back((full, self.tail.end as u64));
        self.tail = tail;
        Ok(())
    }

    fn try_purge(&mut self, upto: u64) -> Result<(), WalError> {
        while let Some((segment, _)) = self.sealed.front() {
            let next = self.sealed.get(1).map_or(self.tail.segment, |(next, _)| *next);
            if next.first_index > upto.saturating_add(1) {
                break;
            }
            let path = segment.path(&self.files);
            match self.files.fs.remove(&path) {
                Ok(()) => {}
                // It was removed by hand, which is no loss.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                Err(error) => {
                    self.meters.purges_failed.fetch_add(1, Ordering::Relaxed);
                    tracing::warn!(
                        path = %path.display(),
                        %error,
                        "a segment that is no longer needed can't be removed; retrying"
                    );
                    break;
                }
            }
            self.sealed.pop_front();
            // One by one: a power cut may keep a later removal and undo this one, and recovery refuses a hole.
            self.files.sync_names()?;
        }
        Ok(())
    }

    fn path(&self) -> PathBuf {
        self.tail.segment.path(&self.files)
    }

    fn measure(&self) {
        let sealed: u64 = self.sealed.iter().map(|(_, bytes)| bytes).sum();
        self.meters.log_bytes.store(sealed + self.tail.end as u64, Ordering::Relaxed);
    }
}
