//! Options of a single voter's log.

use std::path::PathBuf;

/// Options for opening a [`crate::SingleVoter`].
#[derive(Debug, Clone)]
pub struct LogOptions {
    /// Directory of the log, created with mode 0700 if there is none. Only one process at a time may open it.
    pub dir: PathBuf,
    /// Id of the cluster. A directory of another cluster is refused.
    pub cluster_id: String,
    /// Id of this node. A directory of another node is refused.
    pub node_id: u64,
    /// Bytes of log after which a snapshot is made, or a quarter of the last snapshot if that is more.
    pub snapshot_bytes: u64,
}
