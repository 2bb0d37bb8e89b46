//! Values and locks, on a server or through a client.

use serde::Serialize;
use zlayer_core::command::HeldLock;
use zlayer_core::record::{LockRecord, ValueRecord};

use super::page::Page;

/// Values by key.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct ValuesPage(pub(crate) Page<ValueRecord>);

// A `ValueRecord`, as the HTTP API documents it.
/// A key and its value.
#[cfg(feature = "schema")]
#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct ValueDocument {
    pub(crate) key: String,
    /// The value in Base64.
    pub(crate) value: zlayer_core::record::Value,
    pub(crate) revision: u64,
    pub(crate) created_revision: u64,
    /// Time of the last write, in Unix milliseconds.
    pub(crate) changed_ms: u64,
    /// The lock or node whose end deletes the value. Absent for a value that is not bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) binding: Option<zlayer_core::record::Binding>,
}

/// A change of a key.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ValueChange"))]
pub(crate) struct KeyChange<V> {
    pub(crate) key: String,
    pub(crate) revision: u64,
    /// None: the key was deleted.
    pub(crate) value: Option<V>,
}

/// A part of a watch of values.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ValuesNews"))]
pub(crate) struct ValuesPart<V> {
    /// In order.
    pub(crate) changes: Vec<KeyChange<V>>,
    /// Revision up to which the watch is complete with these changes.
    pub(crate) revision: u64,
    /// Discard the previous state: these changes list all existing values.
    pub(crate) reset: bool,
    /// The next part continues this one.
    pub(crate) more: bool,
    /// Checksum of the watched values at `revision`; 0 with `more`.
    pub(crate) mark: u64,
}

/// All locks that are held.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct LocksPage(pub(crate) Page<LockRecord>);

/// The locks that are no longer held.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct LocksRenewed {
    pub(crate) gone: Vec<HeldLock>,
}

/// The state of a request for a lock, as one server knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum Claim {
    Held,
    Waiting,
    Gone,
}

/// The result of waiting for a lock.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct LockTurn {
    pub(crate) claim: Claim,
}

/// The result of holding a lock.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct LockEnd {
    /// Why it was lost; None if it was released or never held.
    pub(crate) lost: Option<String>,
}
