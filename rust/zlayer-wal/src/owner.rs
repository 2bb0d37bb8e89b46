//! The cluster and node that a log belongs to.

use std::fmt::{self, Display};

/// Maximum bytes of a cluster id in a file's head.
pub(crate) const CLUSTER_ID_MAX: usize = 255;

/// The cluster and node that a log belongs to. Every file of the log records them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogOwner {
    /// The cluster's id, at most 255 bytes.
    pub cluster_id: String,
    /// Id of the node within the cluster.
    pub node_id: u64,
}

impl Display for LogOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} of cluster {}", self.node_id, self.cluster_id)
    }
}
