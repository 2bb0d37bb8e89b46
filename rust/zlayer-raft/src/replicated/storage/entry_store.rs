//! The container in which a [`MemoryLog`](super::memory_log::MemoryLog) keeps its entries.

use std::collections::VecDeque;
use std::ops::Range;

use crate::replicated::storage::stored_entry::StoredEntry;
use crate::replicated::types::{LogEntry, LogId};

/// A sequence of entries with consecutive indexes. Positions count from 0.
pub(crate) trait EntryStore: Default {
    /// An entry, which may borrow from the record that it was decoded from.
    type Entry<'a>: StoredEntry<'a>;

    fn len(&self) -> usize;

    /// Returns the sum of the entries' [`StoredEntry::stored_len`].
    fn bytes(&self) -> u64;

    fn id_at(&self, position: usize) -> Option<LogId>;

    /// Returns the number of the record that holds the first entry.
    fn first_record(&self) -> Option<u64>;

    /// Appends an entry that is stored in the record with this number.
    fn push(&mut self, entry: Self::Entry<'_>, record: u64);

    /// Keeps the first `len` entries. `len` is at most the current length.
    fn truncate(&mut self, len: usize);

    /// Removes the first `count` entries. `count` is at most the current length.
    fn remove_first(&mut self, count: usize);
}

/// A server's entries. Their payloads are shared with the consensus engine.
#[derive(Debug, Default)]
pub(crate) struct ServerEntries {
    /// Each entry with the number of its record.
    entries: VecDeque<(LogEntry, u64)>,
    bytes: u64,
}

impl ServerEntries {
    pub(crate) fn range(&self, positions: Range<usize>) -> impl Iterator<Item = &LogEntry> {
        self.entries.range(positions).map(|(entry, _)| entry)
    }

    fn remove(&mut self, positions: Range<usize>) {
        for (entry, _) in self.entries.drain(positions) {
            self.bytes -= entry.stored_len() as u64;
        }
        if self.entries.len() < self.entries.capacity() / 4 {
            self.entries.shrink_to(self.entries.len() * 2);
        }
    }
}

impl EntryStore for ServerEntries {
    type Entry<'a> = LogEntry;

    fn len(&self) -> usize {
        self.entries.len()
    }

    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn id_at(&self, position: usize) -> Option<LogId> {
        self.entries.get(position).map(|(entry, _)| entry.log_id)
    }

    fn first_record(&self) -> Option<u64> {
        self.entries.front().map(|(_, record)| *record)
    }

    fn push(&mut self, entry: LogEntry, record: u64) {
        self.bytes += entry.stored_len() as u64;
        self.entries.push_back((entry, record));
    }

    fn truncate(&mut self, len: usize) {
        self.remove(len..self.entries.len());
    }

    fn remove_first(&mut self, count: usize) {
        self.remove(0..count);
    }
}
