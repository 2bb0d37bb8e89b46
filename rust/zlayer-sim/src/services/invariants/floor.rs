//! No decision stops a replica that serves, unless another one of its slot serves, it is surplus, or the old one has to go
//! first: by its declaration, or because its node is full.

use std::collections::BTreeMap;

use zlayer_core::record::{Liveness, NodeId, NodeRecord};
use zlayer_core::rollout::Order;
use zlayer_core::service::{Intent, Kind, ReplicaRecord, ServiceRecord, ServiceStep, SlotRecord};

use super::invariant::{CheckResult, Invariant, Moment};
use crate::Ms;
use crate::services::host::CPU_MILLICORES;
use crate::services::leader::COMMIT_MS_MAX;
use crate::services::specs::LARGE;

/// Time for which a leader may not know what became of a replica: its worker is slow, or cut off and its lease goes on.
const LAG_MS: Ms = 15_000;

#[derive(Default)]
pub(super) struct Floor {
    /// When each node last had so many thousandths of a core given.
    given_at: BTreeMap<(NodeId, u32), Ms>,
    /// When each node was last being drained by force, which stops its replicas at once.
    forced_at: BTreeMap<NodeId, Ms>,
}

impl Invariant for Floor {
    fn name(&self) -> &'static str {
        "floor"
    }

    fn look(&mut self, moment: &Moment<'_>) -> CheckResult {
        for node in moment.hosts.keys() {
            self.given_at.insert((*node, moment.cpu_given(*node)), moment.now);
            if moment.state.node(*node).is_some_and(is_forced) {
                self.forced_at.insert(*node, moment.now);
            }
        }
        Ok(())
    }

    fn decided(
        &mut self,
        moment: &Moment<'_>,
        service: &ServiceRecord,
        step: &ServiceStep,
    ) -> CheckResult {
        self.look(moment)?;
        self.check(moment, service, step)?;
        // Until the log has a step, the leader holds both what it starts and what it forgets.
        for new in &step.start {
            let node = new.grant.node;
            let held = moment.cpu_given(node) + started_on(step, node) * LARGE;
            self.given_at.insert((node, held), moment.now);
        }
        Ok(())
    }
}

impl Floor {
    fn check(
        &self,
        moment: &Moment<'_>,
        service: &ServiceRecord,
        step: &ServiceStep,
    ) -> CheckResult {
        let Ok(spec) = service.spec(service.rollout.target()) else { return Ok(()) };
        let is_kept = service.intent == Intent::Run
            && spec.kind == Kind::Service
            && spec.order().0 == Order::StartFirst;
        if !is_kept {
            return Ok(());
        }
        let had_room = |replica: &ReplicaRecord| {
            let node = replica.grant.node;
            let started = started_on(step, node);
            let too_much = (CPU_MILLICORES + 1).saturating_sub((started + 1) * LARGE);
            let mut full = self.given_at.range((node, too_much)..=(node, u32::MAX));
            full.all(|(_, at)| moment.now > at + LAG_MS)
        };
        // The decision may have been on its way into the log when the drain ended.
        let was_forced = |replica: &ReplicaRecord| {
            let at = self.forced_at.get(&replica.grant.node);
            at.is_some_and(|at| moment.now <= at + COMMIT_MS_MAX)
        };
        let slots = service.slots.iter().filter(|(slot, _)| **slot < service.wanted);
        for (slot, SlotRecord { replicas }) in slots {
            let is_stopped = |replica: &&ReplicaRecord| step.stop.contains(&replica.fence);
            let (stopped, kept): (Vec<_>, Vec<_>) = replicas.iter().partition(is_stopped);
            let loses = stopped.iter().any(|replica| {
                is_known_to_serve(moment, replica) && had_room(replica) && !was_forced(replica)
            });
            if loses && !kept.iter().any(|replica| has_served_lately(moment, replica)) {
                let (name, told) = (&service.name, &step.stop);
                return Err(format!(
                    "slot {slot} of {name} serves no more: of {replicas:?} {told:?} are stopped"
                ));
            }
        }
        Ok(())
    }
}

fn is_forced(node: &NodeRecord) -> bool {
    node.drain.as_ref().is_some_and(|drain| drain.force)
}

fn started_on(step: &ServiceStep, node: NodeId) -> u32 {
    step.start.iter().filter(|new| new.grant.node == node).count() as u32
}

/// Whether a replica serves, and has done so for long enough that the leader must know.
fn is_known_to_serve(moment: &Moment<'_>, replica: &ReplicaRecord) -> bool {
    let node = replica.grant.node;
    let is_ready = |node: &NodeRecord| node.liveness == Liveness::Ready;
    let is_ready = moment.state.node(node).is_some_and(is_ready);
    let Some(host) = moment.hosts.get(&node).filter(|_| is_ready) else { return false };
    let healthy_since = host.guard.processes.get(&replica.fence).and_then(|process| {
        let is_healthy = process.is_healthy(moment.now) && !process.is_stopping();
        is_healthy.then_some(process.healthy_at)
    });
    healthy_since.is_some_and(|since| moment.now > since.max(host.connected_since) + LAG_MS)
}

/// Whether a replica served lately: its end may not be known to the leader.
fn has_served_lately(moment: &Moment<'_>, replica: &ReplicaRecord) -> bool {
    let host = moment.hosts.get(&replica.grant.node);
    let served_at = host.and_then(|host| host.guard.served.get(&replica.fence));
    served_at.is_some_and(|at| moment.now <= at + LAG_MS)
}
