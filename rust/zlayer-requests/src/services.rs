//! Requests about services, as JSON between the embedding program and the servers.

use serde::{Deserialize, Serialize};
use zlayer_core::record::NodeId;
use zlayer_scheduler::scheduling::NodeReport;
pub use zlayer_scheduler::scheduling::ServiceRequest;

use super::selection::ServiceSelection;
use crate::answers::service_watch::TablePosition;

/// A page of services, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ServicesQuery {
    /// Only services with names after this.
    pub after: String,
    /// Name of the project; none for `default`, `*` for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// Maximum number of services; 0 means 1,000.
    pub limit: usize,
}

/// One service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ServiceQuery {
    /// Name of the service.
    pub name: String,
    /// List the reason why each node accepts no further replica.
    pub why: bool,
}

/// The reports of a server's workers, for the leader.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WorkerReportsRequest {
    /// The newest report of each node.
    pub reports: Vec<(NodeId, NodeReport)>,
}

/// A part of a replica's output.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct LogsQuery {
    /// Id of the node that the replica runs on.
    pub node_id: NodeId,
    /// Name of the service.
    pub service: String,
    /// Number of the slot that the replica fills.
    pub slot: u32,
    /// Fence of the replica.
    pub fence: u64,
    /// Position to start at: 0, or `next` of an earlier response.
    pub cursor: u64,
    /// Only output from this time on, Unix milliseconds.
    pub since_ms: u64,
    /// For a job's lane: only the output of the task with this index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task: Option<u32>,
}

/// Which changes of services a watch waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ServiceWatchQuery {
    /// The position after which changes are wanted.
    pub after: TablePosition,
    /// Qualified names of the services; empty for all.
    pub names: Vec<String>,
    /// Without `names`: only the services of this project.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// Only the services that currently have a port with this name. Meant for a single listing, and
    /// not for a lasting watch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<String>,
    /// Only report which services change, each as a change without an item. No server then needs to
    /// track their replicas.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub names_only: bool,
    /// Try again to catch up with the leader, after a stale page. The response then comes within a
    /// few seconds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub catch_up: bool,
    /// Set by the server if catching up has failed.
    #[serde(skip)]
    pub is_behind: bool,
}

/// A follower's request for the leader's table of services.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct SelectedNewsQuery {
    /// The position after which changes are wanted; none to get only the end of the table, once it
    /// is up to date.
    pub after: Option<TablePosition>,
    /// The services that the table must have.
    pub selection: ServiceSelection,
}

/// The replicas of services and jobs on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NodeReplicasQuery {
    /// Id of the node.
    pub node_id: NodeId,
    /// Only those of this project.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
}

/// The stream that a worker is asked to open.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct StreamQuery {
    /// Id of the worker.
    pub node_id: u64,
    /// Id of the server at which the caller waits.
    pub server: u64,
    /// The number that identifies the stream at that server.
    pub id: u64,
}
