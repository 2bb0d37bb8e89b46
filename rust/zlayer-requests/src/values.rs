//! Writes and reads of values between the core and the program that embeds it. Their contents are
//! bytes, so they are not JSON.

use zlayer_core::command::{Command, Condition, HeldLock, ValueUpdate, Write};
use zlayer_core::record::{Value, ValueRecord};
use zlayer_core::state::ExpiryTime;
use zlayer_core::time::UnixMs;

/// A write of values. The response is [`ValueAnswer::Revision`], [`ValueAnswer::Deleted`], the
/// outcome `Updated` or a refusal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ValueWrite {
    /// Write one key.
    Put {
        /// The key.
        key: String,
        /// The value.
        value: Value,
        /// Write only if the key has this revision; 0: only if there is no such key.
        if_revision: Option<u64>,
    },
    /// Write several keys if all conditions hold, or none.
    Transact {
        /// Revisions that keys must have.
        conditions: Vec<Condition>,
        /// What to write.
        writes: Vec<Write>,
        /// The locks that must be held, the innermost first.
        locks: Vec<HeldLock>,
    },
    /// Apply a write that involves expiry or a counter.
    Update {
        /// The write.
        update: ValueUpdate,
        /// The locks that must be held.
        locks: Vec<HeldLock>,
    },
    /// Delete all keys that begin with a prefix.
    DeletePrefix {
        /// The prefix.
        prefix: String,
        /// The locks that must be held, the innermost first.
        locks: Vec<HeldLock>,
    },
}

impl From<ValueWrite> for Command {
    fn from(write: ValueWrite) -> Self {
        match write {
            ValueWrite::Put { key, value, if_revision } => Self::Put { key, value, if_revision },
            ValueWrite::Transact { conditions, writes, locks } => {
                Self::Transact { conditions, writes }.if_held(locks)
            }
            ValueWrite::Update { update, locks } => {
                Self::UpdateValues { now_ms: 0, if_held: locks, update }
            }
            ValueWrite::DeletePrefix { prefix, locks } => {
                Self::DeletePrefix { prefix }.if_held(locks)
            }
        }
    }
}

/// A key and its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredValue {
    /// The key.
    pub key: String,
    /// The value.
    pub value: Value,
    /// Revision of the write that put the value.
    pub revision: u64,
    /// Revision of the write that created the key.
    pub created_revision: u64,
    /// When the key expires.
    pub expires_ms: Option<UnixMs>,
}

impl StoredValue {
    /// Convert a record of a state with this expiry time.
    pub fn new(record: &ValueRecord, time: ExpiryTime) -> Self {
        Self {
            key: record.key().to_owned(),
            value: Value(record.value().to_vec()),
            revision: record.revision(),
            created_revision: record.created_revision(),
            expires_ms: time.expires_ms(record),
        }
    }
}

/// A change of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedValue {
    /// The key.
    pub key: String,
    /// The new value; none if the key was deleted.
    pub value: Option<Value>,
    /// Revision of the change.
    pub revision: u64,
}

/// The response to a write, a read or a watch of values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ValueAnswer {
    /// The revision of a write.
    Revision(u64),
    /// The number of keys that the deletion of a prefix has deleted.
    Deleted(u64),
    /// The number that a read has asked for.
    Number(u64),
    /// The values that were found, in the order of their keys.
    Found(Vec<StoredValue>),
    /// Values at one revision.
    Snapshot {
        /// In the order of their keys.
        values: Vec<StoredValue>,
        /// The revision.
        revision: u64,
    },
    /// The server is too old to know the call, and has done nothing.
    Unsupported,
    /// A part of a watch.
    Changes {
        /// In order.
        changes: Vec<ChangedValue>,
        /// Revision up to which the watch is complete with these changes.
        revision: u64,
        /// Discard the previous state: these changes list all existing values.
        reset: bool,
        /// The next part continues this one.
        more: bool,
        /// The connection was reopened, so this part does not continue the previous one.
        reopened: bool,
    },
    /// Private material of a replica.
    Material(Value),
}
