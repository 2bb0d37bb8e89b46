//! Repair of a damaged standalone log.
//!
//! The repaired log has the entries before the first lost one, since a Raft log can have no gap. Intact records after
//! the damage still contribute their votes, truncations and purges. Only if the oldest segments are missing does the log
//! keep later entries, and start at the first of them.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use zlayer_wal::{LogDir, RealFs, Salvaged, WalError};

use super::contents::{Image, Loader, owner, split_end_note};
use super::entry::{OpaqueEntry, position};
use super::error::Result;
use super::error::StandaloneError::Repair;
use super::packed_entries::PackedEntries;
use crate::replicated::storage::entry_store::EntryStore;
use crate::replicated::storage::log_record::{self, LogHeader, LogRecord};

/// The result of a repair. The default describes an intact log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RepairReport {
    /// Why the log could not be opened.
    pub damage: Option<String>,
    /// The directory that now has the original files.
    pub moved_to: Option<PathBuf>,
    /// Indexes of the entries that are known to be lost.
    pub lost: Vec<Range<u64>>,
    /// The newest records are unreadable, and may have held further entries or a truncation.
    pub may_have_lost_more: bool,
    /// An unreadable record may have held a newer vote.
    pub may_have_lost_vote: bool,
}

/// Repairs the log in `dir`, if it is damaged. Deletes no file.
///
/// # Errors
/// [`StandaloneError::Repair`](super::error::StandaloneError::Repair), also if the log is in use or is a server's.
pub fn repair_standalone_log(dir: &Path) -> Result<RepairReport> {
    let locked = LogDir::open_damaged(Arc::new(RealFs::default()), dir.to_owned(), owner())
        .map_err(Repair)?;
    let damage = match Loader::read(&locked.reader(), dir) {
        Ok(_) => return Ok(RepairReport::default()),
        Err(error @ WalError::Io { .. }) => return Err(Repair(error)),
        Err(damage) => damage,
    };
    let mut salvage = Salvage::default();
    let first_record = locked.salvage(&mut |item| salvage.add(item)).map_err(Repair)?;
    let (image, report) = salvage.finish();
    let replaced = locked.replace(first_record, &mut image.records(first_record), image.end_note());
    let moved_to = Some(replaced.map_err(Repair)?);
    Ok(RepairReport { damage: Some(damage.to_string()), moved_to, ..report })
}

/// Collects the intact parts of a damaged log.
#[derive(Default)]
struct Salvage {
    header: LogHeader,
    /// Runs of consecutive entries, in order.
    runs: Vec<PackedEntries>,
    /// The log's last index according to the newest intact record.
    last_index: u64,
    /// Number of records that were lost since the last entries.
    lost_records: u64,
    /// Whether records were lost between the start of the oldest segment and the first intact entry.
    has_leading_gap: bool,
    /// Index of the first intact entry; 0 if there is none.
    first_entry: u64,
    may_have_lost_more: bool,
    may_have_lost_vote: bool,
}

impl Salvage {
    fn add(&mut self, item: Salvaged<'_>) {
        match item {
            Salvaged::Record(record) => match log_record::decode_as(record) {
                Ok((record, _)) => self.apply(record),
                Err(_) => self.add(Salvaged::Gap(Some(1))),
            },
            Salvaged::Gap(records) => {
                self.lost_records = self.lost_records.saturating_add(records.unwrap_or(u64::MAX));
                self.has_leading_gap |= self.first_entry == 0;
                self.may_have_lost_more = true;
                self.may_have_lost_vote = true;
            }
            Salvaged::EndNote(note) => {
                if let Some((last_index, header)) = split_end_note(note) {
                    self.add(Salvaged::Record(header));
                    self.truncate_after(last_index);
                }
            }
        }
    }

    fn apply(&mut self, record: LogRecord<OpaqueEntry<'_>>) {
        match record {
            LogRecord::Entries(entries) => self.append(&entries),
            LogRecord::Truncate(after) => self.truncate_after(after.map_or(0, |after| after.index)),
            LogRecord::Vote(vote) => {
                self.header.vote = Some(vote);
                self.may_have_lost_vote = false;
            }
            LogRecord::Header(header) => {
                self.header = header;
                self.may_have_lost_vote = false;
                let first_index = self.first_index();
                self.runs.iter_mut().for_each(|run| run.remove_before(first_index));
            }
        }
    }

    fn append(&mut self, entries: &[OpaqueEntry<'_>]) {
        let Some(first) = entries.first() else { return };
        if self.first_entry == 0 {
            self.first_entry = first.index;
        }
        self.truncate_after(first.index.saturating_sub(1));
        self.runs.retain(|run| run.len() > 0);
        // Two lost records could have truncated entries and appended others at the same indexes. A single one can't.
        let is_continued = self.lost_records < 2
            && self.runs.last().is_some_and(|run| run.indexes().end == first.index);
        let mut run = self.runs.pop_if(|_| is_continued).unwrap_or_default();
        for entry in entries {
            run.push(*entry, 0);
            self.last_index = entry.index;
        }
        self.runs.push(run);
        self.lost_records = 0;
    }

    fn truncate_after(&mut self, index: u64) {
        self.runs.iter_mut().for_each(|run| run.remove_from(index.saturating_add(1)));
        self.last_index = index;
        self.may_have_lost_more = false;
    }

    fn first_index(&self) -> u64 {
        self.header.purged.map_or(0, |purged| purged.index) + 1
    }

    fn finish(self) -> (Image, RepairReport) {
        let first_index = self.first_index();
        let Self { mut header, runs, last_index, may_have_lost_more, may_have_lost_vote, .. } =
            self;
        // The log started after a purge whose header is gone, or lost the segments with its first entries.
        let is_start_missing = !self.has_leading_gap && self.first_entry > first_index;
        let oldest_run = runs.into_iter().find(|run| run.len() > 0);
        let entries = oldest_run
            .filter(|run| run.indexes().start == first_index || is_start_missing)
            .unwrap_or_default();
        let kept = if entries.len() > 0 { entries.indexes() } else { first_index..first_index };
        if let Some(first) = entries.id_at(0).filter(|first| first.index > first_index) {
            // The term of the entry before is lost. The first entry's term is an upper bound.
            header.purged = Some(position(first.leader_id.term, first.index - 1));
        }
        header.purged.get_or_insert(position(0, 0));
        let mut lost = vec![first_index..kept.start, kept.end..last_index + 1];
        lost.retain(|indexes| !indexes.is_empty());
        let report =
            RepairReport { lost, may_have_lost_more, may_have_lost_vote, ..Default::default() };
        (Image { header, entries }, report)
    }
}
