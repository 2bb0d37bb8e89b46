//! The open log with its own writer thread.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{Builder, JoinHandle, ThreadId, current};
use std::time::Duration;

use crate::chain::Replay;
use crate::error::{AppendError, WalError};
use crate::fs::Lock;
use crate::group_commit;
use crate::limits::WalLimits;
use crate::log_dir::LogDir;
use crate::queue::{Completion, Queue};
use crate::recover::{ReplayFrom, recover};
use crate::stats::{Meters, WalStats};

/// The thread of a log. After a full disk, its result is the directory's lock.
type LogThread = JoinHandle<Option<Box<dyn Lock>>>;

/// An open log. Dropping it stops it.
pub struct Wal {
    queue: Arc<Queue>,
    meters: Arc<Meters>,
    record_bytes_max: usize,
    first_index: u64,
    thread: Mutex<Option<LogThread>>,
    thread_id: ThreadId,
}

impl LogDir {
    /// Passes each record after the index `after` to `replay`, in order, and then starts the log's thread. Fails if
    /// `replay` rejects a record.
    ///
    /// # Errors
    /// A [`WalError`] that names the file. The directory is then unlocked.
    pub fn recover(
        self,
        limits: WalLimits,
        after: u64,
        replay: &mut Replay<'_>,
    ) -> Result<Wal, WalError> {
        self.open_log(limits, ReplayFrom::After(after), replay)
    }

    /// As [`LogDir::recover`], but replays all stored records. Use this if the records themselves say where the log
    /// starts.
    ///
    /// # Errors
    /// As [`LogDir::recover`].
    pub fn recover_whole(
        self,
        limits: WalLimits,
        replay: &mut Replay<'_>,
    ) -> Result<Wal, WalError> {
        self.open_log(limits, ReplayFrom::Oldest, replay)
    }

    fn open_log(
        self,
        limits: WalLimits,
        from: ReplayFrom,
        replay: &mut Replay<'_>,
    ) -> Result<Wal, WalError> {
        let Self { files, lock } = self;
        let dir = files.dir.clone();
        let meters = Arc::new(Meters::default());
        let writer = recover(files, limits, from, Arc::clone(&meters), replay)?;
        let first_index = writer.next_index();
        let queue = Arc::new(Queue::new(writer, limits.queue_records_max, limits.queue_bytes_max));
        let thread = {
            let queue = Arc::clone(&queue);
            Builder::new()
                .name("zlayer-wal".into())
                .spawn(move || group_commit::run(&queue, lock, limits.batch_bytes_max))
                .map_err(|error: io::Error| WalError::io("start a thread for", &dir, error))?
        };
        let record_bytes_max = limits.record_bytes_max.min(limits.queue_bytes_max);
        let thread_id = thread.thread().id();
        let thread = Mutex::new(Some(thread));
        Ok(Wal { queue, meters, record_bytes_max, first_index, thread, thread_id })
    }
}

impl Wal {
    /// Queues a record without blocking; any thread may call this. `done` is called once on the log's thread, in the
    /// order of the appends. It receives the record's index once the record is durable, or the error that stopped the
    /// log. `done` must not block or wait for another append. Indexes count from 1, without gaps.
    ///
    /// # Errors
    /// [`AppendError`] if the record was rejected. `done` is then not called.
    pub fn append(
        &self,
        record: Vec<u8>,
        done: impl FnOnce(Result<u64, WalError>) + Send + 'static,
    ) -> Result<(), AppendError> {
        self.check_length(record.len())?;
        self.queue.append(record, Completion::new(done))
    }

    /// As [`Wal::append`], for a thread that may wait for the disk. If the log is idle, this thread writes and syncs
    /// the record and calls `done`, which saves two thread switches. `done` must not stop the log.
    ///
    /// # Errors
    /// As [`Wal::append`].
    pub fn append_in_caller(
        &self,
        record: Vec<u8>,
        done: impl FnOnce(Result<u64, WalError>) + Send + 'static,
    ) -> Result<(), AppendError> {
        self.check_length(record.len())?;
        let done = Completion::new(done);
        let Some(writer) = self.queue.borrow_writer() else {
            return self.queue.append(record, done);
        };
        group_commit::commit_alone(&self.queue, writer, &record, done);
        Ok(())
    }

    fn check_length(&self, bytes: usize) -> Result<(), AppendError> {
        let max = self.record_bytes_max;
        if bytes > max { Err(AppendError::TooLarge { bytes, max }) } else { Ok(()) }
    }

    /// Returns false if a record of this length would be rejected only because the queue is full, so that waiting can
    /// help.
    pub fn has_capacity(&self, bytes: usize) -> bool {
        bytes > self.record_bytes_max || self.queue.has_capacity(bytes)
    }

    /// Purges the records up to `upto`, once all earlier appends are written. A durable snapshot must cover them. Only
    /// complete segments are removed, so some of the records may remain.
    pub fn purge(&self, upto: u64) {
        self.queue.purge(upto);
    }

    /// Returns the index of the first record that is appended after opening.
    pub fn first_index(&self) -> u64 {
        self.first_index
    }

    /// Returns how long the current write and sync have been running; zero if the log is idle.
    pub fn current_write_duration(&self) -> Duration {
        self.meters.current_operation_duration()
    }

    /// Returns the counters of the log.
    pub fn stats(&self) -> WalStats {
        WalStats { waiting: self.queue.waiting(), ..self.meters.read() }
    }

    /// Returns the error that stopped the log; `None` while it runs.
    pub fn failure(&self) -> Option<WalError> {
        self.queue.failure()
    }

    /// Writes the queued records, then stops the log and unlocks the directory. Blocks until that is done, unless
    /// called from a callback. Idempotent.
    pub fn stop(&self) {
        self.queue.close();
        if current().id() == self.thread_id {
            return;
        }
        // The mutex is held during the join, so that concurrent callers wait too.
        let mut thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(thread) = thread.take() {
            // The thread catches its panics and reports them to the callbacks.
            drop(thread.join());
        }
    }
}

impl Drop for Wal {
    fn drop(&mut self) {
        self.stop();
    }
}
