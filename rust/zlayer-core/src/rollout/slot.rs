//! The view of a service's slots and replicas that a rollout works on.

use serde::{Deserialize, Serialize};

use crate::record::NodeId;
use crate::time::MonoMs;

use super::exits::Exits;
use super::policy::UpdatePolicy;
use super::reach::NetworkMember;
use super::serving::{Serving, Stage, Standing};

/// Time after an exit in which a replica still counts as down, milliseconds: one report may show
/// both the exit and the restart.
const JUST_EXITED_MS: u64 = 1_000;

/// A slot (a numbered position in a service) with its replicas, as the leader knows them.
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
    /// The replica's fence: a unique number that rises with each new replica.
    pub fence: u64,
    /// Version that the replica runs.
    pub version: u64,
    /// Node on which the replica runs.
    pub node: NodeId,
    /// Whether that node holds a lease.
    pub node_ready: bool,
    /// Whether the replica's state is uncertain: its worker is out of contact or stalled, or has
    /// recovered but not yet reported on the replica.
    pub is_in_doubt: bool,
    /// The replica was restarted repeatedly, and recently.
    pub is_crash_looping: bool,
    /// When the replica was placed.
    pub placed: MonoMs,
    /// Time that the replica may take to start even if `healthy_within` is shorter, milliseconds.
    /// It is 0 while the replica's declaration is untried.
    pub start_allowance_ms: u64,
    /// Lifecycle stage of the replica.
    pub stage: Stage,
    /// The replica has to leave its node, whatever version it runs.
    pub leaves: bool,
    /// The replica replaces one of another version, and has not been proven yet.
    pub is_unproven: bool,
    /// What happens if the replica has to leave, and no other node can take it.
    pub eviction: Eviction,
    /// What is to blame if the replica does not run.
    pub cause: Cause,
    /// How far the replica's worker has prepared the version that replaces it.
    pub successor: Preparation,
    /// The replica's exits since its last good run.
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
    /// The replica's worker is shutting down, and will stop it anyway.
    Shutdown,
}

/// Whether a replica could go to another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mobility {
    /// A node on which the version has not failed has capacity for the replica.
    Free,
    /// No node on which the version has not failed has capacity for the replica.
    NoRoom,
    /// The replica's slot is tied to its node.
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
    /// Whether the replica's worker is shutting down, and so will stop the replica within seconds.
    pub fn is_shutting_down(&self) -> bool {
        self.eviction == Eviction::Shutdown
    }

    /// Return whether the replica serves, does not serve, or is in an unknown state.
    pub fn serving(&self) -> Serving {
        Serving::judge(self.stage, self.is_in_doubt || !self.node_ready, self.is_crash_looping)
    }

    /// Return how far the replica can be relied on.
    pub fn standing(&self, policy: &UpdatePolicy, now: MonoMs) -> Standing {
        match (self.serving(), self.stage) {
            (Serving::No, _) => Standing::Down,
            (Serving::Unknown, _) => Standing::Unknown,
            (_, Stage::Healthy { since }) if now.since(since) >= policy.healthy_for_ms => {
                Standing::Proven
            }
            (Serving::Yes, _) => Standing::Trial,
        }
    }

    /// Whether the replica is down, and has exited often enough to count as a crash loop. A replica
    /// that starts after a reboot gets another chance.
    pub fn keeps_exiting(&self) -> bool {
        self.serving() == Serving::No
            && self.stage != Stage::Starting
            && self.exits.is_some_and(|exits| exits.is_loop())
    }

    /// Return the time within which the replica has to become healthy, milliseconds.
    pub fn healthy_within_ms(&self, policy: &UpdatePolicy) -> u64 {
        policy.healthy_within_ms.max(self.start_allowance_ms)
    }

    /// Whether the replica is known to serve.
    pub fn serves(&self) -> bool {
        self.serving() == Serving::Yes
    }

    /// Whether the replica was healthy at the last report, and its node is not lost.
    pub fn is_healthy(&self) -> bool {
        self.node_ready && matches!(self.stage, Stage::Healthy { .. })
    }

    /// Return the replica as a member of its networks.
    pub(super) fn member(&self, slot: u32) -> NetworkMember {
        NetworkMember { slot, fence: self.fence, version: self.version, node: self.node }
    }

    /// Return the replica's exits, unless it is running again.
    pub(super) fn recent_exits(&self, now: MonoMs) -> Option<Exits> {
        let is_down = matches!(self.stage, Stage::Unhealthy { .. });
        self.exits.filter(|exits| is_down || now.since(exits.last) <= JUST_EXITED_MS)
    }

    /// Return when the replica started stopping, if it is stopping.
    pub(super) fn stopping_since(&self) -> Option<MonoMs> {
        match self.stage {
            Stage::Stopping { since } => Some(since),
            _ => None,
        }
    }
}

impl SlotView {
    /// Whether any replica of the slot is healthy.
    pub fn is_healthy(&self) -> bool {
        self.replicas.iter().any(ReplicaView::is_healthy)
    }
}
