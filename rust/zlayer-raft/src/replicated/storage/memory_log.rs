//! The log in memory: the entries since the last purge, the vote, the purged and the committed position.

use std::ops::Range;

use openraft::LogIdOptionExt;

use crate::codec::CodecError;
use crate::replicated::storage::entry_store::{EntryStore, ServerEntries};
use crate::replicated::storage::log_record::{self, LogHeader, LogRecord};
use crate::replicated::storage::stored_entry::StoredEntry;
use crate::replicated::types::{LogEntry, LogId, Vote};

/// The state that results from the log's records.
#[derive(Debug, Default)]
pub(crate) struct MemoryLog<S = ServerEntries> {
    /// The first entry follows `header.purged`, if anything was purged.
    entries: S,
    pub(crate) header: LogHeader,
    /// Number of the record with the newest header; 0 if there is none.
    header_record: u64,
    pub(crate) committed: Option<LogId>,
}

impl<S: EntryStore> MemoryLog<S> {
    /// Applies the next stored record. After a purge, the oldest records may refer to entries that are gone; a later
    /// header accounts for them ([`MemoryLog::check_no_gap`]).
    pub(crate) fn replay(&mut self, number: u64, bytes: &[u8]) -> Result<(), CodecError> {
        let (record, committed) = log_record::decode_as::<S::Entry<'_>>(bytes)?;
        match record {
            LogRecord::Entries(entries) => self.push(entries, self.last_entry_id(), number)?,
            LogRecord::Vote(vote) => self.header.vote = Some(vote),
            LogRecord::Truncate(after) => {
                self.truncate_after(after.as_ref());
            }
            LogRecord::Header(header) => {
                if let Some(purged) = &header.purged {
                    self.entries.remove_first(self.count_before(purged.index.saturating_add(1)));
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

    /// Checks that the entries start directly after the purged position.
    pub(crate) fn check_no_gap(&self) -> Result<(), CodecError> {
        let expected = self.header.purged.next_index();
        match self.entries.id_at(0) {
            Some(first) if self.header.purged.is_some() && first.index != expected => {
                Err(format!("entries {expected} to {} are missing", first.index - 1))
            }
            _ => Ok(()),
        }
    }

    /// Returns whether a header was written. A log without one is new, or has lost its oldest records.
    pub(crate) fn has_header(&self) -> bool {
        self.header_record > 0
    }

    /// Appends entries, which must follow the last one without a gap.
    pub(crate) fn append(
        &mut self,
        entries: Vec<S::Entry<'_>>,
        record: u64,
    ) -> Result<(), CodecError> {
        self.push(entries, self.last_log_id(), record)
    }

    fn push(
        &mut self,
        entries: Vec<S::Entry<'_>>,
        previous: Option<LogId>,
        record: u64,
    ) -> Result<(), CodecError> {
        let mut expected = previous.map(|previous| previous.index + 1);
        for entry in entries {
            let index = entry.id().index;
            if let Some(expected) = expected.filter(|expected| *expected != index) {
                return Err(format!("expected entry {expected}, found entry {index}"));
            }
            expected = Some(index + 1);
            self.entries.push(entry, record);
        }
        Ok(())
    }

    /// Removes the entries after `after`. Returns whether there were any.
    pub(crate) fn truncate_after(&mut self, after: Option<&LogId>) -> bool {
        let kept = after.map_or(0, |after| self.count_before(after.index + 1));
        let has_later_entries = kept < self.entries.len();
        self.entries.truncate(kept);
        has_later_entries
    }

    /// Purges the entries up to and including `upto`.
    pub(crate) fn purge(&mut self, upto: LogId) -> Result<(), CodecError> {
        self.entries.remove_first(self.count_before(upto.index.saturating_add(1)));
        self.header.purged = self.header.purged.max(Some(upto));
        self.check_no_gap()
    }

    pub(crate) fn set_header_record(&mut self, record: u64) {
        self.header_record = record;
    }

    /// Returns the number of the last record that is no longer needed.
    pub(crate) fn last_obsolete_record(&self) -> u64 {
        let oldest = self.entries.first_record().unwrap_or(u64::MAX);
        oldest.min(self.header_record).saturating_sub(1)
    }

    /// Returns the id of the last entry, even if it was purged.
    pub(crate) fn last_log_id(&self) -> Option<LogId> {
        self.last_entry_id().or(self.header.purged)
    }

    fn last_entry_id(&self) -> Option<LogId> {
        self.entries.id_at(self.entries.len().checked_sub(1)?)
    }

    /// Returns the id of the entry with this index, if it is in the log.
    pub(crate) fn id_at(&self, index: u64) -> Option<LogId> {
        self.entries.id_at(usize::try_from(index.checked_sub(self.first_index())?).ok()?)
    }

    /// Returns the committed position, if its entry is in this log.
    pub(crate) fn committed_here(&self) -> Option<LogId> {
        self.committed.filter(|id| self.holds(id))
    }

    /// Returns whether exactly this entry is in the log, or its index was purged.
    fn holds(&self, id: &LogId) -> bool {
        self.header.purged.index() >= Some(id.index) || self.id_at(id.index) == Some(*id)
    }

    /// Returns the index of the first entry, or that of the next one if there is none.
    pub(crate) fn first_index(&self) -> u64 {
        self.entries.id_at(0).map_or_else(|| self.header.purged.next_index(), |first| first.index)
    }

    /// Returns the number of entries whose index is below `index`.
    fn count_before(&self, index: u64) -> usize {
        let count = usize::try_from(index.saturating_sub(self.first_index()));
        count.unwrap_or(usize::MAX).min(self.entries.len())
    }

    pub(crate) fn entries(&self) -> &S {
        &self.entries
    }

    /// Returns the bytes of the entries.
    pub(crate) fn bytes(&self) -> u64 {
        self.entries.bytes()
    }

    /// Returns the number of entries.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }
}

impl MemoryLog<ServerEntries> {
    /// Returns those entries of a range that are in the log.
    pub(crate) fn range(&self, range: Range<u64>) -> impl Iterator<Item = &LogEntry> {
        let start = self.count_before(range.start);
        self.entries.range(start..self.count_before(range.end).max(start))
    }

    /// Returns the committed position if the leader's log conflicts with this log at or before that position.
    ///
    /// `before` and `entries` come from the leader's request. A leader with an older vote is not checked, since it may
    /// lack entries that were committed after its term.
    pub(crate) fn contradicted(
        &self,
        vote: &Vote,
        before: Option<&LogId>,
        entries: &[LogEntry],
    ) -> Option<LogId> {
        let committed = self.committed_here()?;
        let is_current = self.header.vote.is_some_and(|local| vote.leader_id >= local.leader_id);
        let differs = |id: &LogId| {
            id.index <= committed.index && (id.leader_id > committed.leader_id || !self.holds(id))
        };
        // A leader whose disk was restored may reuse a term, and so reuse ids for different entries.
        let has_other_payload = |entry: &LogEntry| {
            let index = entry.log_id.index;
            self.range(index..index + 1).next().is_some_and(|local| local != entry)
        };
        let mut committed_entries =
            entries.iter().take_while(|entry| entry.log_id.index <= committed.index);
        let is_contradicted = is_current
            && (before.is_some_and(differs)
                || committed_entries
                    .any(|entry| differs(&entry.log_id) || has_other_payload(entry)));
        is_contradicted.then_some(committed)
    }
}
