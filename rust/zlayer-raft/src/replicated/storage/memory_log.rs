//! The log in memory: the entries since the last purge, the vote, the purged and the committed position.

use std::collections::VecDeque;
use std::ops::Range;

use openraft::LogIdOptionExt;

use crate::codec::CodecError;
use crate::replicated::storage::log_record::{self, LogHeader, LogRecord};
use crate::replicated::storage::stored_entry::StoredEntry;
use crate::replicated::types::{LogEntry, LogId, Vote};

/// An entry, and the number of the record that holds it.
#[derive(Debug, Clone)]
struct KeptEntry<E> {
    entry: E,
    record: u64,
}

/// Returns the bytes that an entry is counted with.
fn entry_bytes(entry: &impl StoredEntry) -> u64 {
    entry.stored_len() as u64
}

/// The log in memory, as its records describe it.
#[derive(Debug)]
pub(crate) struct MemoryLog<E = LogEntry> {
    /// Entries without holes. The first one follows `header.purged`, if anything was purged.
    entries: VecDeque<KeptEntry<E>>,
    /// Bytes of the entries.
    bytes: u64,
    pub(crate) header: LogHeader,
    /// Number of the record with the newest header; 0 if there is none.
    header_record: u64,
    pub(crate) committed: Option<LogId>,
}

impl<E> Default for MemoryLog<E> {
    fn default() -> Self {
        let header = LogHeader::default();
        Self { entries: VecDeque::new(), bytes: 0, header, header_record: 0, committed: None }
    }
}

impl<E: StoredEntry> MemoryLog<E> {
    /// Takes the next record of a stream that is read back. If older records were purged, the stream may refer to entries
    /// that it no longer holds; a later header corrects that ([`MemoryLog::check_whole`]).
    pub(crate) fn replay(&mut self, number: u64, bytes: &[u8]) -> Result<(), CodecError> {
        let (record, committed) = log_record::decode_as::<E>(bytes)?;
        match record {
            LogRecord::Entries(entries) => {
                let first = entries.first().map_or(0, |entry| entry.id().index);
                let next = self.entries.back().map_or(first, |kept| kept.entry.id().index + 1);
                self.push(entries, next, number)?;
            }
            LogRecord::Vote(vote) => self.header.vote = Some(vote),
            LogRecord::Truncate(after) => {
                self.truncate_after(after.as_ref());
            }
            LogRecord::Header(header) => {
                if let Some(purged) = &header.purged {
                    self.drop_up_to(purged.index);
                }
                self.header = header;
                self.header_record = number;
            }
        }
        // A committed entry that is not in this log can't be applied from it.
        if committed > self.committed && committed.as_ref().is_some_and(|id| self.holds(id)) {
            self.committed = committed;
        }
        Ok(())
    }

    /// Checks that the entries begin right behind the purged position.
    pub(crate) fn check_whole(&self) -> Result<(), CodecError> {
        let next = self.header.purged.next_index();
        match self.entries.front() {
            Some(kept) if self.header.purged.is_some() && kept.entry.id().index != next => {
                let first = kept.entry.id().index;
                Err(format!("entries {next} to {} are missing", first - 1))
            }
            _ => Ok(()),
        }
    }

    /// Returns whether a header was written: a stream without one is not begun, or has lost its beginning.
    pub(crate) fn is_begun(&self) -> bool {
        self.header_record > 0
    }

    /// Appends entries, which must follow the last one without a hole.
    pub(crate) fn append(&mut self, entries: Vec<E>, record: u64) -> Result<(), CodecError> {
        let first = entries.first().map_or(0, |entry| entry.id().index);
        let next = self.last_log_id().map_or(first, |last| last.index + 1);
        self.push(entries, next, record)
    }

    fn push(&mut self, entries: Vec<E>, next: u64, record: u64) -> Result<(), CodecError> {
        for (entry, next) in entries.into_iter().zip(next..) {
            let index = entry.id().index;
            if index != next {
                return Err(format!("expected entry {next}, found entry {index}"));
            }
            self.bytes += entry_bytes(&entry);
            self.entries.push_back(KeptEntry { entry, record });
        }
        Ok(())
    }

    /// Removes the entries behind `after`. Returns whether there were any.
    pub(crate) fn truncate_after(&mut self, after: Option<&LogId>) -> bool {
        let before = self.entries.len();
        let first = self.first_index();
        let kept = after.map_or(0, |after| (after.index + 1).saturating_sub(first));
        let kept = usize::try_from(kept).unwrap_or(usize::MAX).min(before);
        let removed = self.entries.range(kept..).map(|kept| entry_bytes(&kept.entry)).sum::<u64>();
        self.bytes -= removed;
        self.entries.truncate(kept);
        self.entries.len() < before
    }

    /// Purges the entries up to `upto`.
    pub(crate) fn purge(&mut self, upto: LogId) -> Result<(), CodecError> {
        self.drop_up_to(upto.index);
        self.header.purged = self.header.purged.max(Some(upto));
        self.check_whole()
    }

    fn drop_up_to(&mut self, index: u64) {
        while self.entries.front().is_some_and(|kept| kept.entry.id().index <= index) {
            let gone = self.entries.pop_front();
            self.bytes -= gone.map_or(0, |kept| entry_bytes(&kept.entry));
        }
    }

    pub(crate) fn note_header(&mut self, record: u64) {
        self.header_record = record;
    }

    /// Returns the number of the last record that is no longer needed.
    pub(crate) fn dead_up_to(&self) -> u64 {
        let oldest = self.entries.front().map_or(u64::MAX, |kept| kept.record);
        oldest.min(self.header_record).saturating_sub(1)
    }

    pub(crate) fn last_log_id(&self) -> Option<LogId> {
        self.entries.back().map(|kept| kept.entry.id()).or(self.header.purged)
    }

    /// Returns the committed position, if its entry is in this log.
    pub(crate) fn committed_here(&self) -> Option<LogId> {
        self.committed.filter(|id| self.holds(id))
    }

    /// Returns whether exactly this entry is in the log, or was purged.
    fn holds(&self, id: &LogId) -> bool {
        if self.header.purged.index() >= Some(id.index) {
            return true;
        }
        let at = id.index.checked_sub(self.first_index());
        let kept = at.and_then(|at| self.entries.get(usize::try_from(at).ok()?));
        kept.is_some_and(|kept| kept.entry.id() == *id)
    }

    /// Returns the index of the first entry, or that of the next one if there is none.
    pub(crate) fn first_index(&self) -> u64 {
        match self.entries.front() {
            Some(kept) => kept.entry.id().index,
            None => self.header.purged.next_index(),
        }
    }

    /// Returns the entries of a range, as far as they are in the log.
    pub(crate) fn range(&self, range: Range<u64>) -> impl Iterator<Item = &E> {
        let first = self.first_index();
        let at = |index: u64| {
            let at = usize::try_from(index.saturating_sub(first)).unwrap_or(usize::MAX);
            at.min(self.entries.len())
        };
        let (start, end) = (at(range.start), at(range.end));
        self.entries.range(start..end.max(start)).map(|kept| &kept.entry)
    }

    /// Returns the bytes of the entries.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the number of entries.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }
}

impl MemoryLog<LogEntry> {
    /// Returns the committed position if a leader's log differs from this one at or before it.
    ///
    /// `before` and `entries` are of the leader's log. A leader with an older vote may lack what was committed after its time.
    pub(crate) fn contradicted(
        &self,
        vote: &Vote,
        before: Option<&LogId>,
        entries: &[LogEntry],
    ) -> Option<LogId> {
        let committed = self.committed_here()?;
        let is_current = self.header.vote.is_some_and(|own| vote.leader_id >= own.leader_id);
        let differs = |id: &LogId| {
            id.index <= committed.index && (id.leader_id > committed.leader_id || !self.holds(id))
        };
        // A leader whose disk went back in time may use a term twice, and so the same ids for other entries.
        let is_other = |entry: &LogEntry| {
            let index = entry.log_id.index;
            self.range(index..index + 1).next().is_some_and(|own| own != entry)
        };
        let mut known = entries.iter().take_while(|entry| entry.log_id.index <= committed.index);
        let is_contradicted = is_current
            && (before.is_some_and(differs)
                || known.any(|entry| differs(&entry.log_id) || is_other(entry)));
        is_contradicted.then_some(committed)
    }
}
