//! Values and locks, on a server or through a client.

use serde::Serialize;
use zlayer_core::command::HeldLock;
use zlayer_core::record::{LockRecord, ValueRecord};
use zlayer_core::state::ExpiryTime;

use super::page::Page;

/// Values by key.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ValuesPage(pub Page<ValueDocument>);

/// A key and its value.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ValueDocument {
    pub key: String,
    /// The value in Base64.
    pub value: zlayer_core::record::Value,
    pub revision: u64,
    pub created_revision: u64,
    /// Time of the last write, in Unix milliseconds.
    pub changed_ms: u64,
    /// The lock or node whose end deletes the value. Absent for a value that is not bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub binding: Option<zlayer_core::record::Binding>,
    /// When the key expires, in Unix milliseconds. Absent for a key without a TTL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
}

impl ValueDocument {
    /// Convert a record of a state with this expiry time.
    pub fn new(record: &ValueRecord, time: ExpiryTime) -> Self {
        Self {
            key: record.key().to_owned(),
            value: zlayer_core::record::Value(record.value().to_vec()),
            revision: record.revision(),
            created_revision: record.created_revision(),
            changed_ms: record.changed_ms().0,
            binding: record.binding(),
            expires_ms: time.expires_ms(record).map(|at| at.0),
        }
    }
}

/// A change of a key.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ValueChange"))]
pub struct KeyChange<V> {
    pub key: String,
    pub revision: u64,
    /// None: the key was deleted.
    pub value: Option<V>,
}

/// A part of a watch of values.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ValueUpdates"))]
pub struct ValuesPart<V> {
    /// In order.
    pub changes: Vec<KeyChange<V>>,
    /// Revision up to which the watch is complete with these changes.
    pub revision: u64,
    /// Discard the previous state: these changes list all existing values.
    pub reset: bool,
    /// The next part continues this one.
    pub more: bool,
    /// Checksum of the watched values at `revision`; 0 with `more`.
    pub mark: u64,
}

/// All locks that are held.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LocksPage(pub Page<LockRecord>);

/// The locks that are no longer held.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LocksRenewed {
    pub gone: Vec<HeldLock>,
}

/// When the leases of locks were last renewed during one leadership.
#[derive(Debug, Clone, Serialize, serde::Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LastRenewals {
    /// Term of the leadership.
    pub term: u64,
    /// Id of the leader.
    pub node: u64,
    /// Fences, each with the milliseconds since one of its renewals.
    pub ages_ms: Vec<(u64, u64)>,
}

/// The state of a request for a lock, as one server knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Claim {
    Held,
    Waiting,
    Gone,
}

/// The result of waiting for a lock.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LockTurn {
    pub claim: Claim,
}

/// The result of holding a lock.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LockEnd {
    /// Why it was lost; None if it was released or never held.
    pub lost: Option<String>,
}
