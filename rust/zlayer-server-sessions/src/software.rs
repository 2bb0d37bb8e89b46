//! Which version and commit of zlayer-native the servers and the workers run.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use zlayer_core::record::NodeId;

/// Maximum length of a version and commit in a worker's hello, in bytes.
const VERSION_BYTES_MAX: usize = 64;

/// A build of zlayer-native.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Software {
    /// Empty if it is not known.
    pub version: String,
    /// Empty if it is not known.
    pub commit: String,
}

impl Software {
    /// Parse the version in a worker's hello: `VERSION` or `VERSION+COMMIT`.
    pub(crate) fn from_hello(text: &str) -> Option<Self> {
        let (version, commit) = text.split_once('+').unwrap_or((text, ""));
        (1..=VERSION_BYTES_MAX)
            .contains(&text.len())
            .then(|| Self { version: version.to_owned(), commit: commit.to_owned() })
    }
}

/// The software that each node runs, by node id.
#[derive(Debug, Default)]
pub struct SoftwareTable(Mutex<BTreeMap<NodeId, Software>>);

impl SoftwareTable {
    /// Lock the table.
    pub fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Software>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Return the software of a node. Its fields are empty if it is not known.
    pub fn get(&self, id: NodeId) -> Software {
        self.lock().get(&id).cloned().unwrap_or_default()
    }

    /// Record the software that a node runs.
    pub fn record(&self, id: NodeId, version: &str, commit: &str) {
        self.lock().insert(id, Software { version: version.to_owned(), commit: commit.to_owned() });
    }
}
