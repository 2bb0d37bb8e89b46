//! The bounded queue between appending threads and the log's thread. It also keeps the writer while no thread uses it.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use crate::error::{AppendError, WalError};
use crate::writer::Writer;

type Callback = Box<dyn FnOnce(Result<u64, WalError>) + Send>;

/// A record's callback. It is called exactly once, even if the log's thread panics.
pub(crate) struct Completion(Option<Callback>);

impl Completion {
    pub(crate) fn new(callback: impl FnOnce(Result<u64, WalError>) + Send + 'static) -> Self {
        Self(Some(Box::new(callback)))
    }

    pub(crate) fn finish(mut self, result: Result<u64, WalError>) {
        if let Some(callback) = self.0.take() {
            callback(result);
        }
    }

    /// Drops the callback without calling it, because the record was rejected.
    fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        if let Some(callback) = self.0.take() {
            // Only reached while the thread unwinds, where a second panic would abort the process.
            let lost = Err(WalError::Panicked("before this record was done".into()));
            let _ = catch_unwind(AssertUnwindSafe(|| callback(lost)));
        }
    }
}

/// A job for the log's thread.
pub(crate) enum Job {
    Append { record: Vec<u8>, done: Completion },
    Purge { upto: u64 },
}

#[derive(Default)]
struct QueueState {
    /// `None` while a thread uses the writer. An error is that of a lone commit, for the log's thread to end with.
    writer: Option<Result<Box<Writer>, WalError>>,
    jobs: VecDeque<Job>,
    records: usize,
    bytes: usize,
    is_closing: bool,
    failure: Option<WalError>,
}

impl QueueState {
    /// Whether the log's thread can do something now.
    fn has_work(&self) -> bool {
        match self.writer {
            None => false,
            Some(Ok(_)) => self.is_closing || !self.jobs.is_empty(),
            Some(Err(_)) => true,
        }
    }
}

/// The queue of the log's thread. Any thread may append to it.
pub(crate) struct Queue {
    waiting: Mutex<QueueState>,
    arrived: Condvar,
    records_max: usize,
    bytes_max: usize,
}

impl Queue {
    pub(crate) fn new(writer: Writer, records_max: usize, bytes_max: usize) -> Self {
        let state = QueueState { writer: Some(Ok(Box::new(writer))), ..QueueState::default() };
        Self { waiting: Mutex::new(state), arrived: Condvar::new(), records_max, bytes_max }
    }

    fn lock(&self) -> MutexGuard<'_, QueueState> {
        // No code below panics while it holds the lock.
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn append(&self, record: Vec<u8>, done: Completion) -> Result<(), AppendError> {
        let mut waiting = self.lock();
        if waiting.is_closing || waiting.failure.is_some() {
            let error = waiting.failure.clone().unwrap_or(WalError::ShutDown);
            done.disarm();
            return Err(AppendError::Stopped(error));
        }
        if !self.fits(&waiting, record.len()) {
            done.disarm();
            return Err(AppendError::Overloaded { records: waiting.records });
        }
        waiting.records += 1;
        waiting.bytes += record.len();
        waiting.jobs.push_back(Job::Append { record, done });
        let is_first_work = waiting.jobs.len() == 1 && waiting.has_work();
        // Unlock before notifying, or the log's thread would wake up only to block on the mutex.
        drop(waiting);
        if is_first_work {
            self.arrived.notify_one();
        }
        Ok(())
    }

    fn fits(&self, waiting: &QueueState, bytes: usize) -> bool {
        waiting.records < self.records_max && waiting.bytes + bytes <= self.bytes_max
    }

    /// Returns false if an append would be rejected only because the queue is full.
    pub(crate) fn has_capacity(&self, bytes: usize) -> bool {
        let waiting = self.lock();
        waiting.is_closing || waiting.failure.is_some() || self.fits(&waiting, bytes)
    }

    /// Queues a purge. Purges need no limit, because there is only one per snapshot.
    pub(crate) fn purge(&self, upto: u64) {
        let mut waiting = self.lock();
        if !waiting.is_closing && waiting.failure.is_none() {
            waiting.jobs.push_back(Job::Purge { upto });
            self.arrived.notify_one();
        }
    }

    /// Waits for the writer and for jobs, and takes all of them. There are no jobs once the queue is closed and
    /// empty. `used` is the writer from the previous call.
    ///
    /// # Errors
    /// A lone commit has failed.
    pub(crate) fn take(
        &self,
        used: Option<Box<Writer>>,
    ) -> Result<(Box<Writer>, VecDeque<Job>), WalError> {
        let mut waiting = self.lock();
        if let Some(writer) = used {
            waiting.writer = Some(Ok(writer));
        }
        loop {
            if waiting.has_work()
                && let Some(writer) = waiting.writer.take()
            {
                waiting.records = 0;
                waiting.bytes = 0;
                return Ok((writer?, std::mem::take(&mut waiting.jobs)));
            }
            waiting = self.arrived.wait(waiting).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Takes the writer for a lone commit, if the log is open and idle. [`Queue::give_back`] must follow.
    pub(crate) fn borrow_writer(&self) -> Option<Box<Writer>> {
        let mut waiting = self.lock();
        if waiting.has_work() { None } else { waiting.writer.take()?.ok() }
    }

    /// Ends a lone commit with the writer, or with its error. The log's thread takes what was queued meanwhile.
    pub(crate) fn give_back(&self, writer: Result<Box<Writer>, WalError>) {
        let mut waiting = self.lock();
        waiting.writer = Some(writer);
        let has_work = waiting.has_work();
        drop(waiting);
        if has_work {
            self.arrived.notify_one();
        }
    }

    /// Closes the queue. New jobs are rejected, and queued ones are still processed.
    pub(crate) fn close(&self) {
        self.lock().is_closing = true;
        self.arrived.notify_one();
    }

    /// Fails all queued and future appends with `error`. If called again, the first error is kept.
    pub(crate) fn end(&self, error: WalError) {
        let (jobs, error) = {
            let mut waiting = self.lock();
            let error = waiting.failure.get_or_insert(error).clone();
            (std::mem::take(&mut waiting.jobs), error)
        };
        for job in jobs {
            if let Job::Append { done, .. } = job {
                done.finish(Err(error.clone()));
            }
        }
    }

    /// Returns the number of queued records.
    pub(crate) fn waiting(&self) -> u64 {
        self.lock().records as u64
    }

    pub(crate) fn failure(&self) -> Option<WalError> {
        self.lock().failure.clone()
    }
}
