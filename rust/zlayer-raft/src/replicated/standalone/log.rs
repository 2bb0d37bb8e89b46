//! The standalone log: validates each call, makes its record durable, and then applies the record in memory.
//!
//! Memory holds only durable contents, so a failed write needs no rollback. Appends wait for the disk without the lock,
//! and share syncs. All other changes hold the lock until they are durable.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use zlayer_wal::{BlockingWal, LogDir, LogReader, QueuedRecord, RealFs, WalError, WalLimits};

use super::checks::{self, Tip};
use super::compaction::{CompactionPolicy, Usage};
use super::contents::{Contents, Image, Loader, make_vote, owner, term_and_candidate};
use super::entry::{self, position};
use super::error::Result;
use super::error::StandaloneError::{Backup, Invalid, Open, ReadOnly};
use super::packed_entries::PackedEntries;
use crate::replicated::storage::log_record::{self, LogHeader};
use crate::replicated::types::LogId;

/// Bytes of a compacted segment besides its entries: the head, and a page for the first records.
const SEGMENT_OVERHEAD: u64 = 8 << 10;

/// A durable log of entries and a vote. Threads may share it. No call returns data that a crash could undo.
pub struct StandaloneLog {
    storage: Storage,
    state: Mutex<State>,
}

enum Storage {
    Writable { wal: Box<BlockingWal>, bytes_max: u64 },
    ReadOnly { disk_bytes: u64 },
}

#[derive(Default)]
struct State {
    contents: Contents,
    /// Appends that are queued or being written, oldest first.
    in_flight: VecDeque<InFlight>,
    compaction: CompactionPolicy,
    is_closed: bool,
}

struct InFlight {
    record: Arc<QueuedRecord>,
    /// The end of the log once this append is durable.
    tip: Tip,
}

/// A purge, a truncation or a vote.
struct Change {
    record: Vec<u8>,
    /// The header afterwards. Its `store` is the last record that is obsolete then.
    header: LogHeader,
    /// The last entry afterwards, even if it is purged.
    last: Option<LogId>,
}

impl Change {
    /// Returns records with the effect of this change, and of all others since the last append.
    fn summary(&self) -> [Vec<u8>; 2] {
        [
            log_record::encode_header(&self.header, None),
            log_record::encode_truncate(self.last.as_ref(), None),
        ]
    }
}

#[allow(clippy::missing_errors_doc, reason = "`StandaloneError` describes them for all calls")]
impl StandaloneLog {
    /// Opens the log in `dir`, or creates one if `dir` is empty or missing. Appends may fill it up to `bytes_max`.
    pub fn open(dir: &Path, bytes_max: u64) -> Result<Self> {
        let (wal, contents) = recover(dir).map_err(Open)?;
        Ok(Self::new(Storage::Writable { wal: Box::new(wal), bytes_max }, contents))
    }

    /// Reads the log in `dir` as it is now, without locking or changing it. Later writes are not seen.
    pub fn open_read_only(dir: &Path) -> Result<Self> {
        let reader = LogReader::new(Arc::new(RealFs::default()), dir.to_owned(), owner());
        let loaded = reader.retry_while_changing(|| Loader::read(&reader, dir));
        let (contents, disk_bytes) = loaded.map_err(Open)?;
        Ok(Self::new(Storage::ReadOnly { disk_bytes }, contents))
    }

    fn new(storage: Storage, contents: Contents) -> Self {
        Self { storage, state: Mutex::new(State { contents, ..State::default() }) }
    }

    /// Appends `(term, data)` pairs atomically, and returns the last index. The first pair must get `index`, if given.
    pub fn append(&self, batch: &[(u64, &[u8])], index: Option<u64>) -> Result<u64> {
        let (wal, bytes_max) = self.writable()?;
        loop {
            let mut state = self.lock_open()?;
            let mut checked = state.tip().extend(batch, index, bytes_max);
            if checked.is_err() || batch.is_empty() {
                // This result has no record of its own, and must not depend on appends that can still fail.
                state.finish_appends(wal)?;
                checked = state.tip().extend(batch, index, bytes_max);
            }
            let (entries, tip) = checked?;
            if entries.is_empty() {
                return Ok(tip.index);
            }
            let previous = state.in_flight.back().map(|append| &*append.record);
            let record = wal.enqueue(entry::encode(&entries), previous)?;
            state.in_flight.push_back(InFlight { record: Arc::clone(&record), tip });
            drop(state);

            let synced = wal.sync(&record);
            let mut state = self.lock();
            state.apply_finished()?;
            state.compaction.record_append(synced.is_ok());
            let has_freed_space = state.compact_if_due(wal);
            match synced {
                Err(WalError::NotWritten(_)) if has_freed_space => {}
                synced => return Ok(synced.map(|_| tip.index)?),
            }
        }
    }

    /// Returns the entries from `start` to before `stop`, while their data fits into `data_max` bytes. The first entry
    /// is returned whatever its size.
    pub fn read(
        &self,
        start: Option<u64>,
        stop: Option<u64>,
        data_max: Option<u64>,
    ) -> Result<PackedEntries> {
        let contents = &self.lock_open()?.contents;
        let start = start.unwrap_or_else(|| contents.first_index());
        if start < contents.first_index() {
            return Err(checks::not_in_log(contents, start));
        }
        let wanted = start..stop.unwrap_or(u64::MAX);
        Ok(contents.entries().slice(&wanted, data_max.unwrap_or(u64::MAX)))
    }

    /// Returns the term of an entry, or of the last purged one.
    pub fn term_at(&self, index: u64) -> Result<u64> {
        checks::term_at(&self.lock_open()?.contents, index)
    }

    /// Returns the first and the last index. In an empty log, the last is one below the first.
    pub fn bounds(&self) -> Result<(u64, u64)> {
        let contents = &self.lock_open()?.contents;
        Ok((contents.first_index(), Tip::new(contents).index))
    }

    /// Removes the entries after `index`.
    pub fn truncate_after(&self, index: u64) -> Result<()> {
        self.change(|contents, _| {
            if index >= Tip::new(contents).index {
                return Ok(None);
            }
            let after = position(checks::term_at(contents, index)?, index);
            let record = log_record::encode_truncate(Some(&after), None);
            Ok(Some(Change { record, header: contents.header, last: Some(after) }))
        })
    }

    /// Removes the entries up to and including `index`. If `term` is given, `index` may lie beyond the end of the log,
    /// as the last index of a snapshot can.
    pub fn purge_through(&self, index: u64, term: Option<u64>) -> Result<()> {
        self.change(|contents, next_record| {
            if index < contents.first_index() {
                return Ok(None);
            }
            let purged = Some(position(checks::purge_term(contents, index, term)?, index));
            let oldest_needed = contents.entries().record_of(index + 1).unwrap_or(next_record);
            // After a compaction, the entries in memory still have the lower numbers of their original records.
            let store = contents.header.store.max(oldest_needed - 1);
            let header = LogHeader { store, purged, ..contents.header };
            let last =
                if index < Tip::new(contents).index { contents.last_log_id() } else { purged };
            Ok(Some(Change { record: log_record::encode_header(&header, None), header, last }))
        })
    }

    /// Stores the current term, and the candidate that received the vote in that term.
    pub fn save_vote(&self, term: u64, candidate: Option<u64>) -> Result<()> {
        let vote = make_vote(term, candidate);
        let record = log_record::encode_vote(&vote, None);
        self.change(|contents, _| {
            let header = LogHeader { vote: Some(vote), ..contents.header };
            Ok(Some(Change { record, header, last: contents.last_log_id() }))
        })
    }

    /// Returns the term and the candidate that were stored last; term 0 in a new log.
    pub fn vote(&self) -> Result<(u64, Option<u64>)> {
        Ok(term_and_candidate(self.lock_open()?.contents.header.vote))
    }

    /// Writes the current contents as a closed log into `dir`, which must be empty or missing. Other calls continue
    /// meanwhile.
    pub fn backup(&self, dir: &Path) -> Result<()> {
        let image = Image::new(&self.lock_open()?.contents);
        let existed = dir.exists();
        let records = &mut image.records(1);
        let note = image.end_note();
        zlayer_wal::export(Arc::new(RealFs::default()), dir.to_owned(), owner(), records, note)
            .map_err(|error| {
                if !existed {
                    // An empty directory would open as a new log.
                    let _ = std::fs::remove_dir(dir);
                }
                Backup(error)
            })
    }

    /// Returns counters with their names.
    pub fn stats(&self) -> Result<[(&'static str, u64); 3]> {
        let bytes = self.lock_open()?.contents.bytes();
        let (disk_bytes, syncs) = match &self.storage {
            Storage::Writable { wal, .. } => (wal.log_bytes(), wal.stats().fsync.count),
            Storage::ReadOnly { disk_bytes } => (*disk_bytes, 0),
        };
        Ok([("bytes", bytes), ("disk_bytes", disk_bytes), ("syncs", syncs)])
    }

    /// Completes the appends of other threads, frees the entries and unlocks the directory. Idempotent.
    pub fn close(&self) {
        let mut state = self.lock();
        if let Storage::Writable { wal, .. } = &self.storage {
            if state.finish_appends(wal).is_ok() {
                wal.mark_end(Image::new(&state.contents).end_note());
            }
            wal.stop();
        }
        *state = State { is_closed: true, ..State::default() };
    }

    fn writable(&self) -> Result<(&BlockingWal, u64)> {
        match &self.storage {
            Storage::Writable { wal, bytes_max } => Ok((wal.as_ref(), *bytes_max)),
            Storage::ReadOnly { .. } => self.lock_open().and(Err(ReadOnly)),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the state and brings it up to date. Fails if the log was closed or has failed permanently.
    fn lock_open(&self) -> Result<MutexGuard<'_, State>> {
        let mut state = self.lock();
        if let Storage::Writable { wal, .. } = &self.storage {
            wal.last_index()?;
        }
        if state.is_closed {
            return Err(WalError::ShutDown.into());
        }
        state.apply_finished()?;
        Ok(state)
    }

    /// Makes a change other than an append. `plan` receives the contents and the number of the next record. It returns
    /// `None` if there is nothing to do.
    fn change(&self, plan: impl FnOnce(&Contents, u64) -> Result<Option<Change>>) -> Result<()> {
        let (wal, _) = self.writable()?;
        let mut state = self.lock_open()?;
        state.finish_appends(wal)?;
        if let Some(change) = plan(&state.contents, wal.last_index()? + 1)? {
            let number =
                wal.commit_and_purge(&change.record, &change.summary(), change.header.store)?;
            state.contents.replay(number, &change.record).map_err(Invalid)?;
            state.compact_if_due(wal);
        }
        Ok(())
    }
}

impl Drop for StandaloneLog {
    fn drop(&mut self) {
        self.close();
    }
}

impl State {
    fn tip(&self) -> Tip {
        self.in_flight.back().map_or_else(|| Tip::new(&self.contents), |append| append.tip)
    }

    /// Applies the appends that have become durable, and forgets those that have failed.
    fn apply_finished(&mut self) -> Result<()> {
        while let Some(InFlight { record, .. }) = self.in_flight.front() {
            match record.outcome() {
                None => break,
                Some(Ok(number)) => {
                    self.contents.replay(*number, record.bytes()).map_err(Invalid)?;
                }
                Some(Err(_)) => {}
            }
            self.in_flight.pop_front();
        }
        Ok(())
    }

    /// Waits for all appends in flight, and applies them.
    fn finish_appends(&mut self, wal: &BlockingWal) -> Result<()> {
        if let Some(last) = self.in_flight.back() {
            // The thread that made the append reports its failure.
            let _ = wal.sync(&last.record);
        }
        self.apply_finished()
    }

    /// Rewrites the log if too much of it is obsolete. Returns whether it was rewritten. A failure is no error of the
    /// caller, whose own change is already durable.
    fn compact_if_due(&mut self, wal: &BlockingWal) -> bool {
        let usage = Usage { live: self.contents.bytes(), disk: wal.log_bytes() };
        if !self.compaction.is_due(usage) || self.finish_appends(wal).is_err() {
            return false;
        }
        let Ok(last_record) = wal.last_index() else { return false };
        let image = Image::new(&self.contents);
        let compacted =
            wal.compact(&mut image.records(last_record + 1), usage.live + SEGMENT_OVERHEAD);
        match &compacted {
            Ok(()) => self.contents.header.store = last_record,
            Err(error) => tracing::warn!(%error, "the log could not be compacted"),
        }
        // Old segments that can't be removed count as a failure too, or each call would add another copy.
        let has_shrunk = compacted.is_ok() && wal.log_bytes() < usage.disk;
        self.compaction.record_compaction(Usage { disk: wal.log_bytes(), ..usage }, has_shrunk);
        has_shrunk
    }
}

/// Locks and recovers the log in `dir`, or creates one.
fn recover(dir: &Path) -> std::result::Result<(BlockingWal, Contents), WalError> {
    let locked = LogDir::open_checked(Arc::new(RealFs::default()), dir.to_owned(), owner())?;
    let mut loader = Loader::default();
    let wal = locked.recover_blocking(WalLimits::default(), &mut |number, record| {
        loader.replay(number, record)
    })?;
    let mut contents = loader.finish(dir, wal.last_index()?)?;
    if contents.has_header() {
        // Completes a purge or a compaction that a crash has interrupted.
        wal.purge(contents.header.store)?;
    } else {
        let header = log_record::encode_header(&contents.header, None);
        contents.set_header_record(wal.commit_and_purge(
            &header,
            std::slice::from_ref(&header),
            0,
        )?);
    }
    // Once the mark's file exists, closing can overwrite it even on a full disk.
    wal.mark_end(Image::new(&contents).end_note());
    Ok((wal, contents))
}
