//! The leader's view of nodes and replicas.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::job::TaskOutcome;
use zlayer_core::record::NodeId;
use zlayer_core::resources::{Demand, ServiceId};
use zlayer_core::rollout::{Cause, Exits, Preparation, Reach, RestartOrder, Stage};
use zlayer_core::service::{ReplicaRecord, ServiceRecord, Spec, Volumes};
use zlayer_core::time::MonoMs;

use crate::placement::Avoid;
use crate::sharing::Quotas;

use super::crashes::Crashes;
use super::neighbours::Neighbours;
use super::planted_bug::PlantedBug;
use super::reservations::Reservations;

/// Minimum time for which a replica has to be healthy before its earlier exits are forgotten,
/// milliseconds.
const GOOD_RUN_MS: u64 = 10_000;

/// The observed state of a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observed {
    /// When the replica was placed, or when this leader took over.
    pub placed: MonoMs,
    /// Lifecycle stage of the replica.
    pub stage: Stage,
}

/// The loss of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Loss {
    /// When the leader learned that the node's lease had ended.
    pub since: MonoMs,
    /// The node's [`zlayer_core::record::NodeRecord::epoch`] while the node is lost.
    pub epoch: u64,
    /// How long the node had been lost before this leader took over, in milliseconds.
    pub earlier_ms: u64,
}

/// A node that may still run replicas from before a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unconfirmed {
    /// When this leader started to wait for the node's report.
    pub since: MonoMs,
    /// The node's recorded TTL.
    pub ttl_ms: u64,
}

/// Placeholder node for replicas that must not start anywhere. No real node has this id.
const NOWHERE: NodeId = 0;

/// State of the shared volumes of the service that is being decided on, by name.
#[derive(Debug, Clone, Default)]
pub struct SharedView {
    /// Volumes that are being copied. The replicas that use them stop, and stay stopped until the
    /// copy ends.
    pub held: BTreeSet<String>,
    /// Volumes that have no record yet, each with the node chosen for it; `None` if the volume must
    /// not be created now.
    pub new: BTreeMap<String, Option<NodeId>>,
}

/// The leader's view of the fleet.
#[derive(Debug, Clone, Default)]
pub struct View {
    /// Replicas by fence. A replica without a report counts as starting.
    pub replicas: BTreeMap<u64, Observed>,
    /// Fences of replicas whose processes have all exited, and will not be restarted.
    pub ended: BTreeSet<u64>,
    /// Why a replica is not running, by fence, if its version is not at fault.
    pub causes: BTreeMap<u64, Cause>,
    /// Each replica's recent exits, by fence. An entry may be out of date, because the replica may
    /// have stayed healthy for long enough since: see [`View::exits_since_healthy`].
    pub exits: BTreeMap<u64, Exits>,
    /// Fences of replicas that are still being fetched or installed, without errors. Their deadline
    /// for becoming healthy has not started.
    pub preparing: BTreeSet<u64>,
    /// Fences of healthy replicas whose last probe has failed. They serve, but are on trial until a
    /// probe succeeds.
    pub failing_probes: BTreeSet<u64>,
    /// The versions that workers are preparing as replacements, with their progress. The key is the
    /// fence of the replica to replace.
    pub successors: BTreeMap<u64, (u64, Preparation)>,
    /// Fences of the service's replicas whose state is uncertain: their workers are out of contact,
    /// are stalled, or have not reported since they came back.
    pub in_doubt: BTreeSet<u64>,
    /// Fences of the service's replicas that a stalled worker has not started.
    pub missed_starts: BTreeSet<u64>,
    /// Which replicas keep crashing.
    pub crashes: Crashes,
    /// Nodes whose replicas can't be counted on.
    pub not_ready: BTreeSet<NodeId>,
    /// Nodes whose lease has ended. If implausibly many leases end at once, the leader delays their
    /// expiry, and so the nodes appear here later too.
    pub lost: BTreeMap<NodeId, Loss>,
    /// Nodes that an operator drains.
    pub draining: BTreeSet<NodeId>,
    /// Draining nodes whose replicas stop immediately.
    pub forced: BTreeSet<NodeId>,
    /// Draining nodes that wait for replicas that have no other place.
    pub keep_serving: BTreeSet<NodeId>,
    /// The nodes in `keep_serving` that the `per_node` service which is being decided on may not
    /// leave yet, because they have other work.
    pub(crate) with_other_work: BTreeSet<NodeId>,
    /// Nodes whose workers are shutting down.
    pub shutting_down: BTreeSet<NodeId>,
    /// The nodes in `shutting_down` that no operator drains. They are expected back.
    pub rebooting: BTreeSet<NodeId>,
    /// [`zlayer_core::state::State::volumes`].
    pub volumes: Volumes,
    /// Number of replicas that the service had before the request that is being decided.
    pub replicas_before: u32,
    /// Slots of the service that stop, and stay empty, while their volumes are copied.
    pub held: BTreeSet<u32>,
    /// Slots of the service that must not make new volumes: their data may be on some node already.
    pub withheld: BTreeSet<u32>,
    /// State of the service's shared volumes.
    pub shared: SharedView,
    /// Nodes on which this version of the service failed recently, or that are cut off from its
    /// networks.
    pub avoid: BTreeMap<NodeId, Avoid>,
    /// [`zlayer_core::state::State::first_service_since_restore`].
    pub first_service_since_restore: ServiceId,
    /// After a restore, the nodes that may still run unassigned replicas. A node is listed until it
    /// reports otherwise to this leader.
    pub unconfirmed: BTreeMap<NodeId, Unconfirmed>,
    /// Task outcomes that workers have reported and that may not be in the log yet. They are listed
    /// by the fence of the replica that ran the tasks, in order of sequence numbers.
    pub outcomes: BTreeMap<u64, Vec<TaskOutcome>>,
    /// The needs and dependants that the service which is being decided on waits for.
    pub(crate) order: RestartOrder,
    /// Capacity that is reserved for waiting runs and services.
    pub reservations: Reservations,
    /// The usage and quota of each project.
    pub quotas: Quotas,
    /// The nodes in each private network.
    pub(crate) neighbours: Neighbours,
    /// The nodes in the networks of the service that is being decided on.
    pub(crate) reach: Reach,
    pub(crate) planted: PlantedBug,
}

impl View {
    /// Return a replica's stage, from its record and its worker's reports.
    pub(crate) fn stage_of(&self, replica: &ReplicaRecord, now: MonoMs) -> Stage {
        let has_ended = self.ended.contains(&replica.fence);
        match self.replicas.get(&replica.fence).map(|observed| observed.stage) {
            // A replica that its worker has stopped without a request has failed.
            Some(stage @ Stage::Stopping { .. }) if replica.stopping || !has_ended => stage,
            _ if has_ended => Stage::Failed,
            _ if replica.stopping => Stage::Stopping { since: now },
            Some(Stage::Healthy { .. }) if self.failing_probes.contains(&replica.fence) => {
                Stage::Healthy { since: now }
            }
            stage => stage.unwrap_or(Stage::Starting),
        }
    }

    /// Whether the state of a slot's volumes prevents it from starting this version.
    pub(super) fn volumes_block(&self, slot: u32, spec: &Spec) -> bool {
        self.held.contains(&slot) || self.withheld.contains(&slot) && spec.has_named_volumes()
    }

    /// Return the only node on which a version may start, if its shared volumes restrict it.
    pub(crate) fn shared_node(&self, service: &str, spec: &Spec) -> Option<NodeId> {
        let is_held = self.holds_shared(spec).then_some(NOWHERE);
        let new = spec.shared_volumes().filter_map(|name| self.shared.new.get(name));
        let recorded =
            self.volumes.shared(service, spec.shared_volumes()).map(|(_, volume)| volume.node);
        let mut nodes = new.map(|node| node.unwrap_or(NOWHERE)).chain(recorded).chain(is_held);
        let first = nodes.next()?;
        Some(if nodes.chain(spec.place.node).all(|node| node == first) { first } else { NOWHERE })
    }

    /// Return [`Spec::demand`], limited to the node of the version's shared volumes.
    pub fn demand<'a>(&self, service: &ServiceRecord, spec: &'a Spec) -> Cow<'a, Demand> {
        let mut demand = spec.demand();
        if let Some(node) = self.shared_node(&service.name, spec) {
            demand.to_mut().node = Some(node);
        }
        demand
    }

    /// Whether a shared volume of this version is being copied.
    pub(super) fn holds_shared(&self, spec: &Spec) -> bool {
        self.shared.held.iter().any(|name| spec.shares(name))
    }

    /// Whether a replica has to stop because a shared volume is being copied, or is on another
    /// node. The latter can happen in mode `static`, where two network partitions may each have
    /// chosen a node for the volume.
    pub(super) fn evicts(&self, service: &ServiceRecord, version: u64, node: NodeId) -> bool {
        service.spec(version).is_ok_and(|spec| {
            let mut recorded = self.volumes.shared(&service.name, spec.shared_volumes());
            self.holds_shared(spec) || recorded.any(|(_, volume)| volume.node != node)
        })
    }

    /// Return the exits of a replica since it was last healthy for `update.healthy_for`, and for
    /// ten seconds at least.
    pub fn exits_since_healthy(&self, fence: u64, spec: &Spec, now: MonoMs) -> Option<Exits> {
        let exits = *self.exits.get(&fence)?;
        let good_ms = spec.update.healthy_for_ms.max(GOOD_RUN_MS);
        match self.replicas.get(&fence).map(|observed| observed.stage) {
            Some(Stage::Healthy { since }) if now.since(since) >= good_ms => None,
            _ => Some(exits),
        }
    }
}
