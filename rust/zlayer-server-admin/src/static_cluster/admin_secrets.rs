//! Hashes of the admin secrets of the nodes' machines. Each node announces its own in its health
//! document.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use zlayer_core::record::NodeId;

/// The hash that each node last announced to this process.
#[derive(Debug, Default)]
pub struct AdminSecrets(Mutex<BTreeMap<NodeId, String>>);

impl AdminSecrets {
    /// Record the hash of a node's secret. An empty hash means that the node has no secret.
    pub fn record(&self, id: NodeId, hash: &str) {
        if hash.is_empty() {
            self.hashes().remove(&id);
        } else {
            self.hashes().insert(id, hash.to_owned());
        }
    }

    /// Return the hash of a node's secret; empty if it has none.
    pub(crate) fn hash_of(&self, id: NodeId) -> String {
        self.hashes().get(&id).cloned().unwrap_or_default()
    }

    /// Return the node whose secret has this hash.
    pub(crate) fn holder(&self, hash: &str) -> Option<NodeId> {
        self.hashes().iter().find_map(|(id, known)| (known == hash).then_some(*id))
    }

    /// Return the nodes that have a secret.
    pub(crate) fn holders(&self) -> Vec<NodeId> {
        self.hashes().keys().copied().collect()
    }

    fn hashes(&self) -> MutexGuard<'_, BTreeMap<NodeId, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
