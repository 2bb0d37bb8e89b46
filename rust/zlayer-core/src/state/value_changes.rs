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

/// One change of one key.
#[derive(Debug, Clone)]
pub struct ValueChange {
    /// Index of the log entry that made the change. All changes of one transaction share it.
    pub revision: u64,
    /// The key.
    pub key: Arc<str>,
    /// The new record; `None` if the key was deleted.
    pub record: Option<Arc<ValueRecord>>,
    /// The amount that this change adds to the mark (checksum) of any watch that covers its key.
    pub(super) mark_step: u64,
}

/// Return a checksum that distinguishes a record from one written under the same revision in
/// another history.
pub(super) fn checksum(record: &ValueRecord) -> u64 {
    let mut digest = Digest::default();
    digest.fold(&(&record.key, record.revision, record.changed_ms, record.value.0.len()));
    digest.value()
}

impl ValueChange {
    /// Create the change that writes `record`, replacing `before` if there is one.
    pub(super) fn put(record: &Arc<ValueRecord>, before: Option<&ValueRecord>) -> Self {
        Self {
            revision: record.revision,
            key: record.key.as_str().into(),
            record: Some(Arc::clone(record)),
            mark_step: checksum(record).wrapping_sub(before.map_or(0, checksum)),
        }
    }

    /// Create the change that deletes a record at `revision`.
    pub(super) fn deletion(record: &ValueRecord, revision: u64) -> Self {
        let mark_step = checksum(record).wrapping_neg();
        Self { revision, key: record.key.as_str().into(), record: None, mark_step }
    }

    pub(super) fn bytes(&self) -> usize {
        self.key.len() + self.record.as_ref().map_or(0, |record| record.value.0.len())
    }
}

/// The latest changes, oldest first.
#[derive(Debug, Clone, Default)]
pub(super) struct ValueChanges {
    changes: VecDeque<ValueChange>,
    bytes: usize,
    /// Revision above which every change is kept.
    complete_after: u64,
}

impl ValueChanges {
    /// Make an empty list for a state that holds all changes up to `revision`.
    pub(super) fn after(revision: u64) -> Self {
        Self { complete_after: revision, ..Self::default() }
    }

    pub(super) fn push(&mut self, change: ValueChange) {
        self.bytes += change.bytes();
        self.changes.push_back(change);
        while (self.changes.len() > CHANGES_MAX || self.bytes > BYTES_MAX)
            && let Some(dropped) = self.changes.pop_front()
        {
            self.bytes -= dropped.bytes();
            self.complete_after = dropped.revision;
        }
    }

    /// Return the revision up to which this list knows all changes.
    pub(super) fn revision(&self) -> u64 {
        self.changes.back().map_or(self.complete_after, |change| change.revision)
    }

    /// Return the changes after `revision`, oldest first; `None` if some of them are no longer
    /// retained.
    pub(super) fn since(&self, revision: u64) -> Option<impl Iterator<Item = &ValueChange>> {
        if revision < self.complete_after {
            return None;
        }
        let start = self.changes.partition_point(|change| change.revision <= revision);
        Some(self.changes.range(start..))
    }
}
