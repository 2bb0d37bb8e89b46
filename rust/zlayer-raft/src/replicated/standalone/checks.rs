//! Validation of the calls to a standalone log.

use super::contents::Contents;
use super::entry::{OVERHEAD, OpaqueEntry, position};
use super::error::Result;
use super::error::StandaloneError::{self, Full, Gap, Invalid, TooLarge};

/// Maximum bytes of an entry. A server's records have the same limit.
const ENTRY_BYTES_MAX: usize = 1 << 20;

/// Maximum bytes of one append, which is one record. A server's write queue has the same limit.
const APPEND_BYTES_MAX: usize = 32 << 20;

/// Highest index that a purge may skip to. Appends can't overflow an index from there.
const SKIP_MAX: u64 = u64::MAX / 2;

/// The size of one append. Callers can add entries one by one, and so reject an endless input early.
#[derive(Debug, Default)]
pub struct AppendSize {
    bytes: usize,
}

impl AppendSize {
    /// Counts an entry with `data_len` bytes of data.
    ///
    /// # Errors
    /// [`StandaloneError::TooLarge`] if the entry or the append is over its limit.
    pub fn add(&mut self, data_len: usize) -> Result<()> {
        if data_len > ENTRY_BYTES_MAX {
            return Err(TooLarge(format!(
                "an entry of {data_len} bytes is over the limit of {ENTRY_BYTES_MAX}: split it"
            )));
        }
        self.bytes += OVERHEAD + data_len;
        if self.bytes > APPEND_BYTES_MAX {
            return Err(TooLarge(format!(
                "the entries of one append are over the limit of {APPEND_BYTES_MAX} bytes: pass fewer entries at once"
            )));
        }
        Ok(())
    }
}

/// The end of the log, which the next append builds on.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tip {
    /// Term and index of the last entry, even if it was purged.
    pub(super) term: u64,
    pub(super) index: u64,
    /// Bytes of all entries, as `bytes_max` counts them.
    bytes: u64,
}

impl Tip {
    pub(super) fn new(contents: &Contents) -> Self {
        let last = contents.last_log_id().unwrap_or_else(|| position(0, 0));
        Self { term: last.leader_id.term, index: last.index, bytes: contents.bytes() }
    }

    /// Validates an append. Returns its entries with their indexes, and the tip after them.
    pub(super) fn extend<'a>(
        mut self,
        batch: &[(u64, &'a [u8])],
        first_index: Option<u64>,
        bytes_max: u64,
    ) -> Result<(Vec<OpaqueEntry<'a>>, Self)> {
        let mut size = AppendSize::default();
        batch.iter().try_for_each(|(_, data)| size.add(data.len()))?;
        check_next(first_index, self.index + 1)?;
        self.bytes += size.bytes as u64;
        if !batch.is_empty() && self.bytes > bytes_max {
            return Err(Full { bytes: self.bytes, max: bytes_max });
        }
        let mut entries = Vec::with_capacity(batch.len());
        for &(term, data) in batch {
            self.index += 1;
            check_term(self.index, term, self.term)?;
            self.term = term;
            entries.push(OpaqueEntry { term, index: self.index, data });
        }
        Ok((entries, self))
    }
}

/// Returns the term of an entry, or of the last purged one.
pub(super) fn term_at(contents: &Contents, index: u64) -> Result<u64> {
    let purged = contents.header.purged.filter(|purged| purged.index == index);
    let id = purged.or_else(|| contents.id_at(index));
    id.map(|id| id.leader_id.term).ok_or_else(|| not_in_log(contents, index))
}

/// Returns the term of the last entry of a purge: the stored one, or `given` beyond the end of the log.
pub(super) fn purge_term(contents: &Contents, index: u64, given: Option<u64>) -> Result<u64> {
    match (term_at(contents, index), given) {
        (Ok(stored), Some(given)) if stored != given => Err(Invalid(format!(
            "entry {index} has term {stored}, not {given}: truncate the conflicting entries first"
        ))),
        (Ok(stored), _) => Ok(stored),
        (Err(error), None) => Err(Gap(format!("{error}; to skip to that entry, pass its term"))),
        (Err(_), Some(_)) if index > SKIP_MAX => {
            Err(Invalid(format!("index {index} is over the limit of {SKIP_MAX}")))
        }
        (Err(_), Some(given)) => check_term(index, given, Tip::new(contents).term).map(|()| given),
    }
}

pub(super) fn not_in_log(contents: &Contents, index: u64) -> StandaloneError {
    let first = contents.first_index();
    let bound = if index < first {
        format!("begins at {first}")
    } else {
        format!("ends at {}", Tip::new(contents).index)
    };
    Gap(format!("entry {index} is not in the log, which {bound}"))
}

fn check_next(given: Option<u64>, next: u64) -> Result<()> {
    let Some(index) = given.filter(|index| *index != next) else { return Ok(()) };
    let advice = if index > next {
        "append the entries in between first"
    } else {
        "to replace entries, truncate them first"
    };
    Err(Gap(format!("the next index is {next}, not {index}: {advice}")))
}

fn check_term(index: u64, term: u64, previous_term: u64) -> Result<()> {
    if term >= previous_term {
        return Ok(());
    }
    Err(Invalid(format!(
        "entry {index} can't have term {term} after an entry of term {previous_term}: terms never decrease within a log"
    )))
}
