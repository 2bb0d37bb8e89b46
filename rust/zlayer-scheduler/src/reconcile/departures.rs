//! Finds the replicas of a service that are being stopped or replaced.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::rollout::Stage;
use zlayer_core::service::ReplicaRecord;

use crate::placement::{Departure, Fleet, Outgoing};
use crate::rollout::KILLED_WITHIN_MS;

use super::change::Change;
use super::planted_bug::PlanBug;
use super::slots::Plan;

/// The replicas of a service that are being stopped or replaced.
#[derive(Default)]
pub(super) struct Departures<'a> {
    /// The resources that these replicas hold, by slot.
    pub(super) outgoing: BTreeMap<u32, Vec<Outgoing<'a>>>,
    /// The replica that runs in each slot that is about to get a new one.
    pub(super) predecessors: BTreeMap<u32, &'a ReplicaRecord>,
}

impl<'a> Departures<'a> {
    /// Find the departures, given the change so far. `renewed` are the slots that are about to get
    /// a new replica.
    pub(super) fn find(plan: &Plan<'a>, fleet: &Fleet, change: &Change, renewed: &[u32]) -> Self {
        let Plan { service, view, .. } = *plan;
        let renewed: BTreeSet<u32> = renewed.iter().copied().collect();
        let started: BTreeSet<u32> = change.start.iter().map(|new| new.slot).collect();
        let ending: BTreeSet<u64> = change.stop.iter().chain(&change.give_up).copied().collect();
        let ends = |replica: &ReplicaRecord| replica.stopping || ending.contains(&replica.fence);
        let target = change.rollout.target();
        let is_active = change.rollout.is_active();
        let mut departures = Self::default();
        for (slot, record) in &service.slots {
            let live = record.replicas.iter().filter(|replica| !ends(replica));
            let kept = live.max_by_key(|replica| {
                (!plan.leaves(replica), replica.version == target, replica.fence)
            });
            let kept = kept.filter(|_| !started.contains(slot)).map(|replica| replica.fence);
            for replica in &record.replicas {
                let departure = if ends(replica) {
                    if is_overdue(plan, replica) { Departure::Unknown } else { Departure::Soon }
                } else if renewed.contains(slot) {
                    departures.predecessors.insert(*slot, replica);
                    if is_active || plan.is_stale(replica) {
                        Departure::OnDemand
                    } else {
                        Departure::Unknown
                    }
                } else if kept == Some(replica.fence) {
                    continue;
                } else if is_active {
                    Departure::Soon
                } else {
                    Departure::Unknown
                };
                let node = replica.grant.node;
                let is_away = view.not_ready.contains(&node) || fleet.is_stalled(node);
                let departure = if is_away { Departure::Unknown } else { departure };
                if let Ok(spec) = service.spec(replica.version) {
                    let outgoing =
                        Outgoing { demand: &spec.place, grant: &replica.grant, departure };
                    departures.outgoing.entry(*slot).or_default().push(outgoing);
                }
            }
        }
        if view.planted.is(PlanBug::OutgoingCounted) {
            departures.outgoing.clear();
        }
        departures
    }
}

/// Whether a stopping replica has exceeded its stop deadline.
fn is_overdue(plan: &Plan<'_>, replica: &ReplicaRecord) -> bool {
    let Some(Stage::Stopping { since }) =
        plan.view.replicas.get(&replica.fence).map(|observed| observed.stage)
    else {
        return false;
    };
    plan.now.since(since) > stop_within_ms(plan, replica).saturating_add(KILLED_WITHIN_MS)
}

/// Return the time from the decision to stop a replica until it is killed, in milliseconds. This
/// includes the `unready_first_ms` of the replica's own version.
pub(super) fn stop_within_ms(plan: &Plan<'_>, replica: &ReplicaRecord) -> u64 {
    let delay = plan.service.spec(replica.version).map_or(0, |spec| spec.update.unready_first_ms);
    plan.spec.update.stop_within_ms.saturating_add(delay)
}
