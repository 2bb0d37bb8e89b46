//! The durable contents of a standalone log, and their conversion from and to records.
//!
//! Two fields of the servers' records have a different meaning here. A vote's `committed` means that the vote names a
//! candidate. A header's `store` is the last record that may be missing, so that a lost segment is detected.

use std::path::Path;

use zlayer_wal::{LogOwner, LogReader, WalError};

use super::entry::{self, position};
use super::packed_entries::PackedEntries;
use crate::replicated::storage::log_record::{self, LogHeader};
use crate::replicated::storage::memory_log::MemoryLog;
use crate::replicated::types::Vote;

pub(super) type Contents = MemoryLog<PackedEntries>;

/// Returns the owner that every file names. It is no valid cluster id, so servers and standalone logs reject each
/// other's directories.
pub(super) fn owner() -> LogOwner {
    LogOwner { cluster_id: "(a RaftLog)".into(), node_id: 0 }
}

pub(super) fn make_vote(term: u64, candidate: Option<u64>) -> Vote {
    candidate.map_or_else(|| Vote::new(term, 0), |candidate| Vote::new_committed(term, candidate))
}

/// Returns the term and the candidate of the stored vote; term 0 if there is none.
pub(super) fn term_and_candidate(vote: Option<Vote>) -> (u64, Option<u64>) {
    vote.map_or((0, None), |vote| {
        (vote.leader_id.term, vote.committed.then_some(vote.leader_id.node_id))
    })
}

/// Rebuilds the contents from the stored records.
#[derive(Default)]
pub(super) struct Loader {
    contents: Contents,
    oldest_record: Option<u64>,
}

impl Loader {
    /// Loads a log without changing it. Returns its contents and the bytes of its segments.
    pub(super) fn read(reader: &LogReader, dir: &Path) -> Result<(Contents, u64), WalError> {
        let mut loader = Self::default();
        let extent = reader.replay(&mut |number, record| loader.replay(number, record))?;
        Ok((loader.finish(dir, extent.last_index)?, extent.bytes))
    }

    pub(super) fn replay(&mut self, number: u64, record: &[u8]) -> Result<(), String> {
        self.oldest_record.get_or_insert(number);
        self.contents.replay(number, record)
    }

    /// Checks that no needed record is missing before the oldest one. `last_record` is 0 in a new log.
    pub(super) fn finish(self, dir: &Path, last_record: u64) -> Result<Contents, WalError> {
        let Self { mut contents, oldest_record } = self;
        let missing = |reason| WalError::Missing { dir: dir.to_owned(), why: reason };
        if last_record == 0 {
            contents.header.purged = Some(position(0, 0));
        } else if !contents.has_header()
            || oldest_record.is_none_or(|oldest| oldest.saturating_sub(1) > contents.header.store)
        {
            return Err(missing("the oldest segment is missing".into()));
        }
        contents.check_no_gap().map_err(missing)?;
        Ok(contents)
    }
}

/// The contents at one moment, for writing them out in full.
pub(super) struct Image {
    pub(super) header: LogHeader,
    pub(super) entries: PackedEntries,
}

impl Image {
    pub(super) fn new(contents: &Contents) -> Self {
        Self { header: contents.header, entries: contents.entries().clone() }
    }

    /// Returns records that give these contents, whatever records precede them. They are numbered from `first_record`.
    pub(super) fn records(&self, first_record: u64) -> impl Iterator<Item = Vec<u8>> {
        let header = LogHeader { store: first_record - 1, ..self.header };
        let reset =
            [log_record::encode_header(&header, None), log_record::encode_truncate(None, None)];
        reset.into_iter().chain(self.entries.groups().map(|group| entry::encode(&group)))
    }

    /// Returns the note for the end mark: a header record with the vote, after the last index.
    pub(super) fn end_note(&self) -> Vec<u8> {
        let purged = self.header.purged.map_or(0, |purged| purged.index);
        let last_index = self.entries.indexes().next_back().unwrap_or(purged);
        [&last_index.to_le_bytes()[..], &log_record::encode_header(&self.header, None)].concat()
    }
}

/// Splits an [`Image::end_note`] into the last index and the header record.
pub(super) fn split_end_note(note: &[u8]) -> Option<(u64, &[u8])> {
    note.split_first_chunk().map(|(last_index, header)| (u64::from_le_bytes(*last_index), header))
}
