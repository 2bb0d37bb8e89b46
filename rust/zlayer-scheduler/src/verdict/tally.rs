//! A cache of each service's replica counts, so that the cost of a listing depends on the number
//! of services, not of replicas.

use std::collections::BTreeMap;

use zlayer_core::rollout::Stage;
use zlayer_core::service::{ReplicaRecord, ServiceRecord};
use zlayer_core::time::MonoMs;

use super::service::ServiceFacts;
use crate::scheduling::{FleetState, Planner};

/// The cache is pruned once its number of entries exceeds twice the number of services by this
/// much.
const REMOVED_MAX: usize = 100;

/// The replica counts of a service that a listing needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tally {
    /// The facts that determine its verdict.
    pub facts: ServiceFacts,
    /// Slots with a healthy replica.
    pub ready: usize,
    /// Replicas on nodes with a lease that are being moved.
    pub moving: usize,
}

impl Tally {
    /// Count the replicas of a service that is not a job.
    pub fn count(planner: &Planner, service: &ServiceRecord, now: MonoMs) -> Self {
        let fleet = planner.fleet();
        let moves =
            |(_, replica): &(u32, &ReplicaRecord)| replica.leaving && has_lease(fleet, replica);
        Self {
            facts: ServiceFacts::gather(planner, service, now),
            ready: ready_slots(fleet, service),
            moving: service.replicas().filter(moves).count(),
        }
    }

    /// Whether the tally can be cached, because time alone can't change it.
    fn is_cacheable(&self, fleet: &FleetState, service: &ServiceRecord, now: MonoMs) -> bool {
        let may_change = |replica: &ReplicaRecord| {
            stage(fleet, replica) == Stage::Starting
                || fleet.view.crashes.keeps_crashing(replica.fence, now)
        };
        self.facts.done_in_ms.is_none_or(|ms| ms == 0)
            && !service
                .replicas()
                .any(|(_, replica)| has_lease(fleet, replica) && may_change(replica))
    }
}

/// Count the slots of a service that have a healthy replica.
pub fn ready_slots(fleet: &FleetState, service: &ServiceRecord) -> usize {
    let is_ready = |replica: &ReplicaRecord| {
        has_lease(fleet, replica)
            && !replica.stopping
            && !fleet.view.ended.contains(&replica.fence)
            && matches!(stage(fleet, replica), Stage::Healthy { .. })
    };
    service.slots.values().filter(|slot| slot.replicas.iter().any(is_ready)).count()
}

fn has_lease(fleet: &FleetState, replica: &ReplicaRecord) -> bool {
    !fleet.view.not_ready.contains(&replica.grant.node)
}

fn stage(fleet: &FleetState, replica: &ReplicaRecord) -> Stage {
    fleet.view.replicas.get(&replica.fence).map_or(Stage::Starting, |observed| observed.stage)
}

/// The cached [`Tally`] of each service. It is valid while the service's revision and the planner's
/// change counter for that service (`stamp`) stay the same.
#[derive(Debug, Default)]
pub struct Tallies(BTreeMap<String, ((u64, u64), Tally)>);

impl Tallies {
    /// Return the [`Tally`] of a service, and whether it had to be recomputed.
    pub fn get(
        &mut self,
        planner: &Planner,
        service: &ServiceRecord,
        now: MonoMs,
    ) -> (Tally, bool) {
        let key = planner.memory(&service.name).map(|memory| (service.revision, memory.stamp));
        if let Some((_, cached)) =
            self.0.get(&service.name).filter(|(cached_key, _)| Some(*cached_key) == key)
        {
            return (cached.clone(), false);
        }
        let tally = Tally::count(planner, service, now);
        if let Some(key) = key.filter(|_| tally.is_cacheable(planner.fleet(), service, now)) {
            self.0.insert(service.name.clone(), (key, tally.clone()));
        }
        if self.0.len() > 2 * planner.service_count() + REMOVED_MAX {
            self.0.retain(|name, _| planner.memory(name).is_some());
        }
        (tally, true)
    }
}
