//! Implements openraft's log storage on top of zlayer-wal.
//!
//! Appended entries are readable immediately, and the log's thread reports them as durable in order. Votes and
//! truncations are durable when their call returns. The committed position is written with the next record.

#[cfg(test)]
pub(crate) mod buggy;

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use openraft::RaftLogReader;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use tokio::sync::oneshot;
use zlayer_wal::{Wal, WalError};

use crate::replicated::byte_codec::{ENTRY_HEADER, payload_len};
use crate::replicated::commit_trace::{CommitTrace, Mark};
use crate::replicated::storage::log_record;
use crate::replicated::storage::memory_log::MemoryLog;
use crate::replicated::types::{LogEntry, LogId, Payload, Types, Vote};

/// Target size of a record of entries: well below the log's batch limit, and above the size of most appends.
const RECORD_BYTES: usize = 256 << 10;

/// Polling interval while the log's queue is full, which only a flood of entries from a peer can cause.
const CAPACITY_POLL: Duration = Duration::from_millis(1);

/// A record's callback, called once the record is durable or has failed.
type Callback = Box<dyn FnOnce(Result<u64, WalError>) + Send>;

/// The log of one server. Clones share it and serve as its readers.
#[derive(Clone)]
pub(crate) struct LogStore {
    shared: Arc<Shared>,
}

struct Shared {
    wal: Arc<Wal>,
    /// Maximum bytes of entries in one message to a peer. A single entry may exceed this.
    message_bytes: usize,
    /// The first disk error.
    failed: OnceLock<String>,
    trace: Arc<CommitTrace>,
    membership_changes: AtomicU64,
    state: Mutex<StoreState>,
}

struct StoreState {
    log: MemoryLog,
    /// The number of the next record.
    next_record: u64,
}

/// Calls openraft's flush callback exactly once, even if the log stops. Otherwise a leader would wait for ever.
struct FlushCallback(Option<IOFlushed<Types>>);

impl FlushCallback {
    fn finish(&mut self, result: io::Result<()>) {
        if let Some(callback) = self.0.take() {
            callback.io_completed(result);
        }
    }
}

impl Drop for FlushCallback {
    fn drop(&mut self) {
        self.finish(Err(io_error(&"the log has ended")));
    }
}

fn io_error(error: &impl ToString) -> io::Error {
    io::Error::other(error.to_string())
}

impl LogStore {
    pub(crate) fn new(wal: Arc<Wal>, log: MemoryLog, message_bytes: usize) -> Self {
        let state = Mutex::new(StoreState { log, next_record: wal.first_index() });
        let (failed, trace, membership_changes) = Default::default();
        let shared = Shared { wal, message_bytes, failed, trace, membership_changes, state };
        Self { shared: Arc::new(shared) }
    }

    /// Returns the first disk error, if any.
    pub(crate) fn failure(&self) -> Option<String> {
        self.shared.failed.get().cloned()
    }

    /// Returns the timings of the commits that this server proposed.
    pub(crate) fn trace(&self) -> &Arc<CommitTrace> {
        &self.shared.trace
    }

    /// Returns a counter that grows before an entry with a new membership can reach another server.
    pub(crate) fn membership_changes(&self) -> u64 {
        self.shared.membership_changes.load(Ordering::Acquire)
    }

    fn state(&self) -> MutexGuard<'_, StoreState> {
        self.shared.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a record, first waiting until the queue has capacity. openraft writes sequentially, so no other writer
    /// can take that capacity meanwhile. If the log has stopped, `done` is dropped.
    async fn write(&self, record: Vec<u8>, done: Callback) -> io::Result<()> {
        while !self.shared.wal.has_capacity(record.len()) {
            tokio::time::sleep(CAPACITY_POLL).await;
        }
        let shared = Arc::downgrade(&self.shared);
        let record_failure = move |result: Result<u64, WalError>| {
            if let (Err(error), Some(shared)) = (&result, shared.upgrade()) {
                shared.failed.get_or_init(|| error.to_string());
            }
            done(result);
        };
        self.shared.wal.append(record, record_failure).map_err(|error| io_error(&error))?;
        self.state().next_record += 1;
        Ok(())
    }

    /// Writes a record and waits until it is durable.
    async fn write_durably(&self, record: Vec<u8>) -> io::Result<()> {
        let (sender, written) = oneshot::channel();
        let done = Box::new(move |result: Result<u64, WalError>| {
            // The receiver may have been dropped together with its runtime.
            let _ = sender.send(result);
        });
        self.write(record, done).await?;
        match written.await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(io_error(&error)),
            Err(_) => Err(io_error(&"the log's thread ended")),
        }
    }

    /// Appends entries; calls `done` when the last of them is durable.
    async fn append_entries(&self, entries: Vec<LogEntry>, done: Callback) -> io::Result<()> {
        if entries.iter().any(|entry| matches!(entry.payload, Payload::Membership(_))) {
            self.shared.membership_changes.fetch_add(1, Ordering::AcqRel);
        }
        let mut records = {
            let mut state = self.state();
            let committed = state.log.committed;
            let records = log_record::encode_entries(&entries, committed.as_ref(), RECORD_BYTES)
                .map_err(|reason| io_error(&reason))?;
            // The entries may span several records. A purge must keep all of them, so each entry gets the first number.
            let record = state.next_record;
            state.log.append(entries, record).map_err(|reason| io_error(&reason))?;
            records
        };
        let Some(last) = records.pop() else {
            done(Ok(0));
            return Ok(());
        };
        for record in records {
            self.write(record, Box::new(drop)).await?;
        }
        self.write(last, done).await
    }

    /// Returns as many entries of a range as fit into one message. With `at_least_one`, the first entry is returned
    /// even if it is too long.
    fn read_limited(&self, start: u64, end: u64, at_least_one: bool) -> io::Result<Vec<LogEntry>> {
        let state = self.state();
        let first = state.log.first_index();
        if start < end && start < first {
            return Err(io_error(&format!("entry {start} was purged; the log begins at {first}")));
        }
        let max = self.shared.message_bytes;
        let mut bytes = 0;
        let mut entries = Vec::new();
        for entry in state.log.range(start..end) {
            bytes += payload_len(entry) + ENTRY_HEADER;
            if bytes > max && !(at_least_one && entries.is_empty()) {
                break;
            }
            entries.push(entry.clone());
        }
        Ok(entries)
    }

    /// Purges the entries up to `upto` from memory. Returns the header record to write, and the last record that is
    /// obsolete once that header is durable. `keeps_vote` is false only for a planted bug.
    fn begin_purge(&self, upto: LogId, keeps_vote: bool) -> io::Result<(Vec<u8>, u64)> {
        let mut state = self.state();
        state.log.purge(upto).map_err(|reason| io_error(&reason))?;
        let mut header = state.log.header;
        header.vote = header.vote.filter(|_| keeps_vote);
        let number = state.next_record;
        state.log.set_header_record(number);
        let record = log_record::encode_header(&header, state.log.committed.as_ref());
        Ok((record, state.log.last_obsolete_record()))
    }

    /// Returns a callback that purges the records up to `upto` once their header is durable.
    fn purge_records(&self, upto: u64) -> Callback {
        let wal = Arc::downgrade(&self.shared.wal);
        Box::new(move |result| {
            if let (Ok(_), Some(wal)) = (result, wal.upgrade()) {
                wal.purge(upto);
            }
        })
    }

    /// As [`MemoryLog::contradicted`].
    pub(crate) fn contradicted(
        &self,
        vote: &Vote,
        before: Option<&LogId>,
        entries: &[LogEntry],
    ) -> Option<LogId> {
        self.state().log.contradicted(vote, before, entries)
    }

    /// Returns the number of entries that are kept in memory.
    pub(crate) fn entries_kept(&self) -> usize {
        self.state().log.len()
    }

    /// Returns the bytes of the entries that are kept in memory.
    pub(crate) fn bytes_kept(&self) -> u64 {
        self.state().log.bytes()
    }

    /// Returns the store id of this log: [`Peer::store`](crate::Peer::store).
    pub(crate) fn store(&self) -> u64 {
        self.state().log.header.store
    }

    /// Persists the committed position before the log is closed, since no later record will carry it.
    pub(crate) async fn close(&self) {
        let record = {
            let state = self.state();
            let Some(vote) = state.log.header.vote else { return };
            log_record::encode_vote(&vote, state.log.committed.as_ref())
        };
        if let Err(error) = self.write_durably(record).await {
            tracing::debug!(%error, "the last mark was not written");
        }
    }
}

/// Returns a range in its half-open form.
fn half_open(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> Result<Vec<LogEntry>, io::Error> {
        Ok(self.state().log.range(half_open(&range)).cloned().collect())
    }

    /// Returns as many entries as fit into one message, and at least one.
    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<LogEntry>, io::Error> {
        self.read_limited(start, end, true)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.state().log.header.vote)
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let state = self.state();
        Ok(LogState {
            last_purged_log_id: state.log.header.purged,
            last_log_id: state.log.last_log_id(),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let record = log_record::encode_vote(vote, self.state().log.committed.as_ref());
        self.write_durably(record).await?;
        self.state().log.header.vote = Some(*vote);
        Ok(())
    }

    /// Stores the committed position in memory. The next record persists it.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        if let Some(committed) = committed {
            self.trace().mark(Mark::Committed, committed.index);
        }
        let mut state = self.state();
        state.log.committed = state.log.committed.max(committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.state().log.committed_here())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = LogEntry> + Send,
        I::IntoIter: Send,
    {
        let entries: Vec<_> = entries.into_iter().collect();
        let last = entries.last().map_or(0, |entry| entry.log_id.index);
        let mut callback = FlushCallback(Some(callback));
        let trace = Arc::clone(self.trace());
        let done = Box::new(move |result: Result<u64, WalError>| {
            trace.mark(Mark::Durable, last);
            callback.finish(result.map(drop).map_err(|error| io_error(&error)));
        });
        self.trace().mark(Mark::Written, last);
        self.append_entries(entries, done).await
    }

    async fn truncate_after(&mut self, after: Option<LogId>) -> Result<(), io::Error> {
        let record = {
            let mut state = self.state();
            if !state.log.truncate_after(after.as_ref()) {
                return Ok(());
            }
            log_record::encode_truncate(after.as_ref(), state.log.committed.as_ref())
        };
        self.write_durably(record).await
    }

    /// Returns without waiting for the disk. The records are purged once the new header is durable.
    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        let (record, obsolete) = self.begin_purge(upto, true)?;
        self.write(record, self.purge_records(obsolete)).await
    }
}
