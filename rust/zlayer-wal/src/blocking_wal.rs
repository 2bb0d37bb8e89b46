//! The open log for callers that block anyway. They write and sync the log themselves, which saves
//! two thread switches.
//!
//! One caller at a time takes the writer and commits all queued records. The others wait, and share the next sync.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};

use crate::chain::Replay;
use crate::error::WalError;
use crate::fs::Lock;
use crate::limits::WalLimits;
use crate::log_dir::LogDir;
use crate::recover::{ReplayFrom, recover};
use crate::segment_writer::Records;
use crate::stats::{Meters, WalStats};
use crate::writer::Writer;

/// An open log without a thread. It has the same files and guarantees as [`Wal`](crate::Wal), but stays usable after a
/// failed write ([`WalError::NotWritten`]). A failed sync stops it permanently.
pub struct BlockingWal {
    state: Mutex<State>,
    writer_returned: Condvar,
    meters: Arc<Meters>,
    batch_bytes_max: usize,
}

/// A record that was passed to [`BlockingWal::enqueue`].
#[derive(Debug)]
pub struct QueuedRecord {
    bytes: Vec<u8>,
    outcome: OnceLock<Result<u64, WalError>>,
}

impl QueuedRecord {
    /// Returns the record.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the record's index once it is durable, or the error of its write. `None` while it is in flight.
    pub fn outcome(&self) -> Option<&Result<u64, WalError>> {
        self.outcome.get()
    }
}

struct State {
    /// `None` while a caller uses the writer, and after the log has stopped.
    writer: Option<Writer>,
    lock: Option<Box<dyn Lock>>,
    queued: VecDeque<Arc<QueuedRecord>>,
    last_durable: u64,
    /// Number of callers that wait for the writer.
    waiters: usize,
    stopped: Option<WalError>,
}

type Guard<'a> = MutexGuard<'a, State>;

impl State {
    fn check_open(&self) -> Result<(), WalError> {
        self.stopped.clone().map_or(Ok(()), Err)
    }

    /// Takes as many queued records as fit into a batch, and at least one.
    fn take_batch(&mut self, bytes_max: usize) -> Vec<Arc<QueuedRecord>> {
        let mut bytes = 0;
        let beyond = self.queued.iter().position(|record| {
            bytes += record.bytes.len();
            bytes > bytes_max
        });
        let count = beyond.map_or(self.queued.len(), |beyond| beyond.max(1));
        self.queued.drain(..count).collect()
    }

    fn fail_queued(&mut self, error: &WalError) {
        for record in self.queued.drain(..) {
            record.outcome.get_or_init(|| Err(error.clone()));
        }
    }
}

impl LogDir {
    /// As [`LogDir::recover_whole`], but starts no thread.
    ///
    /// # Errors
    /// As [`LogDir::recover`].
    pub fn recover_blocking(
        self,
        limits: WalLimits,
        replay: &mut Replay<'_>,
    ) -> Result<BlockingWal, WalError> {
        let Self { files, lock } = self;
        let meters = Arc::new(Meters::default());
        let mut writer = recover(files, limits, ReplayFrom::Oldest, Arc::clone(&meters), replay)?;
        writer.recover_parked(replay)?;
        writer.restore_reserve();
        let state = Mutex::new(State {
            last_durable: writer.next_index() - 1,
            writer: Some(writer),
            lock: Some(lock),
            queued: VecDeque::new(),
            waiters: 0,
            stopped: None,
        });
        let batch_bytes_max = limits.batch_bytes_max;
        Ok(BlockingWal { state, writer_returned: Condvar::new(), meters, batch_bytes_max })
    }
}

impl BlockingWal {
    /// Queues a record without waiting for the disk. The caller limits the record's length and calls
    /// [`BlockingWal::sync`] next, so the queue holds one record for each thread.
    ///
    /// The record is only written if `previous`, the record that it builds on, is written too.
    ///
    /// # Errors
    /// The error of `previous`, or the error that stopped the log.
    pub fn enqueue(
        &self,
        bytes: Vec<u8>,
        previous: Option<&QueuedRecord>,
    ) -> Result<Arc<QueuedRecord>, WalError> {
        let mut state = self.state();
        state.check_open()?;
        if let Some(Err(error)) = previous.and_then(QueuedRecord::outcome) {
            return Err(error.clone());
        }
        let record = Arc::new(QueuedRecord { bytes, outcome: OnceLock::new() });
        state.queued.push_back(Arc::clone(&record));
        Ok(record)
    }

    /// Waits until a queued record is durable, and returns its index.
    ///
    /// # Errors
    /// [`WalError::NotWritten`] if the record is not on disk. After any other error, the record may be on disk or not.
    pub fn sync(&self, record: &QueuedRecord) -> Result<u64, WalError> {
        let mut state = self.state();
        loop {
            if let Some(outcome) = record.outcome() {
                return outcome.clone();
            }
            state = self.commit_or_wait(state);
        }
    }

    /// Returns the index of the newest durable record.
    ///
    /// # Errors
    /// The error that stopped the log.
    pub fn last_index(&self) -> Result<u64, WalError> {
        let state = self.state();
        state.check_open().map(|()| state.last_durable)
    }

    /// Commits a small record ahead of any queued ones, then removes the full segments that have no record above
    /// `obsolete_up_to`. Returns the index of the log's last record.
    ///
    /// This also works on a full disk. The record may use the reserve that queued records leave, whose last quarter is
    /// kept for a record that makes a segment obsolete. Beyond that, `summary` is parked instead, which needs no space.
    /// It must have the effect of all records that were passed here since the last queued one, including `record`, and
    /// fit into a sector.
    ///
    /// # Errors
    /// As [`BlockingWal::sync`].
    pub fn commit_and_purge(
        &self,
        record: &[u8],
        summary: &[Vec<u8>],
        obsolete_up_to: u64,
    ) -> Result<u64, WalError> {
        self.with_writer(|writer| {
            let frees_space =
                writer.can_purge(obsolete_up_to) || obsolete_up_to + 1 == writer.next_index();
            let reserve_min = if frees_space { 0 } else { writer.reserve_bytes() / 4 };
            let committed = match writer.parked() {
                None => Some(writer.commit_or_undo(std::iter::once(record), reserve_min)),
                Some(_) if frees_space => {
                    Some(writer.commit_or_undo(summary.iter().map(Vec::as_slice), reserve_min))
                }
                // The disk was full, and another attempt would cost two more syncs.
                Some(_) => None,
            };
            match committed {
                Some(Ok(_)) => {}
                Some(Err(error)) if error.is_final() => return Err(error),
                Some(Err(refusal)) => writer
                    .park(summary)
                    .map_err(|error| if error.is_final() { error } else { refusal })?,
                None => writer.park(summary)?,
            }
            writer.purge(obsolete_up_to)?;
            Ok(writer.next_index() - 1)
        })
    }

    /// Removes the full segments that have no record above `upto`.
    ///
    /// # Errors
    /// The error that stopped the log.
    pub fn purge(&self, upto: u64) -> Result<(), WalError> {
        self.with_writer(|writer| writer.purge(upto))
    }

    /// Replaces all segments by one that holds `records`, which take about `bytes_estimate`. A crash can leave older
    /// segments before the new one, so the records must give the same state with and without those.
    ///
    /// # Errors
    /// [`WalError::NotWritten`] if nothing was changed, or the error that stopped the log.
    pub fn compact(&self, records: &mut Records<'_>, bytes_estimate: u64) -> Result<(), WalError> {
        self.with_writer(|writer| writer.compact(records, bytes_estimate))
    }

    /// Records how far the log reaches, so that it is rejected if it is later found shorter. [`LogDir::salvage`]
    /// passes `note` back. Does nothing after the log has stopped.
    pub fn mark_end(&self, note: Vec<u8>) {
        let _ = self.with_writer(|writer| {
            let unparked = writer.unpark();
            if !unparked.as_ref().is_err_and(WalError::is_final) {
                writer.mark_end(note);
            }
            unparked
        });
    }

    /// Returns [`WalStats::log_bytes`] without taking a lock.
    pub fn log_bytes(&self) -> u64 {
        self.meters.log_bytes.load(Ordering::Relaxed)
    }

    /// Returns the counters of the log.
    pub fn stats(&self) -> WalStats {
        WalStats { waiting: self.state().queued.len() as u64, ..self.meters.read() }
    }

    /// Writes the queued records, then stops the log and unlocks the directory. Idempotent.
    pub fn stop(&self) {
        let mut state = self.state();
        while state.stopped.is_none() {
            if state.queued.is_empty() && state.writer.is_some() {
                state.writer = None;
                state.lock = None;
                state.stopped = Some(WalError::ShutDown);
            } else {
                state = self.commit_or_wait(state);
            }
        }
    }

    fn state(&self) -> Guard<'_> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wait<'a>(&self, mut state: Guard<'a>) -> Guard<'a> {
        state.waiters += 1;
        state = self.writer_returned.wait(state).unwrap_or_else(PoisonError::into_inner);
        state.waiters -= 1;
        state
    }

    fn commit_or_wait<'a>(&'a self, mut state: Guard<'a>) -> Guard<'a> {
        let Some(writer) = state.writer.take() else { return self.wait(state) };
        let batch = state.take_batch(self.batch_bytes_max);
        let (mut state, result) = self.run_unlocked(state, writer, |writer| {
            writer.unpark()?;
            writer.commit_or_undo(batch.iter().map(|record| record.bytes()), writer.reserve_bytes())
        });
        for (record, offset) in batch.iter().zip(0..) {
            record.outcome.get_or_init(|| result.clone().map(|first| first + offset));
        }
        if let Err(error) = &result {
            // Later records may build on the failed ones.
            state.fail_queued(error);
        }
        state
    }

    /// Waits for the writer, and runs `job` on it.
    fn with_writer<T>(
        &self,
        job: impl FnOnce(&mut Writer) -> Result<T, WalError>,
    ) -> Result<T, WalError> {
        let mut state = self.state();
        loop {
            state.check_open()?;
            if let Some(writer) = state.writer.take() {
                return self.run_unlocked(state, writer, job).1;
            }
            state = self.wait(state);
        }
    }

    /// Runs `job` with the state unlocked. Then returns the writer to the state, or stops the log after a final error.
    fn run_unlocked<'a, T>(
        &'a self,
        state: Guard<'a>,
        mut writer: Writer,
        job: impl FnOnce(&mut Writer) -> Result<T, WalError>,
    ) -> (Guard<'a>, Result<T, WalError>) {
        drop(state);
        let result = catch_unwind(AssertUnwindSafe(|| job(&mut writer)))
            .unwrap_or_else(|panic| Err(WalError::panicked(panic.as_ref())));
        let mut state = self.state();
        match &result {
            Err(error) if error.is_final() => {
                // The directory stays locked: this process could read back cached pages that are not on disk.
                std::mem::forget(state.lock.take());
                state.fail_queued(error);
                state.stopped = Some(error.clone());
            }
            _ => {
                state.last_durable = writer.next_index() - 1;
                state.writer = Some(writer);
            }
        }
        // A notification is a system call even if no thread waits.
        if state.waiters > 0 {
            self.writer_returned.notify_all();
        }
        (state, result)
    }
}
