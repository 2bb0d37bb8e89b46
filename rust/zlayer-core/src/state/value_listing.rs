//! A listing of values at one revision, which can be read in parts while the state changes.

use std::ops::Bound;

use super::control_state::State;
use super::value_expiry::ExpiryTime;
use super::value_store::Records;
use crate::record::ValueRecord;

/// Some of the values, in the order of their keys, as they were at one revision.
///
/// The records are shared with the state, so a listing takes little memory and time of its own.
#[derive(Debug)]
pub struct ValueListing {
    records: Records,
    revision: u64,
    time: ExpiryTime,
    /// Whether `records` may have expired keys, which the listing leaves out.
    skips_expired: bool,
    prefix: String,
    /// Where the records that have not been taken begin.
    from: Bound<Vec<u8>>,
    /// Maximum number of records that may still be taken; 0 once the listing is finished.
    limit: usize,
}

impl ValueListing {
    /// List the values whose keys begin with `prefix`.
    pub fn new(state: &State, prefix: &str) -> Self {
        Self::of_range(state, prefix, "", usize::MAX)
    }

    /// List at most `limit` values whose keys begin with `prefix` and come after `after`.
    pub fn of_range(state: &State, prefix: &str, after: &str, limit: usize) -> Self {
        let from = if after < prefix { Bound::Included(prefix) } else { Bound::Excluded(after) };
        let from = from.map(str::as_bytes);
        let skips_expired = state.has_expired_values();
        let count = if skips_expired { usize::MAX } else { limit };
        let within = |record: &ValueRecord| record.has_prefix(prefix);
        Self {
            skips_expired,
            prefix: prefix.to_owned(),
            from: from.map(<[u8]>::to_vec),
            limit,
            ..Self::of_records(state, state.values.records.clone_range(from, within, count))
        }
    }

    /// List the values of those of `keys` that exist.
    pub(super) fn of_keys(state: &State, keys: &[String]) -> Self {
        let found = keys.iter().filter_map(|key| state.value(key));
        Self::of_records(state, found.map(|record| (record.clone(), ())).collect())
    }

    /// As [`Self::new`], with the expired keys that are still stored.
    pub(super) fn with_expired(state: &State, prefix: &str) -> Self {
        Self { skips_expired: false, ..Self::new(state, prefix) }
    }

    fn of_records(state: &State, records: Records) -> Self {
        Self {
            records,
            revision: state.applied_index(),
            time: state.expiry_time(),
            skips_expired: false,
            prefix: String::new(),
            from: Bound::Unbounded,
            limit: usize::MAX,
        }
    }

    /// Return the revision of the listed state.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Return the expiry time of the listed state.
    pub fn expiry_time(&self) -> ExpiryTime {
        self.time
    }

    /// Return whether the last part has been taken.
    pub fn is_finished(&self) -> bool {
        self.limit == 0
    }

    /// Return the records that have not been taken yet.
    pub fn remaining(&self) -> impl Iterator<Item = &ValueRecord> {
        let records = self.records.range_from(self.from.as_ref().map(Vec::as_slice));
        let records = records.map(|(record, ())| record);
        records
            .take_while(|record| record.has_prefix(&self.prefix))
            .filter(|record| !(self.skips_expired && record.is_due(self.time.now_ms)))
            .take(self.limit)
    }

    /// Count the records of a listing that [`Self::new`] has just made.
    pub fn count(&self) -> usize {
        if self.skips_expired {
            return self.remaining().count();
        }
        self.records.count_within(|record| record.has_prefix(&self.prefix))
    }

    /// Take the next part: the records up to the first for which `convert` returns `None`, because
    /// the part is full.
    pub fn take_part<T>(&mut self, mut convert: impl FnMut(&ValueRecord) -> Option<T>) -> Vec<T> {
        let mut part = Vec::new();
        let next =
            self.remaining().find(|record| convert(record).map(|item| part.push(item)).is_none());
        match next.map(|record| record.key_bytes().to_vec()) {
            Some(key) => {
                self.from = Bound::Included(key);
                self.limit -= part.len();
            }
            None => self.limit = 0,
        }
        part
    }
}
