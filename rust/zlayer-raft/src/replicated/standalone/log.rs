//! The standalone log: checks each call, changes the log in memory, and waits until its record is durable.
//!
//! Two fields of the records have no use without a cluster, and another meaning here. A vote's `committed` says that it
//! names a candidate. A header's `store` is the last record that may be missing, so that a lost segment is noticed.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use zlayer_wal::{BlockingWal, LogDir, LogOwner, RealFs, WalError, WalLimits};

use super::entry::{OVERHEAD, OpaqueEntry, position};
use super::error::StandaloneError::{self, Full, Gap, Invalid, Open, TooLarge};
use crate::replicated::storage::log_record;
use crate::replicated::storage::memory_log::MemoryLog;
use crate::replicated::types::Vote;

/// Longest entry, bytes: as long as a server's longest record.
const ENTRY_BYTES_MAX: usize = 1 << 20;

/// Most bytes of one append, which is one record. Chosen: what a server's log lets wait for its writer.
const APPEND_BYTES_MAX: usize = 32 << 20;

/// Highest index that a purge may skip to. No number of appends overflows an index from there.
const SKIP_MAX: u64 = u64::MAX / 2;

/// Stands for the cluster's id in every file, so that neither a server nor this type opens the other's log.
const OWNER: &str = "(a RaftLog)";

type Entries = MemoryLog<OpaqueEntry>;
type Result<T> = std::result::Result<T, StandaloneError>;

/// A durable log of entries and a vote. Threads may share it, and no call returns anything that a crash could undo.
pub struct StandaloneLog {
    wal: BlockingWal,
    entries: Mutex<Entries>,
    bytes_max: u64,
}

#[allow(clippy::missing_errors_doc, reason = "`StandaloneError` describes them for all calls")]
impl StandaloneLog {
    /// Opens the log in `dir`, or begins one if that is empty or missing. Appends may fill it up to `bytes_max`.
    pub fn open(dir: &Path, bytes_max: u64) -> Result<Self> {
        let owner = LogOwner { cluster_id: OWNER.into(), node_id: 0 };
        let locked = LogDir::open_checked(Arc::new(RealFs), dir.to_owned(), owner).map_err(Open)?;
        let (mut entries, mut oldest) = (Entries::default(), u64::MAX);
        let recovered = locked.recover_blocking(WalLimits::default(), &mut |number, bytes| {
            oldest = oldest.min(number);
            entries.replay(number, bytes)
        });
        let wal = recovered.map_err(Open)?;
        let missing = |why| Open(WalError::Missing { dir: dir.to_owned(), why });
        if wal.last_index()? == 0 {
            entries.header.purged = Some(position(0, 0));
            wal.sync(enqueue_header(&wal, &mut entries)?)?;
        } else if !entries.is_begun() || oldest.saturating_sub(1) > entries.header.store {
            return Err(missing("the oldest segment is missing".into()));
        }
        entries.check_whole().map_err(missing)?;
        // Finishes a purge that a crash has interrupted.
        wal.purge(entries.header.store)?;
        Ok(Self { wal, entries: Mutex::new(entries), bytes_max })
    }

    /// Appends terms with their data, all or none, and returns the last index. The first must get `index`, if that is given.
    pub fn append(&self, batch: &[(u64, &[u8])], index: Option<u64>) -> Result<u64> {
        let added_bytes = checked_len(batch)? as u64;
        self.durably(|entries| {
            let (mut last_term, mut last_index) = last_of(entries);
            check_next(index, last_index)?;
            let bytes = entries.bytes() + added_bytes;
            if added_bytes > 0 && bytes > self.bytes_max {
                return Err(Full { bytes, max: self.bytes_max });
            }
            let mut added = Vec::with_capacity(batch.len());
            for &(term, data) in batch {
                last_index += 1;
                check_term(last_index, term, last_term)?;
                last_term = term;
                added.push(OpaqueEntry { term, index: last_index, data: data.into() });
            }
            let records = log_record::encode_entries(&added, None, usize::MAX);
            if let Some(record) = records.map_err(Invalid)?.pop() {
                entries.append(added, self.wal.enqueue(record)?).map_err(Gap)?;
            }
            Ok(last_index)
        })
    }

    /// Returns the entries from `start` on and before `stop`, as far as the log reaches.
    pub fn read(&self, start: Option<u64>, stop: Option<u64>) -> Result<Vec<OpaqueEntry>> {
        self.durably(|entries| {
            let start = start.unwrap_or_else(|| entries.first_index());
            if start < entries.first_index() {
                return Err(not_in_log(entries, start));
            }
            Ok(entries.range(start..stop.unwrap_or(u64::MAX)).cloned().collect())
        })
    }

    /// Returns the term of an entry, which may be the last one that was purged.
    pub fn term_at(&self, index: u64) -> Result<u64> {
        self.durably(|entries| term_of(entries, index))
    }

    /// Returns the first and the last index. In an empty log, the last is one below the first.
    pub fn bounds(&self) -> Result<(u64, u64)> {
        self.durably(|entries| Ok((entries.first_index(), last_of(entries).1)))
    }

    /// Drops the entries after `index`.
    pub fn truncate_after(&self, index: u64) -> Result<()> {
        self.durably(|entries| {
            if index < last_of(entries).1 {
                let after = position(term_of(entries, index)?, index);
                self.wal.enqueue(log_record::encode_truncate(Some(&after), None))?;
                entries.truncate_after(Some(&after));
            }
            Ok(())
        })
    }

    /// Drops the entries up to and including `index`. With its `term`, that may lie beyond the end, as a snapshot's does.
    pub fn purge_through(&self, index: u64, term: Option<u64>) -> Result<()> {
        let unneeded = self.durably(|entries| {
            if index >= entries.first_index() {
                let term = term_of_purge(entries, index, term)?;
                entries.purge(position(term, index)).map_err(Gap)?;
                enqueue_header(&self.wal, entries)?;
            }
            Ok(entries.header.store)
        })?;
        match self.wal.purge(unneeded) {
            // The purge is durable, and the next opening removes the segments.
            Ok(()) | Err(WalError::ShutDown) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Stores the current term, and the candidate that has the vote in it.
    pub fn save_vote(&self, term: u64, candidate: Option<u64>) -> Result<()> {
        let vote = match candidate {
            Some(candidate) => Vote::new_committed(term, candidate),
            None => Vote::new(term, 0),
        };
        self.durably(|entries| {
            self.wal.enqueue(log_record::encode_vote(&vote, None))?;
            entries.header.vote = Some(vote);
            Ok(())
        })
    }

    /// Returns the term and the candidate that were stored last; term 0 at first.
    pub fn vote(&self) -> Result<(u64, Option<u64>)> {
        let vote = self.durably(|entries| Ok(entries.header.vote))?;
        Ok(vote.map_or((0, None), |vote| {
            (vote.leader_id.term, vote.committed.then_some(vote.leader_id.node_id))
        }))
    }

    /// Returns counters with their names.
    pub fn stats(&self) -> Result<[(&'static str, u64); 3]> {
        let bytes = self.durably(|entries| Ok(entries.bytes()))?;
        let wal = self.wal.stats();
        Ok([("bytes", bytes), ("disk_bytes", wal.log_bytes), ("syncs", wal.fsync.count)])
    }

    /// Finishes the calls of other threads, frees the entries and unlocks the directory. May be called again.
    pub fn close(&self) {
        let mut entries = self.lock();
        self.wal.stop();
        *entries = Entries::default();
    }

    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `call` alone. Then waits, without the lock, until all that it has written or seen is durable.
    fn durably<T>(&self, call: impl FnOnce(&mut Entries) -> Result<T>) -> Result<T> {
        let mut entries = self.lock();
        let result = call(&mut entries);
        let newest = self.wal.last_index()?;
        drop(entries);
        self.wal.sync(newest)?;
        result
    }
}

/// Queues a header that replaces the records before the first entry. Returns its number.
fn enqueue_header(wal: &BlockingWal, entries: &mut Entries) -> Result<u64> {
    entries.note_header(wal.last_index()? + 1);
    entries.header.store = entries.dead_up_to();
    Ok(wal.enqueue(log_record::encode_header(&entries.header, None))?)
}

/// Returns the term and the index of the last entry, even if it was purged.
fn last_of(entries: &Entries) -> (u64, u64) {
    entries.last_log_id().map_or((0, 0), |last| (last.leader_id.term, last.index))
}

fn term_of(entries: &Entries, index: u64) -> Result<u64> {
    if let Some(purged) = entries.header.purged.filter(|purged| purged.index == index) {
        return Ok(purged.leader_id.term);
    }
    let entry = entries.range(index..index.saturating_add(1)).next();
    entry.map(|entry| entry.term).ok_or_else(|| not_in_log(entries, index))
}

fn term_of_purge(entries: &Entries, index: u64, given: Option<u64>) -> Result<u64> {
    match (term_of(entries, index), given) {
        (Ok(stored), Some(given)) if stored != given => Err(Invalid(format!(
            "entry {index} has term {stored}, not {given}: truncate the conflicting entries first"
        ))),
        (Ok(stored), _) => Ok(stored),
        (Err(error), None) => Err(Gap(format!("{error}; to skip to that entry, pass its term"))),
        (Err(_), Some(_)) if index > SKIP_MAX => {
            Err(Invalid(format!("index {index} is over the limit of {SKIP_MAX}")))
        }
        (Err(_), Some(given)) => check_term(index, given, last_of(entries).0).map(|()| given),
    }
}

fn not_in_log(entries: &Entries, index: u64) -> StandaloneError {
    let (first, last) = (entries.first_index(), last_of(entries).1);
    let bound =
        if index < first { format!("begins at {first}") } else { format!("ends at {last}") };
    Gap(format!("entry {index} is not in the log, which {bound}"))
}

fn check_next(index: Option<u64>, last: u64) -> Result<()> {
    let next = last + 1;
    let Some(index) = index.filter(|index| *index != next) else { return Ok(()) };
    let advice = if index > next {
        "append the entries in between first"
    } else {
        "to replace entries, truncate them first"
    };
    Err(Gap(format!("the next index is {next}, not {index}: {advice}")))
}

fn check_term(index: u64, term: u64, before: u64) -> Result<()> {
    if term >= before {
        return Ok(());
    }
    Err(Invalid(format!(
        "entry {index} can't have term {term} after an entry of term {before}: terms never fall within a log"
    )))
}

/// Returns the bytes that a batch is counted with, if it is within the limits.
fn checked_len(batch: &[(u64, &[u8])]) -> Result<usize> {
    let mut total = 0;
    for (_, data) in batch {
        let bytes = data.len();
        if bytes > ENTRY_BYTES_MAX {
            return Err(TooLarge(format!(
                "an entry of {bytes} bytes is over the limit of {ENTRY_BYTES_MAX}: split it"
            )));
        }
        total += OVERHEAD + bytes;
    }
    if total > APPEND_BYTES_MAX {
        return Err(TooLarge(format!(
            "an append of {total} bytes is over the limit of {APPEND_BYTES_MAX}: pass fewer entries at once"
        )));
    }
    Ok(total)
}
