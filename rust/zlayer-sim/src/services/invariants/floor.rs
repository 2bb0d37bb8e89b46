//! Invariant: no decision stops a serving replica, unless another replica serves in its place or
//! the user has asked for the downtime.
//!
//! The other replica must be in the same slot if the service starts first and the node has room, in
//! a remaining slot after scaling down, and otherwise in any slot. This holds for every kind of
//! service, including under the delays that the exhaustive search leaves out.

use std::collections::BTreeMap;

use zlayer_core::record::{Liveness, NodeId, NodeRecord};
use zlayer_core::resources::ServiceId;
use zlayer_core::rollout::{Order, Phase};
use zlayer_core::service::{Intent, Kind, ReplicaRecord, ServiceRecord, ServiceStep};

use super::invariant::{CheckResult, Context, Invariant};
use crate::Ms;
use crate::services::host::CPU_MILLICORES;
use crate::services::leader::COMMIT_MS_MAX;
use crate::services::specs::LARGE;

/// Time for which a leader may have stale information about a replica, because its worker is slow,
/// or is cut off with a valid lease.
const LAG_MS: Ms = 15_000;

#[derive(Default)]
pub(super) struct Floor {
    /// Last time at which each node had each amount of CPU allocated, by node and millicores.
    allocated_at: BTreeMap<(NodeId, u32), Ms>,
    /// Last time at which each service had each amount of CPU reserved, by node, service and
    /// millicores.
    reserved_at: BTreeMap<(NodeId, ServiceId, u32), Ms>,
    /// Last time at which each node was being drained by force, which stops its replicas
    /// immediately.
    forced_at: BTreeMap<NodeId, Ms>,
    /// When each node was last being drained in any way.
    drained_at: BTreeMap<NodeId, Ms>,
    /// The lowest replica count that each service has had declared since its current update began.
    replicas_before: BTreeMap<ServiceId, u32>,
}

impl Invariant for Floor {
    fn name(&self) -> &'static str {
        "floor"
    }

    fn check_state(&mut self, context: &Context<'_>) -> CheckResult {
        for node in context.hosts.keys() {
            // Resources are allocated from the decision onward, and are freed only once the log
            // records that.
            let proposals = context.proposals.into_iter().flatten();
            let starts = proposals.flat_map(|proposal| &proposal.decision.change.start);
            let starting = starts.filter(|new| new.grant.node == *node).count() as u32;
            self.allocated_at
                .insert((*node, context.allocated_cpu(*node) + starting * LARGE), context.now);
            for (service, millicores) in context.reserved_cpu(*node) {
                self.reserved_at.insert((*node, service, millicores), context.now);
            }
            if context.state.node(*node).is_some_and(is_forced) {
                self.forced_at.insert(*node, context.now);
            }
            if context.state.node(*node).is_some_and(|record| record.draining) {
                self.drained_at.insert(*node, context.now);
            }
        }
        Ok(())
    }

    fn check_decision(
        &mut self,
        context: &Context<'_>,
        service: &ServiceRecord,
        step: &ServiceStep,
    ) -> CheckResult {
        self.check_state(context)?;
        if let Some(stored) = context.state.service(&service.name) {
            let is_settled = matches!(stored.rollout.phase, Phase::Done | Phase::RolledBack);
            let before = self.replicas_before.get(&service.id).filter(|_| !is_settled);
            let begins_update = service.rollout.to != stored.rollout.to;
            let left = if begins_update { draining_nodes(context, stored) } else { 0 };
            let fewest = (replica_count(stored) - left).min(before.copied().unwrap_or(u32::MAX));
            self.replicas_before.insert(service.id, fewest);
        }
        self.check(context, service, step)?;
        // Until a step is committed, the leader allocates resources both to the replicas that it
        // starts and to those that it forgets.
        for new in &step.start {
            let node = new.grant.node;
            let held = context.allocated_cpu(node) + started_on(step, node) * LARGE;
            self.allocated_at.insert((node, held), context.now);
        }
        Ok(())
    }
}

impl Floor {
    /// Return the millicores that other services may have had reserved on a node when a decision
    /// was made that is committed `now`.
    fn reserved_by_others(&self, node: NodeId, except: ServiceId, now: Ms) -> u32 {
        let mut largest = BTreeMap::new();
        for (&(_, service, millicores), at) in
            self.reserved_at.range((node, 0, 0)..(node + 1, 0, 0))
        {
            if service != except && now <= at + COMMIT_MS_MAX {
                largest.insert(service, millicores);
            }
        }
        largest.values().sum()
    }

    fn check(
        &self,
        context: &Context<'_>,
        service: &ServiceRecord,
        step: &ServiceStep,
    ) -> CheckResult {
        let Ok(spec) = service.spec(service.rollout.target()) else { return Ok(()) };
        if service.intent != Intent::Run || spec.kind == Kind::Service && service.wanted == 0 {
            return Ok(());
        }
        let starts_first = spec.update.order == Order::StartFirst
            && !spec.singleton
            && spec.place.ports.iter().all(|port| port.port == 0);
        let before = self.replicas_before.get(&service.id).copied().unwrap_or(u32::MAX);
        let may_all_stop = before.min(replica_count(service)) <= spec.update.parallel;
        let had_room = |replica: &ReplicaRecord| {
            let node = replica.grant.node;
            let needed = (started_on(step, node) + 1) * LARGE
                + self.reserved_by_others(node, service.id, context.now);
            let full_threshold = (CPU_MILLICORES + 1).saturating_sub(needed);
            let mut full = self.allocated_at.range((node, full_threshold)..=(node, u32::MAX));
            full.all(|(_, at)| context.now > at + LAG_MS)
        };
        // The decision may have been in flight when the drain ended.
        let is_evicted = |replica: &ReplicaRecord| {
            let drains =
                if spec.kind == Kind::PerNode { &self.drained_at } else { &self.forced_at };
            drains.get(&replica.grant.node).is_some_and(|at| context.now <= at + COMMIT_MS_MAX)
        };
        let running = service.replicas().filter(|(_, replica)| !replica.stopping);
        let (stopped, mut serving): (Vec<_>, Vec<_>) = running.partition(|(_, replica)| {
            step.stop.contains(&replica.fence) || step.forget.contains(&replica.fence)
        });
        serving.retain(|(_, replica)| has_served_recently(context, replica));
        for (slot, replica) in stopped {
            if !is_known_to_serve(context, replica) || is_evicted(replica) {
                continue;
            }
            let mut slots = serving.iter().map(|(slot, _)| *slot);
            let (is_covered, missing) = if spec.kind == Kind::Service && slot >= service.wanted {
                (slots.any(|other| other < service.wanted || other == slot), "remaining slot")
            } else if starts_first && had_room(replica) {
                (slots.any(|other| other == slot), "successor")
            } else {
                (may_all_stop || !serving.is_empty(), "other replica")
            };
            if !is_covered {
                let name = &service.name;
                let fence = replica.fence;
                let slots = &service.slots;
                return Err(format!(
                    "replica {fence} of {name} is stopped, and no {missing} serves: {slots:?}"
                ));
            }
        }
        Ok(())
    }
}

/// Return the number of replicas that a service is meant to have. A `per_node` service declares
/// none.
fn replica_count(service: &ServiceRecord) -> u32 {
    if service.wanted == 0 { service.slots.len() as u32 } else { service.wanted }
}

/// Return the number of drained nodes on which the replicas of a `per_node` service are still
/// stopping.
fn draining_nodes(context: &Context<'_>, service: &ServiceRecord) -> u32 {
    let has_left = |replica: &ReplicaRecord| {
        replica.stopping && context.state.node(replica.grant.node).is_some_and(|node| node.draining)
    };
    let left = service.slots.values().filter(|slot| slot.replicas.iter().all(has_left));
    if service.wanted == 0 { left.count() as u32 } else { 0 }
}

fn is_forced(node: &NodeRecord) -> bool {
    node.drain.as_ref().is_some_and(|drain| drain.force)
}

fn started_on(step: &ServiceStep, node: NodeId) -> u32 {
    step.start.iter().filter(|new| new.grant.node == node).count() as u32
}

/// Whether a replica serves, and has done so for long enough that the leader must know it.
fn is_known_to_serve(context: &Context<'_>, replica: &ReplicaRecord) -> bool {
    let node = replica.grant.node;
    let is_ready = |node: &NodeRecord| node.liveness == Liveness::Ready;
    let is_ready = context.state.node(node).is_some_and(is_ready);
    let Some(host) = context.hosts.get(&node).filter(|_| is_ready) else { return false };
    let healthy_since = host.guard.processes.get(&replica.fence).and_then(|process| {
        let is_healthy = process.is_healthy(context.now) && !process.is_stopping();
        is_healthy.then_some(process.healthy_at)
    });
    healthy_since.is_some_and(|since| context.now > since.max(host.connected_since) + LAG_MS)
}

/// Whether a replica served so recently that the leader may not know of its exit.
fn has_served_recently(context: &Context<'_>, replica: &ReplicaRecord) -> bool {
    let host = context.hosts.get(&replica.grant.node);
    let served_at = host.and_then(|host| host.guard.served.get(&replica.fence));
    served_at.is_some_and(|at| context.now <= at + LAG_MS)
}
