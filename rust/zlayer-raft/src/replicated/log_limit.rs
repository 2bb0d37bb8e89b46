//! The size limit of the in-memory log, which applies while a snapshot is unsaved.

use std::sync::Arc;

use crate::replicated::state_machine::core::StateMachineCore;
use crate::replicated::storage::log_store::LogStore;

/// The size limit of the in-memory log. Entries are dropped from memory when two snapshots cover them. While a snapshot
/// is being saved, or can't be saved, the log grows only up to this limit. Once it is saved, entries are accepted
/// again, since applying an entry is what starts the next snapshot.
#[derive(Clone)]
pub(crate) struct LogLimit {
    pub(crate) store: LogStore,
    pub(crate) state_machine: Arc<StateMachineCore>,
    pub(crate) bytes_max: u64,
}

/// A log that has reached its limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FullLog {
    pub(crate) bytes: u64,
    pub(crate) max: u64,
}

impl LogLimit {
    /// Returns the log's size if it may not grow now.
    pub(crate) fn exceeded(&self) -> Option<FullLog> {
        let bytes = self.store.bytes_kept();
        let max = self.bytes_max;
        (bytes > max && self.state_machine.is_saving()).then_some(FullLog { bytes, max })
    }
}
