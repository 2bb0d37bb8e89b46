//! A log store with one planted bug, to prove that the tests of the log find it.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use openraft::RaftLogReader;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use zlayer_wal::{Wal, WalError};

use super::{Callback, FlushCallback, LogStore, io_error};
use crate::replicated::planted::RaftBug;
use crate::replicated::storage::log_record;
use crate::replicated::storage::memory_log::MemoryLog;
use crate::replicated::types::{LogEntry, LogId, Types, Vote};

/// A [`LogStore`] that behaves as if it had the planted bug; without one it is a plain store.
#[derive(Clone)]
pub(crate) struct BuggyLogStore {
    store: LogStore,
    bug: Option<RaftBug>,
    held_back: Arc<Mutex<HeldBack>>,
}

/// State that a planted bug holds back until a later call.
#[derive(Default)]
struct HeldBack {
    /// A vote that is written after the next entries.
    vote: Option<Vote>,
    /// The flush callback of an append, held back so that it is called out of order, after the
    /// callback of the next append.
    callback: Option<FlushCallback>,
}

impl BuggyLogStore {
    pub(crate) fn new(
        wal: Arc<Wal>,
        log: MemoryLog,
        message_bytes: usize,
        bug: Option<RaftBug>,
    ) -> Self {
        let store = LogStore::new(wal, log, message_bytes);
        Self { store, bug, held_back: Arc::default() }
    }

    fn has(&self, bug: RaftBug) -> bool {
        self.bug == Some(bug)
    }

    fn held_back(&self) -> MutexGuard<'_, HeldBack> {
        self.held_back.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn write_and_forget(&self, record: Vec<u8>) -> io::Result<()> {
        self.store.write(record, Box::new(drop)).await
    }

    /// Returns the callback for an append.
    fn flushed(&self, callback: IOFlushed<Types>) -> Callback {
        let mut callback = FlushCallback(Some(callback));
        if self.has(RaftBug::AckBeforeDurable) {
            callback.finish(Ok(()));
        }
        if self.has(RaftBug::AckOutOfOrder) {
            let mut held_back = self.held_back();
            let Some(mut earlier) = held_back.callback.replace(callback) else {
                return Box::new(drop);
            };
            let later = held_back.callback.take();
            return Box::new(move |result| {
                if let Some(mut later) = later {
                    later.finish(result.as_ref().map(drop).map_err(io_error));
                }
                earlier.finish(result.map(drop).map_err(|error| io_error(&error)));
            });
        }
        let is_lost = self.has(RaftBug::AckLost);
        Box::new(move |result: Result<u64, WalError>| {
            if is_lost && result.is_err() {
                callback.0 = None;
            }
            callback.finish(result.map(drop).map_err(|error| io_error(&error)));
        })
    }
}

impl RaftLogReader<Types> for BuggyLogStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> Result<Vec<LogEntry>, io::Error> {
        self.store.try_get_log_entries(range).await
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<LogEntry>, io::Error> {
        self.store.read_limited(start, end, !self.has(RaftBug::LongEntryNotRead))
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        self.store.read_vote().await
    }
}

impl RaftLogStorage<Types> for BuggyLogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        self.store.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        if self.has(RaftBug::VoteBehindEntries) {
            self.held_back().vote = Some(*vote);
            self.store.state().log.header.vote = Some(*vote);
            return Ok(());
        }
        if self.has(RaftBug::VoteNotAwaited) {
            let record = log_record::encode_vote(vote, self.store.state().log.committed.as_ref());
            self.write_and_forget(record).await?;
            self.store.state().log.header.vote = Some(*vote);
            return Ok(());
        }
        self.store.save_vote(vote).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.store.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        if self.has(RaftBug::CommittedBelieved) {
            return Ok(self.store.state().log.committed);
        }
        self.store.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = LogEntry> + Send,
        I::IntoIter: Send,
    {
        let done = self.flushed(callback);
        self.store.append_entries(entries.into_iter().collect(), done).await?;
        let vote = self.held_back().vote.take();
        if let Some(vote) = vote {
            self.write_and_forget(log_record::encode_vote(&vote, None)).await?;
        }
        Ok(())
    }

    async fn truncate_after(&mut self, after: Option<LogId>) -> Result<(), io::Error> {
        if !self.has(RaftBug::TruncateNotWritten) && !self.has(RaftBug::TruncateNotAwaited) {
            return self.store.truncate_after(after).await;
        }
        let record = {
            let mut state = self.store.state();
            if !state.log.truncate_after(after.as_ref()) || self.has(RaftBug::TruncateNotWritten) {
                return Ok(());
            }
            log_record::encode_truncate(after.as_ref(), state.log.committed.as_ref())
        };
        self.write_and_forget(record).await
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        let keeps_vote = !self.has(RaftBug::HeaderWithoutVote);
        let (record, obsolete) = self.store.begin_purge(upto, keeps_vote)?;
        if self.has(RaftBug::PurgeNotWritten) {
            self.store.shared.wal.purge(obsolete);
            return Ok(());
        }
        if self.has(RaftBug::PurgeBeforeHeader) {
            self.store.shared.wal.purge(obsolete);
            return self.write_and_forget(record).await;
        }
        self.store.write(record, self.store.purge_records(obsolete)).await
    }
}
