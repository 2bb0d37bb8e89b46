//! The writes of values that involve expiry, counters or work queues.
//!
//! A new kind of write is a variant of [`ValueUpdate`]. The log, batches, fences, forwarding and the
//! bridge to Python handle all variants alike.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::coordination::{Condition, Write};
use crate::record::Value;

/// A write of values. JSON form: `{"increment": {"key": …}}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ValueUpdate {
    /// Writes several keys atomically, if all conditions hold.
    Transact {
        /// Revisions that keys must have.
        conditions: Vec<Condition>,
        /// The writes; at most one for each key.
        writes: Vec<Write>,
        /// TTLs of the written keys that expire, milliseconds.
        ttls_ms: BTreeMap<String, u64>,
    },
    /// Adds to a counter. A missing key counts as 0.
    Increment {
        /// The key.
        key: String,
        /// The amount; may be negative.
        by: i64,
        /// TTL if this write creates the key, milliseconds.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl_ms: Option<u64>,
    },
    /// Gives a key a new TTL and a new revision, if the key exists.
    Expire {
        /// The key.
        key: String,
        /// The TTL in milliseconds; none: the key no longer expires.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl_ms: Option<u64>,
        /// Only if the key has this revision.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        if_revision: Option<u64>,
    },
    /// Adds an item to a work queue. The revision of this write is the item's id.
    Enqueue {
        /// Name of the queue, and a slash.
        queue: String,
        /// The item.
        value: Value,
    },
    /// Deletes a claimed item of a work queue, and ends its claim.
    Complete {
        /// Name of the queue, and a slash.
        queue: String,
        /// Fencing token of the claim.
        fence: u64,
    },
    /// Delivers an item of a work queue again, if the item is set aside.
    PutBack {
        /// Name of the queue, and a slash.
        queue: String,
        /// Id of the item.
        id: u64,
    },
}

/// What a write touches.
#[derive(Debug, Clone, Copy, Default)]
pub struct Touched<'a> {
    /// The key of a write of one key, or the prefix of a work queue.
    pub key: Option<&'a str>,
    /// The size of a new item of that queue.
    pub item_bytes: usize,
    /// The conditions of a transaction.
    pub conditions: &'a [Condition],
    /// The writes of a transaction.
    pub writes: &'a [Write],
}

impl ValueUpdate {
    /// Return what the write touches, from which its grants and its size follow.
    pub fn touched(&self) -> Touched<'_> {
        match self {
            Self::Transact { conditions, writes, .. } => {
                Touched { conditions, writes, ..Touched::default() }
            }
            Self::Enqueue { queue, value } => {
                Touched { key: Some(queue), item_bytes: value.0.len(), ..Touched::default() }
            }
            Self::Increment { key, .. }
            | Self::Expire { key, .. }
            | Self::Complete { queue: key, .. }
            | Self::PutBack { queue: key, .. } => Touched { key: Some(key), ..Touched::default() },
        }
    }
}
