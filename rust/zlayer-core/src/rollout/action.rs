//! The actions that a rollout step requests.

use crate::record::NodeId;

use super::wait::Wait;

/// Outcome of a step, in addition to its [`Stops`](super::Stops).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Step {
    /// Replicas to start, as slot and version. Each start is requested again until it is placed.
    pub starts: Vec<(u32, u64)>,
    /// Replicas to kill because they have not stopped in time, identified by their fences.
    pub kills: Vec<u64>,
    /// What the rollout is waiting for.
    pub waits: Vec<Wait>,
    /// Nodes whose replica is abandoned, because it did not become healthy in time or fails only on
    /// that node.
    pub timed_out: Vec<NodeId>,
    /// Fence of a replica whose failure counts against the version.
    pub culprit: Option<u64>,
}
