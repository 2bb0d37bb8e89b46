//! Keeps later runs out of the capacity that has been freed for a large run.
//!
//! A later run may have a reservation on the same node, for the capacity of a lane (a replica that
//! runs a job's tasks) that has yet to exit. If that run started immediately, it would use the
//! large run's capacity meanwhile. With a stream of such runs, the large run would never find all
//! of its capacity free together.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::resources::{Allocation, Demand};
use zlayer_core::rollout::Stage;

use super::round::{HeldLane, Round, Waiter};
use crate::placement::Fleet;
use crate::reconcile::{QueuePosition, Reservations};

/// Longest time for which later runs wait for a job's stopping replica, in milliseconds. A replica
/// that hangs must not keep the node idle.
pub(super) const CLEARING_MS: u64 = 30_000;

/// The capacity that is reserved for one replica of a job or service.
pub(super) struct Place<'a> {
    pub(super) position: QueuePosition,
    pub(super) demand: &'a Demand,
    pub(super) grant: Allocation,
}

impl Round<'_> {
    /// Mark the reservations whose capacity is still in use by the job replicas in `leaving`.
    /// `fleet` must hold all reservations, and the replicas that are `kept`.
    pub(super) fn mark_occupied<'a>(
        self,
        mut fleet: Fleet,
        leaving: impl Iterator<Item = &'a HeldLane<'a>>,
        kept: impl Iterator<Item = &'a HeldLane<'a>>,
        waiters: &[Waiter<'_>],
        mut places: Vec<Place<'_>>,
        Reservations { holders, claims, .. }: &mut Reservations,
    ) {
        let unstarted = waiters.iter().filter(|waiter| waiter.queued.is_unstarted());
        let unstarted: BTreeMap<_, _> = unstarted.map(|waiter| (waiter.position, waiter)).collect();
        let first_on = |node| holders.get(&node).and_then(|(position, _)| unstarted.get(position));
        let leaving: Vec<_> = leaving
            .filter(|lane| {
                first_on(lane.grant.node).is_some_and(|first| self.keeps_room(lane, first))
            })
            .collect();
        let nodes: BTreeSet<_> = leaving.iter().map(|lane| lane.grant.node).collect();
        places.retain(|Place { position, grant, .. }| {
            nodes.contains(&grant.node)
                && first_on(grant.node).is_some_and(|first| first.position != *position)
        });
        for Place { position, demand, grant } in &places {
            fleet.release(position.service, demand, grant);
        }
        if places.is_empty() {
            return;
        }
        let mut after_preemption = fleet.clone();
        for HeldLane { service, spec, grant, .. } in kept.filter(|lane| {
            lane.priority_if_preemptible().is_some() && nodes.contains(&lane.grant.node)
        }) {
            after_preemption.release(service.id, &spec.place, grant);
        }
        // Count only the leaving replicas that fit next to the large run's reservation. The large
        // run has to wait for the others anyway.
        for HeldLane { service, spec, grant, stopping, .. } in leaving {
            let demand = spec.place.as_granted(grant);
            if fleet.hold_if_free(service.id, &demand, grant.node) && !stopping {
                after_preemption.hold_if_free(service.id, &demand, grant.node);
            }
        }
        for Place { position, demand, grant: Allocation { node, .. } } in places {
            let is_obtainable = after_preemption.hold_if_free(position.service, demand, node);
            if !fleet.hold_if_free(position.service, demand, node)
                && let Some(claim) = claims.get_mut(&(position.service, position.run))
            {
                claim.occupied.push(node);
                claim.blocked.extend((!is_obtainable).then_some(node));
            }
        }
    }

    /// Whether later runs have to wait until the job replica `lane` has ended, on a node that is
    /// reserved for `first`.
    fn keeps_room(self, lane: &HeldLane<'_>, first: &Waiter<'_>) -> bool {
        if first.queued.needed == 1 && lane.spec.place.covers(&first.queued.demand) {
            return false;
        }
        if !lane.stopping {
            // Do not hold later runs back for a replica that `first` can preempt. A later run sees
            // free capacity, so it would wait for this replica instead of preempting it.
            let is_above = |low| first.position.priority().is_none_or(|priority| priority > low);
            return !lane.priority_if_preemptible().is_some_and(is_above);
        }
        let stage = lane
            .fence
            .and_then(|fence| self.view.replicas.get(&fence))
            .map(|observed| observed.stage);
        !matches!(stage, Some(Stage::Stopping { since }) if self.now.since(since) > CLEARING_MS)
    }
}
