//! The record of a key and its value.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use crate::time::UnixMs;

/// Bytes of a value. Base64 in human-readable formats.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Value(pub Vec<u8>);

impl std::fmt::Debug for Value {
    /// Write the length only: the value may be long, and secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Value({} bytes)", self.0.len())
    }
}

impl Serialize for Value {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.serialize_str(&STANDARD.encode(&self.0))
        } else {
            serializer.serialize_bytes(&self.0)
        }
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Reader;
        impl serde::de::Visitor<'_> for Reader {
            type Value = Value;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("base64, or bytes")
            }

            fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Value, E> {
                STANDARD.decode(text).map(Value).map_err(E::custom)
            }

            fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<Value, E> {
                Ok(Value(bytes.to_vec()))
            }
        }
        // A command is buffered as a map first, for its `type`, so the format of the value is only
        // known here.
        deserializer.deserialize_any(Reader)
    }
}

/// The lease or lock that a value is bound to. The log entry that ends it also deletes the value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Binding {
    /// The lease of the node with this id.
    Node(u64),
    /// A lock that is held.
    Lock {
        /// Name of the lock.
        name: String,
        /// Fencing token of the holder, which identifies this acquisition of the lock.
        fence: u64,
    },
}

/// What the store records of a key besides its value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ValueMeta {
    /// Index of the log entry that wrote the key last.
    pub revision: u64,
    /// Index of the log entry that created the key.
    pub created_revision: u64,
    /// When the key was written last.
    pub changed_ms: UnixMs,
    /// The lease or lock whose end deletes the value.
    pub binding: Option<Binding>,
    /// The [expiry time](crate::state::ExpiryTime) after which the key is due; not 0.
    pub deadline_ms: Option<u64>,
}

/// A key and its value. Records are compared and ordered by their keys alone.
///
/// A store has up to a million records, so each is a single allocation, which its clones share:
///
/// ```text
/// revision, created_revision, changed_ms, deadline_ms or 0: 8 bytes each
/// the offsets at which the key and the value end:           4 bytes each
/// the key, the value
/// only if it is bound: the node's id or the lock's fence in 8 bytes, and the lock's name
/// ```
#[derive(Clone, Serialize, Deserialize)]
#[serde(from = "Fields", into = "Fields")]
pub struct ValueRecord(Arc<[u8]>);

const REVISION_AT: usize = 0;
const CREATED_AT: usize = 8;
const CHANGED_AT: usize = 16;
const DEADLINE_AT: usize = 24;
const KEY_END_AT: usize = 32;
const VALUE_END_AT: usize = 36;
const KEY_AT: usize = 40;

impl ValueRecord {
    /// Make a record.
    pub fn new(key: &str, value: &[u8], meta: &ValueMeta) -> Self {
        let key_end = KEY_AT + key.len();
        let (number, lock) = match &meta.binding {
            None => (None, ""),
            Some(Binding::Node(id)) => (Some(id.to_le_bytes()), ""),
            Some(Binding::Lock { name, fence }) => (Some(fence.to_le_bytes()), name.as_str()),
        };
        let parts: [&[u8]; 10] = [
            &meta.revision.to_le_bytes(),
            &meta.created_revision.to_le_bytes(),
            &meta.changed_ms.0.to_le_bytes(),
            &meta.deadline_ms.unwrap_or(0).to_le_bytes(),
            &(key_end as u32).to_le_bytes(),
            &((key_end + value.len()) as u32).to_le_bytes(),
            key.as_bytes(),
            value,
            number.as_slice().as_flattened(),
            lock.as_bytes(),
        ];
        Self(parts.concat().into())
    }

    fn bytes_at<const N: usize>(&self, at: usize) -> [u8; N] {
        self.0[at..].first_chunk().copied().unwrap_or([0; N])
    }

    fn number_at(&self, at: usize) -> u64 {
        u64::from_le_bytes(self.bytes_at(at))
    }

    fn offset_at(&self, at: usize) -> usize {
        u32::from_le_bytes(self.bytes_at(at)) as usize
    }

    /// Return the key as bytes, which is cheaper than [`Self::key`].
    pub fn key_bytes(&self) -> &[u8] {
        &self.0[KEY_AT..self.offset_at(KEY_END_AT)]
    }

    /// Return the key.
    pub fn key(&self) -> &str {
        str::from_utf8(self.key_bytes()).unwrap_or_default()
    }

    /// Return whether the key begins with `prefix`.
    pub fn has_prefix(&self, prefix: &str) -> bool {
        self.key_bytes().starts_with(prefix.as_bytes())
    }

    /// Return the value.
    pub fn value(&self) -> &[u8] {
        &self.0[self.offset_at(KEY_END_AT)..self.offset_at(VALUE_END_AT)]
    }

    /// Return the size of the key and the value, in bytes.
    pub fn size(&self) -> usize {
        self.offset_at(VALUE_END_AT) - KEY_AT
    }

    /// Return [`ValueMeta::revision`].
    pub fn revision(&self) -> u64 {
        self.number_at(REVISION_AT)
    }

    /// Return [`ValueMeta::created_revision`].
    pub fn created_revision(&self) -> u64 {
        self.number_at(CREATED_AT)
    }

    /// Return [`ValueMeta::changed_ms`].
    pub fn changed_ms(&self) -> UnixMs {
        UnixMs(self.number_at(CHANGED_AT))
    }

    /// Return [`ValueMeta::deadline_ms`].
    pub fn deadline_ms(&self) -> Option<u64> {
        Some(self.number_at(DEADLINE_AT)).filter(|deadline| *deadline != 0)
    }

    /// Return whether the key's TTL has passed at this expiry time.
    pub fn is_due(&self, now_ms: u64) -> bool {
        self.deadline_ms().is_some_and(|deadline| deadline < now_ms)
    }

    /// Return [`ValueMeta::binding`].
    pub fn binding(&self) -> Option<Binding> {
        let (number, lock) = self.0[self.offset_at(VALUE_END_AT)..].split_first_chunk()?;
        let number = u64::from_le_bytes(*number);
        Some(if lock.is_empty() {
            Binding::Node(number)
        } else {
            Binding::Lock { name: String::from_utf8_lossy(lock).into_owned(), fence: number }
        })
    }

    /// Return everything but the key and the value.
    pub fn meta(&self) -> ValueMeta {
        ValueMeta {
            revision: self.revision(),
            created_revision: self.created_revision(),
            changed_ms: self.changed_ms(),
            binding: self.binding(),
            deadline_ms: self.deadline_ms(),
        }
    }
}

impl std::fmt::Debug for ValueRecord {
    /// Leave out the value, which may be long, and secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("ValueRecord").field(&self.key()).field(&self.meta()).finish()
    }
}

impl Borrow<[u8]> for ValueRecord {
    fn borrow(&self) -> &[u8] {
        self.key_bytes()
    }
}

impl PartialEq for ValueRecord {
    fn eq(&self, other: &Self) -> bool {
        self.key_bytes() == other.key_bytes()
    }
}

impl Eq for ValueRecord {}

impl PartialOrd for ValueRecord {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for ValueRecord {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key_bytes().cmp(other.key_bytes())
    }
}

/// A record as snapshots and digests have it.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    key: String,
    value: Value,
    revision: u64,
    created_revision: u64,
    changed_ms: UnixMs,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    binding: Option<Binding>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    deadline_ms: Option<u64>,
}

impl From<Fields> for ValueRecord {
    fn from(fields: Fields) -> Self {
        let Fields { key, value, revision, created_revision, changed_ms, binding, deadline_ms } =
            fields;
        let meta = ValueMeta { revision, created_revision, changed_ms, binding, deadline_ms };
        Self::new(&key, &value.0, &meta)
    }
}

impl From<ValueRecord> for Fields {
    fn from(record: ValueRecord) -> Self {
        let ValueMeta { revision, created_revision, changed_ms, binding, deadline_ms } =
            record.meta();
        let key = record.key().to_owned();
        let value = Value(record.value().to_vec());
        Self { key, value, revision, created_revision, changed_ms, binding, deadline_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_returns_what_it_was_made_of() {
        let lock = Binding::Lock { name: "é".into(), fence: 7 };
        for (binding, deadline_ms) in
            [(None, None), (Some(Binding::Node(3)), Some(9)), (Some(lock), Some(u64::MAX))]
        {
            let changed_ms = UnixMs(5);
            let meta =
                ValueMeta { revision: 2, created_revision: 1, changed_ms, binding, deadline_ms };
            for value in [&b""[..], &[0, 255]] {
                let record = ValueRecord::new("ключ 1", value, &meta);
                assert_eq!((record.key(), record.value()), ("ключ 1", value));
                assert_eq!(record.meta(), meta);
            }
        }
    }
}
