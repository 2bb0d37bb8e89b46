//! Storage of values by key, with their total size, their bindings and their recent changes.

use std::ops::Bound;
use std::sync::Arc;

use super::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use super::rules;
use super::value_changes::{ValueChange, ValueChanges};
use crate::command::Refusal;
use crate::record::{Binding, Value, ValueRecord};
use crate::state::shared_map::SharedMap;
use crate::time::UnixMs;

/// All keys with their values.
#[derive(Debug, Clone, Default)]
pub(super) struct ValueStore {
    pub(super) records: SharedMap<String, Arc<ValueRecord>>,
    pub(super) bytes: usize,
    /// Index of keys by the lease or lock that they are bound to.
    bound: SharedMap<(Binding, String), ()>,
    pub(super) changes: ValueChanges,
}

impl ValueStore {
    /// Make the store of a snapshot that holds all changes up to `revision`.
    pub(super) fn restored(records: Vec<ValueRecord>, revision: u64) -> Self {
        let mut store = Self::default();
        for record in records {
            store.insert(record);
        }
        store.changes = ValueChanges::after(revision);
        store
    }

    /// Insert a record in place of the one with its key.
    pub(super) fn insert(&mut self, record: ValueRecord) {
        let record = Arc::new(record);
        let before = self.records.insert(record.key.clone(), Arc::clone(&record));
        if let Some(before) = &before {
            self.forget(before);
        }
        self.bytes += size(&record);
        if let Some(binding) = &record.binding {
            self.bound.insert((binding.clone(), record.key.clone()), ());
        }
        self.changes.push(ValueChange::put(&record, before.as_deref()));
    }

    /// Remove a key at `revision`.
    pub(super) fn remove(&mut self, key: &str, revision: u64) {
        if let Some(before) = self.records.remove(key) {
            self.forget(&before);
            self.changes.push(ValueChange::deletion(&before, revision));
        }
    }

    /// Remove any number of keys at `revision`; they must be sorted. Returns the removed records.
    pub(super) fn remove_all(&mut self, keys: &[String], revision: u64) -> Vec<Arc<ValueRecord>> {
        let removed: Vec<_> =
            keys.iter().filter_map(|key| self.records.remove(key.as_str())).collect();
        for record in &removed {
            self.forget(record);
        }
        let deletions = removed.iter().map(|record| ValueChange::deletion(record, revision));
        self.changes.push_bulk_deletion(deletions.collect());
        removed
    }

    /// Subtract a replaced or removed record from the total size and the index of bindings.
    fn forget(&mut self, record: &ValueRecord) {
        self.bytes -= size(record);
        if let Some(binding) = &record.binding {
            self.bound.remove(&(binding.clone(), record.key.clone()));
        }
    }

    /// Return the keys that are bound to `binding`, in order.
    pub(super) fn bound_to(&self, binding: &Binding) -> Vec<String> {
        let first = (binding.clone(), String::new());
        let bound = self.bound.range_from(Bound::Included(&first)).map(|(bound, ())| bound);
        bound.take_while(|(to, _)| to == binding).map(|(_, key)| key.clone()).collect()
    }

    /// Return every lease and lock that a value is bound to.
    pub(super) fn bindings(&self) -> impl Iterator<Item = &Binding> {
        let mut last = None;
        let bindings = self.bound.keys().map(|(binding, _)| binding);
        bindings.filter(move |binding| last.replace(*binding) != Some(*binding))
    }

    /// Clamp the modification times of values to `to`.
    pub(super) fn clamp_times(&mut self, to: UnixMs) {
        for record in self.records.values_mut().filter(|record| record.changed_ms > to) {
            Arc::make_mut(record).changed_ms = to;
        }
    }
}

pub(super) fn size(record: &ValueRecord) -> usize {
    record.key.len() + record.value.0.len()
}

/// Check the form of a key and the size of its value.
pub(super) fn check_value(key: &str, value: &Value) -> Result<(), Refusal> {
    check_key("key", key)?;
    if value.0.len() <= VALUE_BYTES_MAX {
        return Ok(());
    }
    let reason = format!("at most {VALUE_BYTES_MAX} bytes, got {}", value.0.len());
    Err(rules::invalid("value", reason))
}

/// Check the form of a key, or of a lock's name.
pub(super) fn check_key(field: &str, key: &str) -> Result<(), Refusal> {
    let is_valid =
        (1..=KEY_BYTES_MAX).contains(&key.len()) && key.bytes().all(|byte| byte.is_ascii_graphic());
    if is_valid {
        return Ok(());
    }
    let reason = format!("1 to {KEY_BYTES_MAX} bytes of printable ASCII without spaces");
    Err(rules::invalid(field, reason))
}
