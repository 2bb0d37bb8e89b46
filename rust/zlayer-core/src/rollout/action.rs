//! The actions that a rollout step requests.

use crate::record::NodeId;

use super::wait::Wait;

/// Outcome of a step, in addition to its [`Stops`](super::Stops).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Step {
    /// Replicas to start, as slot and version. Each is requested again until it has a place.
    pub starts: Vec<(u32, u64)>,
    /// Fences of replicas to kill, which have not stopped in time.
    pub kills: Vec<u64>,
    /// What is waited for.
    pub waits: Vec<Wait>,
    /// Nodes on which a replica is given up that did not become healthy in time, or that fails only there.
    pub timed_out: Vec<NodeId>,
    /// Fence of a replica whose failure counts against the version.
    pub culprit: Option<u64>,
}
