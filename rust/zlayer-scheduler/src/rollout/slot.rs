//! The view of a service's slots and replicas that a rollout works on.

use zlayer_core::record::NodeId;
use zlayer_core::rollout::{
    Cause, Exits, NetworkMember, Preparation, Stage, Standing, UpdatePolicy,
};
use zlayer_core::service::ReplacementStep;
use zlayer_core::time::MonoMs;

/// Time after an exit in which a replica still counts as down, milliseconds: one report may show
/// both the exit and the restart.
const JUST_EXITED_MS: u64 = 1_000;

/// A slot (a numbered position in a service) with its replicas, as the leader knows them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SlotView {
    /// Number of the slot within its service.
    pub(crate) slot: u32,
    /// How far the slot's replacement has come.
    pub(crate) step: ReplacementStep,
    /// The version whose replica is being replaced only because it was stale.
    pub(crate) repaired_version: Option<u64>,
    /// Replicas that exist, in no order.
    pub(crate) replicas: Vec<ReplicaView>,
}

/// A replica, as the leader knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReplicaView {
    /// The replica's fence: a unique number that rises with each new replica.
    pub(crate) fence: u64,
    /// Version that the replica runs.
    pub(crate) version: u64,
    /// Node on which the replica runs.
    pub(crate) node: NodeId,
    /// Whether that node holds a lease.
    pub(crate) node_ready: bool,
    /// How far the replica can be relied on.
    pub(crate) standing: Standing,
    /// When the replica was placed.
    pub(crate) placed: MonoMs,
    /// Time that the replica may take to start even if `healthy_within` is shorter, milliseconds.
    /// It is 0 while the replica's declaration is untried.
    pub(crate) start_allowance_ms: u64,
    /// Lifecycle stage of the replica.
    pub(crate) stage: Stage,
    /// The replica has to leave its node, whatever version it runs.
    pub(crate) leaves: bool,
    /// The replica has an old address or secret, and its needs are ready for its successor.
    pub(crate) is_stale: bool,
    /// What happens if the replica has to leave, and no other node can take it.
    pub(crate) eviction: Eviction,
    /// What is to blame if the replica does not run.
    pub(crate) cause: Cause,
    /// How far the replica's worker has prepared the version that replaces it.
    pub(crate) successor: Preparation,
    /// The replica's exits since its last good run.
    pub(crate) exits: Option<Exits>,
    /// Whether the replica could move to another node. Only filled in for a failing replica.
    pub(crate) mobility: Mobility,
}

/// How urgently a replica has to leave its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Eviction {
    /// The replica can wait for a place: a rebalance, a drain that keeps serving, or no move at all.
    Waits,
    /// A drain with `--allow-downtime`.
    PlainDrain,
    /// The replica's worker is shutting down, and will stop it anyway.
    Shutdown,
}

/// Whether a replica could go to another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mobility {
    /// A node on which the version has not failed has capacity for the replica.
    Free,
    /// No node on which the version has not failed has capacity for the replica.
    NoRoom,
    /// The replica's slot is tied to its node.
    Bound,
}

impl ReplicaView {
    /// Whether the replica has to be replaced, whatever its version and the rollout's phase.
    pub(crate) fn is_outgoing(&self) -> bool {
        self.leaves || self.is_stale
    }

    /// Whether the replica keeps exiting, or has been down for longer than a start may take.
    pub(crate) fn is_broken(&self, policy: &UpdatePolicy, now: MonoMs) -> bool {
        let since = if let Stage::Unhealthy { since } = self.stage { since } else { self.placed };
        self.keeps_exiting()
            || self.standing == Standing::Down
                && matches!(self.stage, Stage::Starting | Stage::Unhealthy { .. })
                && now.since(since) > self.healthy_within_ms(policy)
    }

    /// Whether the replica's worker is shutting down, and so will stop the replica within seconds.
    pub(crate) fn is_shutting_down(&self) -> bool {
        self.eviction == Eviction::Shutdown
    }

    /// Whether the replica is down, and has exited often enough to count as a crash loop. A replica
    /// that starts after a reboot gets another chance.
    pub(crate) fn keeps_exiting(&self) -> bool {
        self.standing == Standing::Down
            && self.stage != Stage::Starting
            && self.exits.is_some_and(|exits| exits.is_loop())
    }

    /// Whether a replica that is down could serve again if it were left alone.
    pub(super) fn may_recover(&self) -> bool {
        !(self.stage == Stage::Failed || self.keeps_exiting() || self.leaves)
    }

    /// Return the time within which the replica has to become healthy, milliseconds.
    pub(crate) fn healthy_within_ms(&self, policy: &UpdatePolicy) -> u64 {
        policy.healthy_within_ms.max(self.start_allowance_ms)
    }

    /// Whether the replica is known to serve.
    pub(crate) fn serves(&self) -> bool {
        self.standing >= Standing::Trial
    }

    /// Whether the replica is down, and has ended, keeps exiting or has had its time to start.
    pub(crate) fn fails_trial(&self, policy: &UpdatePolicy, now: MonoMs) -> bool {
        let is_late = now.since(self.placed) > self.healthy_within_ms(policy);
        self.standing == Standing::Down
            && (self.stage == Stage::Failed || self.keeps_exiting() || is_late)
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
