//! What a step asks for.

use crate::record::NodeId;

use super::wait::Wait;

/// What is to be done, in this order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Start a replica in a slot. Asked for again while there is no place for it.
    Start {
        /// The slot.
        slot: u32,
        /// Version to run.
        version: u64,
    },
    /// Stop a replica.
    Stop {
        /// Number of the slot that the replica fills.
        slot: u32,
        /// Fence of the replica.
        fence: u64,
    },
    /// Kill a replica that was told to stop.
    Kill {
        /// Number of the slot that the replica fills.
        slot: u32,
        /// Fence of the replica.
        fence: u64,
    },
}

/// Outcome of a step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Step {
    /// What is to be done now.
    pub actions: Vec<Action>,
    /// What is waited for.
    pub waits: Vec<Wait>,
    /// Nodes on which a replica is given up that did not become healthy in time, or that fails only there.
    pub timed_out: Vec<NodeId>,
    /// Fence of a replica whose failure counts against the version.
    pub culprit: Option<u64>,
    /// Healthy replicas that may be stopped before their successors start, where these have no room otherwise.
    pub spare: u32,
}
