//! The open log for callers that wait anyway: they write and sync it themselves, which saves two switches of thread.
//!
//! One caller at a time has the writer, and commits all records that are queued. The others wait, and share the next sync.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use crate::error::WalError;
use crate::fs::Lock;
use crate::limits::WalLimits;
use crate::log_dir::LogDir;
use crate::recover::{Replay, ReplayFrom, recover};
use crate::stats::{Meters, WalStats};
use crate::writer::Writer;

/// An open log without a thread. Its files and promises are those of [`Wal`](crate::Wal).
pub struct BlockingWal {
    state: Mutex<State>,
    writer_returned: Condvar,
    meters: Arc<Meters>,
    batch_bytes_max: usize,
}

struct State {
    /// `None` while a caller works with it, and after the end.
    writer: Option<Writer>,
    lock: Option<Box<dyn Lock>>,
    queued: VecDeque<Vec<u8>>,
    last_queued: u64,
    last_durable: u64,
    /// Number of callers that wait for the writer.
    waiters: usize,
    ended: Option<WalError>,
}

type Guard<'a> = MutexGuard<'a, State>;

impl State {
    fn check_open(&self) -> Result<(), WalError> {
        self.ended.clone().map_or(Ok(()), Err)
    }

    /// Takes as many of the queued records as a batch may hold, and the first in any case.
    fn take_batch(&mut self, bytes_max: usize) -> Vec<Vec<u8>> {
        let mut bytes = 0;
        let beyond = self.queued.iter().position(|record| {
            bytes += record.len();
            bytes > bytes_max
        });
        let count = beyond.map_or(self.queued.len(), |beyond| beyond.max(1));
        self.queued.drain(..count).collect()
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
        let writer = recover(files, limits, ReplayFrom::Oldest, Arc::clone(&meters), replay)?;
        let last = writer.next_index() - 1;
        let state = Mutex::new(State {
            writer: Some(writer),
            lock: Some(lock),
            queued: VecDeque::new(),
            last_queued: last,
            last_durable: last,
            waiters: 0,
            ended: None,
        });
        let batch_bytes_max = limits.batch_bytes_max;
        Ok(BlockingWal { state, writer_returned: Condvar::new(), meters, batch_bytes_max })
    }
}

impl BlockingWal {
    /// Queues a record, and returns its index. Never waits for the disk. The caller bounds the record's length, and
    /// calls [`BlockingWal::sync`] next, so the queue holds one record for each thread.
    ///
    /// # Errors
    /// The error that ended the log.
    pub fn enqueue(&self, record: Vec<u8>) -> Result<u64, WalError> {
        let mut state = self.state();
        state.check_open()?;
        state.queued.push_back(record);
        state.last_queued += 1;
        Ok(state.last_queued)
    }

    /// Returns the index of the newest record, durable or not.
    ///
    /// # Errors
    /// The error that ended the log.
    pub fn last_index(&self) -> Result<u64, WalError> {
        let state = self.state();
        state.check_open().map(|()| state.last_queued)
    }

    /// Returns when the records up to `upto` are durable.
    ///
    /// # Errors
    /// The error that ended the log before that. The records may be on the disk or not.
    pub fn sync(&self, upto: u64) -> Result<(), WalError> {
        let mut state = self.state();
        while state.last_durable < upto.min(state.last_queued) {
            state.check_open()?;
            state = self.commit_or_wait(state);
        }
        Ok(())
    }

    /// Removes the full segments whose records are all at or below `upto`.
    ///
    /// # Errors
    /// The error that ended the log.
    pub fn purge(&self, upto: u64) -> Result<(), WalError> {
        let mut state = self.state();
        loop {
            state.check_open()?;
            if let Some(writer) = state.writer.take() {
                return self.work(state, writer, |writer| writer.purge(upto)).check_open();
            }
            state = self.wait(state);
        }
    }

    /// Returns the counters of the log.
    pub fn stats(&self) -> WalStats {
        WalStats { waiting: self.state().queued.len() as u64, ..self.meters.read() }
    }

    /// Writes what is queued, then ends the log and unlocks the directory. May be called again.
    pub fn stop(&self) {
        let mut state = self.state();
        while state.ended.is_none() {
            if state.queued.is_empty() && state.writer.is_some() {
                state.writer = None;
                state.lock = None;
                state.ended = Some(WalError::ShutDown);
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
        self.work(state, writer, |writer| writer.commit(batch.iter().map(Vec::as_slice)).map(drop))
    }

    /// Runs `job` with the state unlocked. Then returns the writer to the state, or ends the log.
    fn work<'a>(
        &'a self,
        state: Guard<'a>,
        mut writer: Writer,
        job: impl FnOnce(&mut Writer) -> Result<(), WalError>,
    ) -> Guard<'a> {
        drop(state);
        let result = catch_unwind(AssertUnwindSafe(|| job(&mut writer)))
            .unwrap_or_else(|panic| Err(WalError::panicked(panic.as_ref())));
        let mut state = self.state();
        match result {
            Ok(()) => {
                state.last_durable = writer.next_index() - 1;
                state.writer = Some(writer);
            }
            Err(error) => {
                // The directory stays locked: this process can't trust what it would read back.
                std::mem::forget(state.lock.take());
                state.queued.clear();
                state.ended = Some(error);
            }
        }
        // A notification is a system call even if nobody waits.
        if state.waiters > 0 {
            self.writer_returned.notify_all();
        }
        state
    }
}
