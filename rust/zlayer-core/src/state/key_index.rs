//! Index of public keys. A key belongs to one node for as long as a certificate for that key may be
//! valid.

use super::limits::NODES_MAX;
use crate::record::{CERTIFICATES_KEPT, NodeId};
use crate::state::shared_map::SharedMap;
use crate::time::UnixMs;

/// Maximum number of keys in the index, including those that are only remembered until their
/// certificates expire. It allows for all certificates of a full fleet, and one more for each node.
pub const KEYS_MAX: usize = NODES_MAX * (CERTIFICATES_KEPT + 1);

/// Maximum number of remembered keys that one entry forgets, so that no entry takes long to apply.
const FORGET_MAX: usize = 64;

/// SHA-256 of a `SubjectPublicKeyInfo`.
pub(super) type KeyHash = [u8; 32];

/// Parse a key hash of 64 lower-case hex digits.
pub(super) fn parse(hash: &str) -> Option<KeyHash> {
    let mut key = [0; 32];
    if hash.len() != 64 {
        return None;
    }
    for (byte, &[high, low]) in key.iter_mut().zip(hash.as_bytes().as_chunks().0) {
        *byte = digit(high)? << 4 | digit(low)?;
    }
    Some(key)
}

fn digit(digit: u8) -> Option<u8> {
    match digit {
        b'0'..=b'9' => Some(digit - b'0'),
        b'a'..=b'f' => Some(digit - b'a' + 10),
        _ => None,
    }
}

/// Format a key hash as [`parse`] reads it.
pub(super) fn format(key: &KeyHash) -> String {
    use std::fmt::Write;
    key.iter().fold(String::with_capacity(64), |mut text, byte| {
        // Writing to a String can't fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// A key that is no longer in any record, but whose certificate may still be valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RememberedKey {
    /// When the last certificate for the key expires.
    pub(super) until: UnixMs,
    pub(super) key: KeyHash,
    /// Id of the node that held it.
    pub(super) node_id: NodeId,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct KeyOwner {
    node_id: NodeId,
    /// Expiry of the key's last certificate; `None` while the node's record still has a certificate
    /// for the key.
    until: Option<UnixMs>,
}

/// All keys in use.
#[derive(Debug, Clone, Default)]
pub(super) struct KeyIndex {
    owners: SharedMap<KeyHash, KeyOwner>,
    remembered: SharedMap<RememberedKey, ()>,
}

impl KeyIndex {
    pub(super) fn len(&self) -> usize {
        self.owners.len()
    }

    /// Return the node that a key belongs to at `now`.
    pub(super) fn owner(&self, key: &KeyHash, now: UnixMs) -> Option<NodeId> {
        let owner = self.owners.get(key)?;
        owner.until.is_none_or(|until| now < until).then_some(owner.node_id)
    }

    /// Return whether one of the node's recorded certificates has the key.
    pub(super) fn is_held(&self, key: &KeyHash, node_id: NodeId) -> bool {
        self.owners.get(key) == Some(&KeyOwner { node_id, until: None })
    }

    /// Bind a key to a node whose record has a certificate for it.
    pub(super) fn hold(&mut self, key: KeyHash, node_id: NodeId) {
        let before = self.owners.insert(key, KeyOwner { node_id, until: None });
        if let Some(KeyOwner { node_id, until: Some(until) }) = before {
            self.remembered.remove(&RememberedKey { until, key, node_id });
        }
    }

    /// Record that the node's record no longer has this key's certificate, which is valid until
    /// `until`.
    pub(super) fn release(&mut self, key: KeyHash, node_id: NodeId, until: UnixMs) {
        self.owners.insert(key, KeyOwner { node_id, until: Some(until) });
        self.remembered.insert(RememberedKey { until, key, node_id }, ());
    }

    /// Forget up to [`FORGET_MAX`] keys whose certificates have all expired.
    pub(super) fn forget_expired(&mut self, now: UnixMs) {
        for _ in 0..FORGET_MAX {
            let first = self.remembered.keys().next().copied();
            match first {
                Some(first) if first.until <= now => {
                    self.remembered.remove(&first);
                    self.owners.remove(&first.key);
                }
                _ => return,
            }
        }
    }

    pub(super) fn remembered(&self) -> impl Iterator<Item = &RememberedKey> {
        self.remembered.keys()
    }
}
