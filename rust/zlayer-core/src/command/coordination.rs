//! Arguments of the commands on values and locks.

use serde::{Deserialize, Serialize};

use crate::record::{Binding, Value};

/// A revision that a key must have for a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Condition {
    /// The key.
    pub key: String,
    /// The revision that the key must have; 0 if the key must not exist.
    pub revision: u64,
}

/// One change of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Write {
    /// The key.
    pub key: String,
    /// The value; none deletes the key.
    pub value: Option<Value>,
    /// The lease or lock whose end deletes the value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub binding: Option<Binding>,
}

/// Identifies one acquisition of a lock: the lock's name, and the fencing token with which the lock
/// was or will be granted.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct HeldLock {
    /// Name of the lock.
    pub name: String,
    /// Fencing token of the acquisition: a number that rises with each new holder of the lock.
    pub fence: u64,
}
