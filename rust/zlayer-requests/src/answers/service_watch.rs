//! Parts of a watch of services. Servers send them to each other, too.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use zlayer_collections::SortedMap;
use zlayer_core::record::NodeId;
use zlayer_core::service::StopCause;

use super::names::{Qualified, localize_fields};

/// A reader's position in a table. All fields are 0 for a new reader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct TablePosition {
    /// Random id of the table.
    pub table: u64,
    /// Number of the newest change that was read.
    pub change: u64,
    /// The newest change when the reader started. Earlier removals are skipped.
    pub begin: u64,
}

/// A service, without its replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ServiceItem"))]
pub(crate) struct ServiceSummary {
    /// Target version.
    pub(crate) version: u64,
    /// Desired number of replicas.
    pub(crate) wanted: u64,
    /// Number of slots with a healthy replica.
    pub(crate) ready: u64,
    /// Phase of its rollout, such as `rolling`.
    #[cfg_attr(feature = "schema", schemars(with = "super::services::ShownPhase"))]
    pub(crate) phase: String,
}

/// The state of a service's replica, as in every response and watch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ReplicaItem"))]
pub(crate) struct ReplicaSummary {
    pub(crate) slot: u32,
    /// Version of the service that it runs.
    pub(crate) version: u64,
    pub(crate) node_id: NodeId,
    pub(crate) node_name: String,
    /// Such as `healthy`.
    #[cfg_attr(feature = "schema", schemars(with = "super::services::ShownState"))]
    pub(crate) state: String,
    /// Number of restarts on its node.
    pub(crate) restarts: u32,
    /// Human-readable detail from its worker.
    pub(crate) detail: String,
    /// Number of each port, by name.
    pub(crate) ports: SortedMap<String, u16>,
    /// IP address of its node, or its own in a private network; empty if it is not known.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub(crate) address: String,
    /// Whether requests may be sent to it.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub(crate) is_endpoint: bool,
    /// Why the cluster is stopping it; absent if it is not, and below feature level 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stop_cause: Option<StopCause>,
}

/// A service, or one of its replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ItemOfService"))]
#[serde(rename_all = "snake_case")]
pub(crate) enum Item {
    Service(ServiceSummary),
    Replica(ReplicaSummary),
}

/// The latest change of an item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct ItemChange {
    pub(crate) service: Qualified<Arc<str>>,
    /// Fence of the replica; 0: the service itself.
    pub(crate) fence: u64,
    /// The item as it is now; none if it was removed.
    pub(crate) item: Option<Arc<Item>>,
}

/// A page of a table's changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ServicesPart"))]
pub(crate) struct TablePage {
    pub(crate) changes: Vec<ItemChange>,
    /// The position for the next request.
    pub(crate) position: TablePosition,
    /// Discard the previous state: all items follow from here on.
    pub(crate) reset: bool,
    /// More changes are ready to be read.
    pub(crate) more: bool,
    /// The server could not catch up with the leader in time, so this is its last known state.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) stale: bool,
}

localize_fields!(TablePage { changes });
localize_fields!(ItemChange { service });

/// The leader's response to a follower that copies its table.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(untagged)]
pub(crate) enum SelectedNews {
    /// The changes after the requested position.
    Changes(TablePage),
    /// The end of the table; null if the leader could not bring the table up to date in time.
    End(Option<TablePosition>),
}

/// A part of a watch of services.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct ServicesNews {
    pub(crate) changes: Vec<ItemChange>,
    /// Discard the previous state: all services follow from here on.
    pub(crate) reset: bool,
    /// The next part continues this one.
    pub(crate) more: bool,
    /// The server could not catch up with the leader in time, so this is its last known state.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) stale: bool,
}

/// A replica that is assigned to a node.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct ReplicaOnNode {
    pub(crate) service: Qualified<Arc<str>>,
    pub(crate) fence: u64,
    pub(crate) slot: u32,
    pub(crate) version: u64,
    #[cfg_attr(feature = "schema", schemars(with = "super::services::ShownState"))]
    pub(crate) state: String,
    pub(crate) restarts: u32,
    pub(crate) detail: String,
    /// For a replica of a job, the job's Slurm name or the beginning of its command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) title: Option<String>,
    /// For a replica of a job, the number of its run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) run: Option<u64>,
    /// Index of the task that it runs; absent for a service, and between two tasks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) task: Option<u32>,
}

/// The replicas of services and jobs on a node, by name and slot.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct ReplicasOnNode {
    pub(crate) items: Vec<ReplicaOnNode>,
}

localize_fields!(ReplicasOnNode { items });
localize_fields!(ReplicaOnNode { service });
