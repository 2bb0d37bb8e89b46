//! The open log: appending, purging, stopping.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{Builder, JoinHandle, ThreadId, current};
use std::time::Duration;

use crate::chain::Replay;
use crate::error::{AppendError, WalError};
use crate::group_commit;
use crate::limits::WalLimits;
use crate::log_dir::LogDir;
use crate::queue::{Completion, Queue};
use crate::recover::{ReplayFrom, recover};
use crate::stats::{Meters, WalStats};

/// An open log. Dropping it stops it.
pub struct Wal {
    queue: Arc<Queue>,
    meters: Arc<Meters>,
    record_bytes_max: usize,
    first_index: u64,
    thread: Mutex<Option<JoinHandle<()>>>,
    thread_id: ThreadId,
}

impl LogDir {
    /// Opens the log: passes `replay` each record behind the index `after`, in order, then starts the log's thread. If
    /// `replay` refuses a record, opening fails.
    ///
    /// # Errors
    /// [`WalError`], naming the file. The directory is unlocked then.
    pub fn recover(
        self,
        limits: WalLimits,
        after: u64,
        replay: &mut Replay<'_>,
    ) -> Result<Wal, WalError> {
        self.open_log(limits, ReplayFrom::After(after), replay)
    }

    /// As [`LogDir::recover`], but passes `replay` every record that is there, from the oldest on: for a log whose own
    /// records tell where it begins.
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
        let queue = Arc::new(Queue::new(limits.queue_records_max, limits.queue_bytes_max));
        let thread = {
            let queue = Arc::clone(&queue);
            Builder::new()
                .name("zlayer-wal".into())
                .spawn(move || group_commit::run(writer, &queue, lock, limits.batch_bytes_max))
                .map_err(|error: io::Error| WalError::io("start a thread for", &dir, error))?
        };
        let record_bytes_max = limits.record_bytes_max.min(limits.queue_bytes_max);
        let thread_id = thread.thread().id();
        let thread = Mutex::new(Some(thread));
        Ok(Wal { queue, meters, record_bytes_max, first_index, thread, thread_id })
    }
}

impl Wal {
    /// Appends a record. `done` is called once, on the log's thread, in the order of the appends: with the record's
    /// index when it is durable, or with the error that ended the log. `done` must not block, nor wait for another
    /// append. Indexes count from 1, without holes. Never blocks; may be called from any thread.
    ///
    /// # Errors
    /// [`AppendError`]: the record was not taken, and `done` is not called.
    pub fn append(
        &self,
        record: Vec<u8>,
        done: impl FnOnce(Result<u64, WalError>) + Send + 'static,
    ) -> Result<(), AppendError> {
        let (bytes, max) = (record.len(), self.record_bytes_max);
        if bytes > max {
            return Err(AppendError::TooLarge { bytes, max });
        }
        self.queue.append(record, Completion::new(done))
    }

    /// Returns whether waiting for room for a record of so many bytes is of no use: there is room now, or the record
    /// will be refused in any case, for its length or because the log has ended.
    pub fn has_room(&self, bytes: usize) -> bool {
        bytes > self.record_bytes_max || self.queue.has_room(bytes)
    }

    /// Purges the records up to `upto`, after the appends before this call. Only whole segments are removed, so some
    /// of the records may stay. A durable snapshot must cover them.
    pub fn purge(&self, upto: u64) {
        self.queue.purge(upto);
    }

    /// Returns the index that the first record appended after opening gets.
    pub fn first_index(&self) -> u64 {
        self.first_index
    }

    /// Returns how long the write and sync that go on now have taken so far; zero if there are none.
    pub fn writing_for(&self) -> Duration {
        self.meters.working_for()
    }

    /// Returns the counters of the log.
    pub fn stats(&self) -> WalStats {
        WalStats { waiting: self.queue.waiting(), ..self.meters.read() }
    }

    /// Returns why the log ended; `None` while it runs.
    pub fn failure(&self) -> Option<WalError> {
        self.queue.failure()
    }

    /// Writes what waits, then ends the log and unlocks the directory. Blocks until then, unless a callback calls it.
    /// May be called again.
    pub fn stop(&self) {
        self.queue.close();
        if current().id() == self.thread_id {
            return;
        }
        // Locked until the thread has ended, so that other callers wait, too.
        let mut thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(thread) = thread.take() {
            // The thread catches its panics and reports them to the callbacks.
            let _ = thread.join();
        }
    }
}

impl Drop for Wal {
    fn drop(&mut self) {
        self.stop();
    }
}
