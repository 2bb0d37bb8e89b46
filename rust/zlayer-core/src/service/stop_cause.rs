//! Why the cluster stops a replica.

use serde::{Deserialize, Serialize};

/// Why the cluster stops a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum StopCause {
    /// A new version replaces it.
    Update,
    /// An earlier version replaces it.
    Rollback,
    /// The service is restarted.
    Restart,
    /// One of its secrets has a new value.
    Secret,
    /// The service has fewer slots now.
    ScaleDown,
    /// The service is stopped.
    ServiceStopped,
    /// The service or job is removed.
    Removed,
    /// It has failed, or has not become healthy in time.
    Failed,
    /// Its node is drained.
    Drain,
    /// Its node is drained with `--force`.
    ForcedDrain,
    /// Its worker is shutting down.
    WorkerShutdown,
    /// The service is rebalanced.
    Rebalance,
    /// Its node no longer suits a `per_node` service.
    NodeUnsuited,
    /// Its slot or its data went to another replica while its node was out of contact.
    Replaced,
    /// One of its volumes is exported, imported or moved.
    VolumeCopy,
}
