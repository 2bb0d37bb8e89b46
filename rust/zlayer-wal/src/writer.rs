//! The writer: appends batches to the newest segment, and starts a new segment when that one is full. It has no thread.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use crate::batch::{self, ChainLink};
use crate::chain::Replay;
use crate::end_mark::EndMark;
use crate::error::WalError;
use crate::file_head::HEAD_LEN;
use crate::fs::write_all;
use crate::limits::WalLimits;
use crate::log_files::LogFiles;
use crate::parked::Parked;
use crate::planted::WalBug;
use crate::segment::Segment;
use crate::segment_writer::{Records, Tail, create_filled_segment, create_segment};
use crate::stats::Meters;

/// A full segment, and its length in bytes.
pub(crate) type Sealed = (Segment, u64);

/// Writes batches and purges segments.
///
/// Every error except [`WalError::NotWritten`] is final, and is returned by all later calls: the state of the disk
/// after a failed sync is unknown, and a second sync could report success wrongly.
pub(crate) struct Writer {
    files: LogFiles,
    limits: WalLimits,
    meters: Arc<Meters>,
    sealed: VecDeque<Sealed>,
    tail: Tail,
    /// The next index according to the end mark on disk.
    marked_index: Option<u64>,
    /// The records that were parked last. They are out of date once the log has grown.
    parked: Option<Parked>,
    buffer: Vec<u8>,
    failed: Option<WalError>,
}

/// Returns the length of a batch of these records.
fn batch_len<'a>(records: impl Iterator<Item = &'a [u8]>) -> usize {
    batch::padded_len(records.map(|record| record.len() + 4).sum())
}

impl Writer {
    pub(crate) fn new(
        files: LogFiles,
        limits: WalLimits,
        meters: Arc<Meters>,
        sealed: VecDeque<Sealed>,
        tail: Tail,
        marked_index: Option<u64>,
    ) -> Self {
        let writer = Self {
            files,
            limits,
            meters,
            sealed,
            tail,
            marked_index,
            parked: None,
            buffer: Vec::new(),
            failed: None,
        };
        writer.report_size();
        writer
    }

    /// Returns the index of the next record.
    pub(crate) fn next_index(&self) -> u64 {
        self.tail.link.index
    }

    /// Returns the preallocated bytes that [`Writer::commit_or_undo`] tries to keep for a full disk.
    pub(crate) fn reserve_bytes(&self) -> usize {
        self.limits.prepare_bytes / 16
    }

    /// Writes the records as one batch and syncs it. Returns the index of the first record. Every error is final.
    pub(crate) fn commit<'a>(
        &mut self,
        records: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> Result<u64, WalError> {
        self.run(|writer| {
            let length = batch_len(records.clone());
            if writer.is_tail_full(length) {
                writer.roll(0).map_err(WalError::into_final)?;
            }
            let zeros = writer.zeros_needed(length, 0, writer.limits.prepare_bytes);
            let written = writer.write_batch(records, zeros);
            let link = written.map_err(|error| writer.io_error("write", error))?;
            writer.sync_batch(length, link)
        })
    }

    /// As [`Writer::commit`], but undoes a failed write and returns [`WalError::NotWritten`].
    ///
    /// The batch is only written if `reserve_min` preallocated bytes remain after it. That space lets a later purge
    /// write its own record when the disk is full.
    pub(crate) fn commit_or_undo<'a>(
        &mut self,
        records: impl Iterator<Item = &'a [u8]> + Clone,
        reserve_min: usize,
    ) -> Result<u64, WalError> {
        self.run(|writer| {
            let length = batch_len(records.clone());
            if writer.is_tail_full(length) {
                match writer.roll(writer.reserve_bytes()) {
                    // Without space for a new segment, the batch may still fit into the current one.
                    Ok(()) | Err(WalError::NotWritten(_)) => {}
                    Err(error) => return Err(error),
                }
            }
            let zeros_wanted =
                writer.zeros_needed(length, writer.reserve_bytes(), writer.limits.prepare_bytes);
            let mut written = writer.write_or_undo(records.clone(), length, zeros_wanted);
            if matches!(written, Err(WalError::NotWritten(_))) && zeros_wanted > 0 {
                let zeros_min = writer.zeros_needed(length, reserve_min, 0);
                written = writer.write_or_undo(records, length, zeros_min);
            }
            writer.sync_batch(length, written?)
        })
    }

    /// Reads and replays the parked records. Call it after the replay of the log.
    pub(crate) fn recover_parked(&mut self, replay: &mut Replay<'_>) -> Result<(), WalError> {
        self.parked = Parked::read(&self.files)?;
        let Some(parked) = &self.parked else { return Ok(()) };
        parked.replay_at(self.tail.link, &self.files, replay)
    }

    /// Returns the durable records that follow the end of the log, and that the next batch must contain or supersede.
    pub(crate) fn parked(&self) -> Option<&Parked> {
        self.parked.as_ref().filter(|parked| parked.link == self.tail.link)
    }

    /// Makes the records durable in place of the parked ones, without using more space.
    pub(crate) fn park(&mut self, records: &[Vec<u8>]) -> Result<(), WalError> {
        self.run(|writer| {
            let parked = Parked { link: writer.tail.link, records: records.to_vec() };
            parked.write(&writer.files)?;
            writer.parked = Some(parked);
            Ok(())
        })
    }

    /// Commits the parked records to the log, without using the reserve. Fails as [`Writer::commit_or_undo`].
    pub(crate) fn unpark(&mut self) -> Result<(), WalError> {
        let Some(Parked { records, .. }) = self.parked().cloned() else { return Ok(()) };
        self.commit_or_undo(records.iter().map(Vec::as_slice), self.reserve_bytes()).map(drop)
    }

    /// Removes the full segments that have no record above `upto`. If a segment can't be removed, it stays together
    /// with all later ones, and the next purge tries again.
    pub(crate) fn purge(&mut self, upto: u64) -> Result<(), WalError> {
        self.run(|writer| writer.remove_segments(upto))
    }

    /// Returns whether the oldest full segment has no record above `upto`.
    pub(crate) fn can_purge(&self, upto: u64) -> bool {
        let second = self.sealed.get(1).map_or(self.tail.segment, |(segment, _)| *segment);
        !self.sealed.is_empty() && second.first_index <= upto.saturating_add(1)
    }

    /// Atomically appends a new segment with these records, then removes all older segments.
    pub(crate) fn compact(
        &mut self,
        records: &mut Records<'_>,
        bytes_estimate: u64,
    ) -> Result<(), WalError> {
        self.run(|writer| {
            // On a full disk, the preallocated zeros are the only space for the new segment.
            if bytes_estimate < (writer.tail.prepared - writer.tail.end) as u64 {
                writer.release_zeros();
            }
            let number = writer.tail.segment.number + 1;
            let link = writer.tail.link;
            let compacted = create_filled_segment(&writer.files, number, link, records, 0)
                .and_then(|tail| {
                    writer.replace_tail(tail);
                    writer.remove_segments(link.index - 1)
                });
            if matches!(compacted, Ok(()) | Err(WalError::NotWritten(_))) {
                writer.restore_reserve();
            }
            compacted
        })
    }

    /// Preallocates the reserve, if there is space for it.
    pub(crate) fn restore_reserve(&mut self) {
        let wanted = self.tail.end + self.reserve_bytes();
        let zeros = vec![0; wanted.saturating_sub(self.tail.prepared)];
        if write_all(self.tail.file.as_mut(), &zeros, self.tail.prepared as u64).is_ok() {
            self.tail.prepared += zeros.len();
        }
    }

    /// Records the current end of the log in the [`EndMark`]. A failure is only logged, since it loses no record.
    pub(crate) fn mark_end(&mut self, note: Vec<u8>) {
        let next_index = self.next_index();
        if self.marked_index == Some(next_index) {
            return;
        }
        match (EndMark { next_index, note }).write(&self.files) {
            Ok(()) => self.marked_index = Some(next_index),
            Err(error) => tracing::warn!(%error, "the end of the log was not recorded"),
        }
    }

    /// Runs an operation unless an earlier one has failed permanently, and updates the meters.
    fn run<T>(
        &mut self,
        operation: impl FnOnce(&mut Self) -> Result<T, WalError>,
    ) -> Result<T, WalError> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        self.meters.set_working_since(Some(Instant::now()));
        let result = operation(self);
        self.meters.set_working_since(None);
        self.failed = result.as_ref().err().filter(|error| error.is_final()).cloned();
        self.report_size();
        result
    }

    /// Returns whether a batch needs a new segment. A batch that is longer than a segment gets its own.
    fn is_tail_full(&self, length: usize) -> bool {
        self.tail.end > HEAD_LEN && self.tail.end + length > self.limits.segment_bytes
    }

    /// Returns the zeros to write after a batch: none while `reserve` bytes remain, else the reserve and `extra` more.
    fn zeros_needed(&self, length: usize, reserve: usize, extra: usize) -> usize {
        if self.tail.end + length + reserve > self.tail.prepared { reserve + extra } else { 0 }
    }

    /// Writes a batch followed by `zeros`, in one write. Returns the link for the next batch.
    fn write_batch<'a>(
        &mut self,
        records: impl Iterator<Item = &'a [u8]>,
        zeros: usize,
    ) -> io::Result<ChainLink> {
        let Tail { segment, file, end, prepared, link } = &mut self.tail;
        self.buffer.clear();
        let next_link = batch::encode(&mut self.buffer, segment.number, *link, records);
        let length = self.buffer.len();
        self.buffer.resize(length + zeros, 0);
        let written = write_all(file.as_mut(), &self.buffer, *end as u64);
        if self.buffer.capacity() > self.limits.prepare_bytes {
            // Otherwise this buffer would be most of an idle log's memory.
            self.buffer = Vec::new();
        }
        written?;
        *prepared = (*end + length + zeros).max(*prepared);
        Ok(next_link)
    }

    /// As [`Writer::write_batch`]. After a failure, durably erases what was written: that may be the whole batch.
    fn write_or_undo<'a>(
        &mut self,
        records: impl Iterator<Item = &'a [u8]>,
        length: usize,
        zeros: usize,
    ) -> Result<ChainLink, WalError> {
        let error = match self.write_batch(records, zeros) {
            Ok(link) => return Ok(link),
            Err(error) => self.io_error("write", error),
        };
        let Tail { file, end, prepared, .. } = &mut self.tail;
        // Overwriting keeps the reserve allocated. A full copy-on-write file system can only truncate.
        let overwritten = vec![0; length.min(*prepared - *end)];
        if write_all(file.as_mut(), &overwritten, *end as u64).is_err() {
            *prepared = *end;
        }
        file.cut(*prepared as u64).map_err(|error| self.io_error("cut", error))?;
        self.sync().map_err(|error| self.io_error("sync", error))?;
        Err(error.not_written())
    }

    /// Syncs the batch that was just written, and moves past it. Returns the index of its first record.
    fn sync_batch(&mut self, length: usize, next_link: ChainLink) -> Result<u64, WalError> {
        self.sync().map_err(|error| self.io_error("sync", error))?;
        let first = self.next_index();
        self.tail.end += length;
        self.tail.link = next_link;
        self.meters.appended.fetch_add(next_link.index - first, Ordering::Relaxed);
        Ok(first)
    }

    fn sync(&mut self) -> io::Result<()> {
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

    /// Starts a new segment. The old one is already durable, because every batch is synced before the next.
    fn roll(&mut self, zeros: usize) -> Result<(), WalError> {
        let tail =
            create_segment(&self.files, self.tail.segment.number + 1, self.tail.link, zeros)?;
        self.release_zeros();
        self.replace_tail(tail);
        Ok(())
    }

    fn replace_tail(&mut self, tail: Tail) {
        let full = std::mem::replace(&mut self.tail, tail);
        self.sealed.push_back((full.segment, full.end as u64));
    }

    /// Frees the tail's preallocated zeros. This needs no sync, because the segment is valid with and without them.
    fn release_zeros(&mut self) {
        if self.tail.file.cut(self.tail.end as u64).is_ok() {
            self.tail.prepared = self.tail.end;
        }
    }

    fn remove_segments(&mut self, upto: u64) -> Result<(), WalError> {
        while self.can_purge(upto) {
            let path = self.sealed[0].0.path(&self.files);
            match self.files.fs.remove(&path) {
                Ok(()) => {}
                // An operator has already removed it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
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
            // Synced one by one: a power cut could keep a later removal and undo this one, and recovery rejects a gap.
            self.files.sync_directory()?;
        }
        Ok(())
    }

    fn io_error(&self, operation: &'static str, error: io::Error) -> WalError {
        WalError::io(operation, &self.tail.segment.path(&self.files), error)
    }

    fn report_size(&self) {
        let sealed: u64 = self.sealed.iter().map(|(_, bytes)| bytes).sum();
        self.meters.log_bytes.store(sealed + self.tail.end as u64, Ordering::Relaxed);
    }
}
