//! Parts of a watch of services. Servers send them to each other, too.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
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
pub struct ServiceSummary {
    /// Target version.
    pub version: u64,
    /// Desired number of replicas.
    pub wanted: u64,
    /// Number of slots with a healthy replica.
    pub ready: u64,
    /// Phase of its rollout, such as `rolling`.
    #[cfg_attr(feature = "schema", schemars(with = "super::services::ShownPhase"))]
    pub phase: String,
}

/// The state of a service's replica, as in every response and watch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ReplicaItem"))]
pub struct ReplicaSummary {
    pub slot: u32,
    /// Version of the service that it runs.
    pub version: u64,
    pub node_id: NodeId,
    pub node_name: String,
    /// Such as `healthy`.
    #[cfg_attr(feature = "schema", schemars(with = "super::services::ShownState"))]
    pub state: String,
    /// Number of restarts on its node.
    pub restarts: u32,
    /// Human-readable detail from its worker.
    pub detail: String,
    /// Number of each port, by name.
    pub ports: BTreeMap<String, u16>,
    /// IP address of its node, or its own in a private network; empty if it is not known.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub address: String,
    /// Whether requests may be sent to it.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub is_endpoint: bool,
    /// Why the cluster is stopping it; absent if it is not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_cause: Option<StopCause>,
}

/// A service, or one of its replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ItemOfService"))]
#[serde(rename_all = "snake_case")]
pub enum Item {
    Service(ServiceSummary),
    Replica(ReplicaSummary),
}

/// The latest change of an item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ItemChange {
    pub service: Qualified<Arc<str>>,
    /// Fence of the replica; 0: the service itself.
    pub fence: u64,
    /// The item as it is now; none if it was removed.
    pub item: Option<Arc<Item>>,
}

/// A page of a table's changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ServicesPart"))]
pub struct TablePage {
    pub changes: Vec<ItemChange>,
    /// The position for the next request.
    pub position: TablePosition,
    /// Discard the previous state: all items follow from here on.
    pub reset: bool,
    /// More changes are ready to be read.
    pub more: bool,
    /// The server could not catch up with the leader in time, so this is its last known state.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stale: bool,
}

localize_fields!(TablePage { changes });
localize_fields!(ItemChange { service });

/// The leader's response to a follower that copies its table.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(untagged)]
pub enum SelectedNews {
    /// The changes after the requested position.
    Changes(TablePage),
    /// The end of the table; null if the leader could not bring the table up to date in time.
    End(Option<TablePosition>),
}

/// A part of a watch of services.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServicesNews {
    pub changes: Vec<ItemChange>,
    /// Discard the previous state: all services follow from here on.
    pub reset: bool,
    /// The next part continues this one.
    pub more: bool,
    /// The server could not catch up with the leader in time, so this is its last known state.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stale: bool,
}

/// A replica that is assigned to a node.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReplicaOnNode {
    pub service: Qualified<Arc<str>>,
    pub fence: u64,
    pub slot: u32,
    pub version: u64,
    #[cfg_attr(feature = "schema", schemars(with = "super::services::ShownState"))]
    pub state: String,
    pub restarts: u32,
    pub detail: String,
    /// For a replica of a job, the job's Slurm name or the beginning of its command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// For a replica of a job, the number of its run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<u64>,
    /// Index of the task that it runs; absent for a service, and between two tasks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub task: Option<u32>,
}

/// The replicas of services and jobs on a node, by name and slot.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReplicasOnNode {
    pub items: Vec<ReplicaOnNode>,
}

localize_fields!(ReplicasOnNode { items });
localize_fields!(ReplicaOnNode { service });
