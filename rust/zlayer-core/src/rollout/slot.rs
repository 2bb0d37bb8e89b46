//! What a rollout sees of a service's slots.

use serde::{Deserialize, Serialize};

use crate::record::NodeId;
use crate::time::MonoMs;

use super::exits::Exits;
use super::policy::UpdatePolicy;
use super::serving::{Serving, Stage};

/// Time after an exit in which a replica still counts as down, milliseconds: one report may show both the exit and the restart.
const JUST_EXITED_MS: u64 = 1_000;

/// A slot with its replicas, as the leader knows them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SlotView {
    /// Number of the slot within its service.
    pub slot: u32,
    /// Replicas that exist, in no order.
    pub replicas: Vec<ReplicaView>,
}

/// A replica, as the leader knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools)] // They are independent of each other.
pub struct ReplicaView {
    /// Fence that it was started under.
    pub fence: u64,
    /// Version that it runs.
    pub version: u64,
    /// Where it runs.
    pub node: NodeId,
    /// Whether that node holds a lease.
    pub node_ready: bool,
    /// Its worker is out of contact or stalled, or has not reported on it since.
    pub is_in_doubt: bool,
    /// The replica was restarted repeatedly, and recently.
    pub is_crash_looping: bool,
    /// When it was placed.
    pub placed: MonoMs,
    /// Time that it may take to start even if `healthy_within` is shorter, milliseconds. 0 while its declaration is untried.
    pub start_allowance_ms: u64,
    /// Lifecycle stage of the replica.
    pub stage: Stage,
    /// The replica has to leave its node, whatever version it runs.
    pub leaves: bool,
    /// What happens if it has to leave, and has no other place.
    pub eviction: Eviction,
    /// What is to blame if it does not run.
    pub cause: Cause,
    /// How far its worker has prepared the version that replaces it.
    pub successor: Preparation,
    /// Its exits since its last good run.
    pub exits: Option<Exits>,
    /// Whether the replica could move to another node. Only filled in for a failing replica.
    pub mobility: Mobility,
}

/// How urgently a replica has to leave its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Eviction {
    /// The replica can wait for a place: a rebalance, a drain with `--keep-serving`, or no move at
    /// all.
    Waits,
    /// A drain without `--keep-serving`.
    PlainDrain,
    /// Its worker is shutting down, and will stop it anyway.
    Shutdown,
}

/// Whether a replica could go to another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mobility {
    /// A node on which its version has not failed has room for it.
    Free,
    /// No such node has room.
    NoRoom,
    /// Its slot belongs to its node.
    Bound,
}

/// How far a worker has fetched and installed a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Preparation {
    /// The worker is preparing the version, or retrying after a fault that is not the version's.
    UnderWay,
    /// The version can start at once.
    Ready,
    /// The version is at fault.
    Failed,
}

/// What is to blame for a replica that does not run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Cause {
    /// The version. The failure counts towards `max_failures`.
    #[default]
    Version,
    /// The node. The replica is retried there for a while, and then elsewhere.
    Node,
    /// Neither: a transient fault, such as a port collision. The replica is retried immediately.
    Passing,
}

impl ReplicaView {
    /// Whether it serves.
    pub fn serving(&self) -> Serving {
        Serving::judge(self.stage, self.is_in_doubt || !self.node_ready, self.is_crash_looping)
    }

    /// Return the time within which it has to become healthy, milliseconds.
    pub fn healthy_within_ms(&self, policy: &UpdatePolicy) -> u64 {
        policy.healthy_within_ms.max(self.start_allowance_ms)
    }

    /// Whether it is known to serve.
    pub fn serves(&self) -> bool {
        self.serving() == Serving::Yes
    }

    /// Whether it was healthy at the last report, and its node is not lost.
    pub fn is_healthy(&self) -> bool {
        self.node_ready && matches!(self.stage, Stage::Healthy { .. })
    }

    /// Return its exits, unless it is running again.
    pub(super) fn recent_exits(&self, now: MonoMs) -> Option<Exits> {
        let is_down = matches!(self.stage, Stage::Unhealthy { .. });
        self.exits.filter(|exits| is_down || now.since(exits.last) <= JUST_EXITED_MS)
    }

    /// Since when it has been stopping.
    pub(super) fn stopping_since(&self) -> Option<MonoMs> {
        match self.stage {
            Stage::Stopping { since } => Some(since),
            _ => None,
        }
    }
}

impl SlotView {
    /// Whether one of its replicas is healthy.
    pub fn is_healthy(&self) -> bool {
        self.replicas.iter().any(ReplicaView::is_healthy)
    }
}
