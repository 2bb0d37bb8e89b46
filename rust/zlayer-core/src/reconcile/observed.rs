//! What the leader sees.

use std::collections::{BTreeMap, BTreeSet};

use crate::placement::Avoid;
use crate::record::NodeId;
use crate::rollout::{Cause, Stage};
use crate::time::MonoMs;

use super::planted_bug::PlantedBug;

/// What the leader has seen of a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observed {
    /// When it was placed, or since when this leader leads.
    pub placed: MonoMs,
    /// Where it is in its life.
    pub stage: Stage,
}

/// The loss of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Loss {
    /// When the leader learned that the node's lease had ended.
    pub since: MonoMs,
    /// [`crate::record::NodeRecord::epoch`] while it is lost.
    pub epoch: u64,
}

/// What the leader sees of the fleet.
#[derive(Debug, Clone, Default)]
pub struct View {
    /// Replicas by their fences. One that was not heard of starts.
    pub replicas: BTreeMap<u64, Observed>,
    /// Fences of replicas of which no process is left, and none will be started.
    pub ended: BTreeSet<u64>,
    /// Replicas that do not run through no fault of their version, by fence.
    pub causes: BTreeMap<u64, Cause>,
    /// Nodes whose replicas can't be counted on.
    pub not_ready: BTreeSet<NodeId>,
    /// Nodes without a lease, since it ended. The brake on expiries holds these back as well.
    pub lost: BTreeMap<NodeId, Loss>,
    /// Nodes that an operator drains.
    pub draining: BTreeSet<NodeId>,
    /// Nodes of these whose replicas stop at once.
    pub forced: BTreeSet<NodeId>,
    /// Nodes on which this version of the service failed lately.
    pub avoid: BTreeMap<NodeId, Avoid>,
    pub(crate) planted: PlantedBug,
}
