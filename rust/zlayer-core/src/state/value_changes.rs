//! The recent changes of values, for watches.
//!
//! Each server keeps its own history. It is not in snapshots, and servers need not agree on it. A
//! watch that asks for older changes restarts with a full listing.

use std::collections::VecDeque;
use std::sync::Arc;

use super::digest::Digest;
use crate::record::ValueRecord;

/// Number of changes retained. At about 150 changes a second, a watch can resume after a minute's
/// interruption.
const CHANGES_MAX: usize = 10_000;

/// Maximum size in bytes of the keys and values of the retained changes.
const BYTES_MAX: usize = 16 << 20;

/// Number of keys retained for all bulk deletions together. The latest deletion always fits.
const BULK_KEYS_MAX: usize = 100_000;

/// One change of one key.
#[derive(Debug, Clone)]
pub struct ValueChange {
    /// Index of the log entry that made the change. All changes of one transaction share it.
    pub revision: u64,
    /// The key.
    pub key: Arc<str>,
    /// The new record; `None` if the key was deleted.
    pub record: Option<ValueRecord>,
    /// The amount that this change adds to the mark (checksum) of any watch that covers its key.
    pub(super) mark_step: u64,
}

/// Return a checksum that distinguishes a record from one written under the same revision in
/// another history.
pub(super) fn checksum(record: &ValueRecord) -> u64 {
    let mut digest = Digest::default();
    digest.fold(&(record.key(), record.revision(), record.changed_ms(), record.value().len()));
    digest.value()
}

impl ValueChange {
    /// Create the change that writes `record`, replacing `before` if there is one.
    pub(super) fn put(record: &ValueRecord, before: Option<&ValueRecord>) -> Self {
        Self {
            revision: record.revision(),
            key: record.key().into(),
            record: Some(record.clone()),
            mark_step: checksum(record).wrapping_sub(before.map_or(0, checksum)),
        }
    }

    /// Create the change that deletes a record at `revision`.
    pub(super) fn deletion(record: &ValueRecord, revision: u64) -> Self {
        let mark_step = checksum(record).wrapping_neg();
        Self { revision, key: record.key().into(), record: None, mark_step }
    }

    pub(super) fn bytes(&self) -> usize {
        self.key.len() + self.record.as_ref().map_or(0, |record| record.value().len())
    }
}

/// One item of the history.
#[derive(Debug, Clone)]
enum Item {
    Single(ValueChange),
    /// The deletion of a prefix, of expired keys, or of the values that were bound to a lease or
    /// lock. It counts as one change whatever its size, so that it does not push out the changes of
    /// other keys.
    BulkDeletion {
        revision: u64,
        /// A prefix of all deleted keys.
        prefix: Arc<str>,
        /// `None` once later bulk deletions have needed the room.
        deletions: Option<Arc<[ValueChange]>>,
    },
}

impl Item {
    fn revision(&self) -> u64 {
        match self {
            Self::Single(ValueChange { revision, .. }) | Self::BulkDeletion { revision, .. } => {
                *revision
            }
        }
    }

    /// Return the retained changes.
    fn changes(&self) -> &[ValueChange] {
        match self {
            Self::Single(change) => std::slice::from_ref(change),
            Self::BulkDeletion { deletions, .. } => deletions.as_deref().unwrap_or_default(),
        }
    }

    /// Return the retained changes of the keys that begin with `watched`.
    fn changes_within(&self, watched: &str) -> &[ValueChange] {
        let changes = self.changes();
        let changes = &changes[changes.partition_point(|change| *change.key < *watched)..];
        &changes[..changes.partition_point(|change| change.key.starts_with(watched))]
    }

    /// Whether a change that is no longer retained may be of a key that begins with `watched`.
    fn has_dropped_changes_within(&self, watched: &str) -> bool {
        matches!(self, Self::BulkDeletion { prefix, deletions: None, .. }
            if prefix.starts_with(watched) || watched.starts_with(&**prefix))
    }
}

/// The latest changes, oldest first.
#[derive(Debug, Clone, Default)]
pub(super) struct ValueChanges {
    items: VecDeque<Item>,
    /// Size of the single changes.
    bytes: usize,
    /// Number of keys that the bulk deletions retain.
    bulk_keys: usize,
    /// Revision above which every item is kept.
    complete_after: u64,
}

impl ValueChanges {
    /// Make an empty list for a state that holds all changes up to `revision`.
    pub(super) fn after(revision: u64) -> Self {
        Self { complete_after: revision, ..Self::default() }
    }

    pub(super) fn push(&mut self, change: ValueChange) {
        self.bytes += change.bytes();
        self.push_item(Item::Single(change));
    }

    /// Add the deletions of one revision, which must be sorted by key.
    pub(super) fn push_bulk_deletion(&mut self, deletions: Arc<[ValueChange]>) {
        let (Some(first), Some(last)) = (deletions.first(), deletions.last()) else { return };
        let shared = first.key.chars().zip(last.key.chars()).take_while(|(a, b)| a == b);
        let prefix = shared.map(|(character, _)| character).collect::<String>().into();
        let revision = first.revision;
        self.bulk_keys += deletions.len();
        for item in &mut self.items {
            if self.bulk_keys <= BULK_KEYS_MAX {
                break;
            }
            if let Item::BulkDeletion { deletions, .. } = item {
                self.bulk_keys -= deletions.take().map_or(0, |dropped| dropped.len());
            }
        }
        self.push_item(Item::BulkDeletion { revision, prefix, deletions: Some(deletions) });
    }

    fn push_item(&mut self, item: Item) {
        self.items.push_back(item);
        while (self.items.len() > CHANGES_MAX || self.bytes > BYTES_MAX)
            && let Some(dropped) = self.items.pop_front()
        {
            match &dropped {
                Item::Single(change) => self.bytes -= change.bytes(),
                Item::BulkDeletion { .. } => self.bulk_keys -= dropped.changes().len(),
            }
            self.complete_after = dropped.revision();
        }
    }

    /// Return the revision up to which this list knows all changes.
    pub(super) fn revision(&self) -> u64 {
        self.items.back().map_or(self.complete_after, Item::revision)
    }

    /// Return the changes after `revision` of the keys that begin with `prefix`, oldest first;
    /// `None` if some of them may no longer be retained.
    pub(super) fn since<'a>(
        &'a self,
        prefix: &'a str,
        revision: u64,
    ) -> Option<impl Iterator<Item = &'a ValueChange>> {
        let start = self.items.partition_point(|item| item.revision() <= revision);
        let items = self.items.range(start..);
        let is_complete = revision >= self.complete_after
            && !items.clone().any(|item| item.has_dropped_changes_within(prefix));
        is_complete.then(|| items.flat_map(move |item| item.changes_within(prefix)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deletions(prefix: &str, count: usize, revision: u64) -> Arc<[ValueChange]> {
        let key = |number| format!("{prefix}{number:06}").into();
        let deletion =
            |number| ValueChange { revision, key: key(number), record: None, mark_step: 0 };
        (0..count).map(deletion).collect()
    }

    #[test]
    fn only_watches_of_its_keys_miss_a_bulk_deletion_that_had_to_make_room() {
        let mut history = ValueChanges::default();
        history.push_bulk_deletion(deletions("old/", 20, 1));
        history.push_bulk_deletion(deletions("new/", BULK_KEYS_MAX, 2));
        let count = |prefix, revision| history.since(prefix, revision).map(Iterator::count);
        assert_eq!(["", "old/", "old/000019"].map(|prefix| count(prefix, 0)), [None; 3]);
        assert_eq!(["other/", "new/"].map(|prefix| count(prefix, 0)), [0, BULK_KEYS_MAX].map(Some));
        assert_eq!(count("old/", 1), Some(0));
    }
}
