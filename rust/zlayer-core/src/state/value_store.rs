//! Storage of values by key, with their total size, their bindings, their deadlines and their recent
//! changes.

use std::ops::Bound;

use super::value_changes::{ValueChange, ValueChanges};
use super::value_expiry::ExpiryTime;
use crate::record::{Binding, ValueMeta, ValueRecord};
use crate::state::shared_map::SharedMap;
use crate::time::UnixMs;

/// Records in the order of their keys.
pub(super) type Records = SharedMap<ValueRecord, ()>;

/// All keys with their values.
#[derive(Debug, Clone, Default)]
pub(super) struct ValueStore {
    /// Includes the keys that have expired, until they are removed.
    pub(super) records: Records,
    pub(super) bytes: usize,
    /// Index of records by the lease or lock that they are bound to. `None` is only for searches.
    bound: SharedMap<(Binding, Option<ValueRecord>), ()>,
    /// Index of records by deadline. `None` is only for searches.
    pub(super) deadlines: SharedMap<(u64, Option<ValueRecord>), ()>,
    /// The newest expiry time in the log.
    pub(super) time: ExpiryTime,
    pub(super) changes: ValueChanges,
}

impl ValueStore {
    /// Make the store of a snapshot that holds all changes up to `revision`.
    pub(super) fn restored(records: Vec<ValueRecord>, time: ExpiryTime, revision: u64) -> Self {
        let records: Records = records.into_iter().map(|record| (record, ())).collect();
        let bound = |record: &ValueRecord| Some(((record.binding()?, Some(record.clone())), ()));
        let due = |record: &ValueRecord| Some(((record.deadline_ms()?, Some(record.clone())), ()));
        Self {
            bytes: records.keys().map(ValueRecord::size).sum(),
            bound: records.keys().filter_map(bound).collect(),
            deadlines: records.keys().filter_map(due).collect(),
            records,
            time,
            changes: ValueChanges::after(revision),
        }
    }

    /// Return a key's record, even if the key has expired.
    pub(super) fn stored(&self, key: &str) -> Option<&ValueRecord> {
        self.records.get_key(key.as_bytes())
    }

    /// Return the records whose keys begin with `prefix`, in order, even those that have expired.
    pub(super) fn stored_with_prefix<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = &'a ValueRecord> {
        let records = self.records.range_from(Bound::Included(prefix.as_bytes()));
        records.map(|(record, ())| record).take_while(move |record| record.has_prefix(prefix))
    }

    /// Insert a record in place of the one with its key.
    pub(super) fn insert(&mut self, record: &ValueRecord) {
        let before = self.replace(record.clone());
        self.changes.push(ValueChange::put(record, before.as_ref()));
    }

    /// As [`Self::insert`], without a change for watches. Returns the replaced record.
    fn replace(&mut self, record: ValueRecord) -> Option<ValueRecord> {
        let before = self.records.replace(record.clone(), ()).map(|(before, ())| before);
        if let Some(before) = &before {
            self.forget(before);
        }
        self.bytes += record.size();
        if let Some(binding) = record.binding() {
            self.bound.insert((binding, Some(record.clone())), ());
        }
        if let Some(deadline) = record.deadline_ms() {
            self.deadlines.insert((deadline, Some(record)), ());
        }
        before
    }

    /// Remove a stored record at `revision`.
    pub(super) fn remove(&mut self, record: &ValueRecord, revision: u64) {
        self.records.remove(record);
        self.forget(record);
        self.changes.push(ValueChange::deletion(record, revision));
    }

    /// Remove any number of stored records at `revision`; they must be sorted.
    pub(super) fn remove_all(&mut self, records: &[ValueRecord], revision: u64) {
        for record in records {
            self.records.remove(record);
            self.forget(record);
        }
        let deletions = records.iter().map(|record| ValueChange::deletion(record, revision));
        self.changes.push_bulk_deletion(deletions.collect());
    }

    /// Subtract a replaced or removed record from the total size and the indexes.
    fn forget(&mut self, record: &ValueRecord) {
        self.bytes -= record.size();
        if let Some(binding) = record.binding() {
            self.bound.remove(&(binding, Some(record.clone())));
        }
        if let Some(deadline) = record.deadline_ms() {
            self.deadlines.remove(&(deadline, Some(record.clone())));
        }
    }

    /// Return the records that are bound to `binding`, in order.
    pub(super) fn bound_to(&self, binding: &Binding) -> Vec<ValueRecord> {
        let first = (binding.clone(), None);
        let bound = self.bound.range_from(Bound::Included(&first)).map(|(bound, ())| bound);
        bound.take_while(|(to, _)| to == binding).filter_map(|(_, record)| record.clone()).collect()
    }

    /// Return every lease and lock that a value is bound to.
    pub(super) fn bindings(&self) -> impl Iterator<Item = &Binding> {
        let mut last = None;
        let bindings = self.bound.keys().map(|(binding, _)| binding);
        bindings.filter(move |binding| last.replace(*binding) != Some(*binding))
    }

    /// Return the stored records that become due between two expiry times, the earliest first.
    pub(super) fn due_between(
        &self,
        from_ms: u64,
        to_ms: u64,
    ) -> impl Iterator<Item = &ValueRecord> {
        let later = self.deadlines.range_from(Bound::Included(&(from_ms, None)));
        let due = later.take_while(move |((deadline, _), ())| *deadline < to_ms);
        due.filter_map(|((_, record), ())| record.as_ref())
    }

    /// Clamp the modification times of values to `to`.
    pub(super) fn clamp_times(&mut self, to: UnixMs) {
        let later = self.records.keys().filter(|record| record.changed_ms() > to);
        for record in later.cloned().collect::<Vec<_>>() {
            let meta = ValueMeta { changed_ms: to, ..record.meta() };
            self.replace(ValueRecord::new(record.key(), record.value(), &meta));
        }
    }
}
