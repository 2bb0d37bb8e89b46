//! Why the cluster stops a replica.

use serde::de::value::{Error, StrDeserializer};
use serde::{Deserialize, Serialize};

use crate::level_range::FeatureLevel;

/// Level from which the log and the records have the causes of stops.
pub const STOP_CAUSES_LEVEL: FeatureLevel = 7;

/// Why the cluster stops a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum StopCause {
    /// A new version replaces the replica.
    Update,
    /// An earlier version replaces the replica.
    Rollback,
    /// The service is restarted.
    Restart,
    /// One of the replica's secrets has a new value.
    Secret,
    /// The service has fewer slots now.
    ScaleDown,
    /// The service is stopped.
    ServiceStopped,
    /// The service or job is removed.
    Removed,
    /// The replica has failed, or has not become healthy in time.
    Failed,
    /// The replica's node is drained.
    Drain,
    /// The replica's node is drained with `--force`.
    ForcedDrain,
    /// The replica's worker is shutting down.
    WorkerShutdown,
    /// The service is rebalanced.
    Rebalance,
    /// The replica's node no longer suits a `per_node` service.
    NodeUnsuited,
    /// The replica's slot or data went to another replica while its node was out of contact.
    Replaced,
    /// One of the replica's volumes is exported, imported or moved.
    VolumeCopy,
    /// The replica's node is removed from the cluster.
    NodeRemoved,
    /// The cluster is restored from a backup.
    Restore,
    /// The replica's node was out of contact for too long, so its tasks run elsewhere.
    NodeLost,
    /// The replica's run or task is cancelled.
    Cancelled,
    /// A run with a higher priority needs the replica's resources.
    Preempted,
    /// Another member of the replica's gang has failed, or was stopped or lost.
    GangBroken,
    /// A job's replica has finished its tasks, and gets no more.
    Idle,
    /// A user requested that the replica's task start again.
    Requeued,
}

impl StopCause {
    /// Return the cause's name in JSON, in events and on the wire.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Update => "update",
            Self::Rollback => "rollback",
            Self::Restart => "restart",
            Self::Secret => "secret",
            Self::ScaleDown => "scale_down",
            Self::ServiceStopped => "service_stopped",
            Self::Removed => "removed",
            Self::Failed => "failed",
            Self::Drain => "drain",
            Self::ForcedDrain => "forced_drain",
            Self::WorkerShutdown => "worker_shutdown",
            Self::Rebalance => "rebalance",
            Self::NodeUnsuited => "node_unsuited",
            Self::Replaced => "replaced",
            Self::VolumeCopy => "volume_copy",
            Self::NodeRemoved => "node_removed",
            Self::Restore => "restore",
            Self::NodeLost => "node_lost",
            Self::Cancelled => "cancelled",
            Self::Preempted => "preempted",
            Self::GangBroken => "gang_broken",
            Self::Idle => "idle",
            Self::Requeued => "requeued",
        }
    }

    /// Return the cause with this name; none if this release does not know it.
    pub fn from_name(name: &str) -> Option<Self> {
        // Most assignments have no cause, and building an error would allocate its message.
        if name.is_empty() {
            return None;
        }
        Self::deserialize(StrDeserializer::<Error>::new(name)).ok()
    }
}
