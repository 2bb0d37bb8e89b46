//! A serialisable form of a log id, with named fields.

use serde::{Deserialize, Serialize};

use crate::replicated::types::{LogId, log_id};

/// A position of the log: the leadership and the index of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LogPosition {
    pub(crate) term: u64,
    pub(crate) node: u64,
    pub(crate) index: u64,
}

impl LogPosition {
    pub(crate) fn from_log_id(id: &LogId) -> Self {
        Self { term: id.leader_id.term, node: id.leader_id.node_id, index: id.index }
    }

    pub(crate) fn into_log_id(self) -> LogId {
        log_id(self.term, self.node, self.index)
    }
}
