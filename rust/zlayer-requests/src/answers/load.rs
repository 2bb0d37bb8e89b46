//! The load of the cluster and of its nodes.

use std::collections::BTreeMap;

use serde::Serialize;
use zlayer_core::record::NodeId;
use zlayer_core::resources::Amounts;

use super::names::Localize;

/// The resources of a node, or of all nodes that are up.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ResourceLoad {
    /// What is offered to replicas and tasks.
    pub capacity: Amounts,
    /// What replicas and tasks have reserved.
    pub reserved: Amounts,
    /// The measured CPU and memory use of the whole machines; null if none has reported it. Devices are not measured.
    pub used: Option<Amounts>,
}

/// Numbers of tasks in the runs that have not ended.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TaskCounts {
    pub running: u64,
    /// Tasks that have yet to start.
    pub waiting: u64,
}

/// The load of the whole cluster.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClusterLoad {
    pub resources: ResourceLoad,
    /// By project; a project without an unfinished run is omitted.
    pub tasks: BTreeMap<String, TaskCounts>,
}

/// The replicas of a service, or the tasks of a job, on one node.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct WorkOnNode {
    /// Name of the service or job; `project NAME` for all work of a project that the caller may not see.
    pub name: String,
    /// For a job, its Slurm name or the beginning of its command; null for other work.
    pub title: Option<String>,
    /// Number of replicas or tasks.
    pub count: u32,
    /// What they reserve together.
    pub reserved: Amounts,
}

/// The load of one node.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodeLoad {
    pub id: NodeId,
    pub name: String,
    pub resources: ResourceLoad,
    /// The 12 services and jobs that reserve the most there, the largest first.
    pub work: Vec<WorkOnNode>,
    /// Number of services and jobs that are not listed in `work`.
    pub work_omitted: usize,
}

/// The load of some nodes, in the requested order.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodeLoads {
    pub items: Vec<NodeLoad>,
}

impl Localize for NodeLoads {}
