//! The queue for room: who gets what when lanes finish their tasks.
//!
//! A copy of the fleet is emptied of all lanes, and filled again in the order of the queue. What a waiting run gets there is
//! reserved for it, and a lane that no longer fits there has to close. So nothing is preempted, later runs use only what earlier
//! ones leave, and a gang does not starve. A run that would not fit even then reserves nothing.
//!
//! A reservation stays on its node for as long as it fits there. If it followed the best node, any change of a service could move
//! it, and the room that lanes have left for it would go back to them.

use std::collections::{BTreeMap, BTreeSet};

use crate::placement::{Allocation, Demand, Fleet};
use crate::reconcile::{QueuePosition, Reservations};
use crate::service::{Kind, ServiceRecord, Spec};
use crate::time::MonoMs;

use super::memory::ServiceMemory;

/// A run whose turn it is, or a service with slots that have no room.
struct Entry<'a> {
    position: QueuePosition,
    service: &'a ServiceRecord,
    spec: &'a Spec,
    memory: &'a ServiceMemory,
    /// Lanes or replicas that it lacks.
    missing: u32,
}

/// A lane for which the fleet holds room.
struct HeldLane<'a> {
    run: u64,
    version: u64,
    grant: &'a Allocation,
    /// None until the log has it.
    fence: Option<u64>,
    stopping: bool,
}

/// Decide the reservations; return them with the names of the services and jobs that have something to do about them.
pub(super) fn reserve<'a>(
    fleet: &Fleet,
    before: &Reservations,
    services: impl Iterator<Item = (&'a ServiceRecord, &'a ServiceMemory)>,
    now: MonoMs,
) -> (Reservations, BTreeSet<String>) {
    let (mut reservations, mut concerned) = (Reservations::default(), BTreeSet::new());
    let (mut queue, mut future) = (Vec::new(), fleet.clone());
    for (service, memory) in services {
        queue.extend(entries(service, memory));
        for lane in held_lanes(service, memory) {
            if let Ok(spec) = service.spec(lane.version) {
                future.release(service.id, &spec.place, lane.grant);
            }
        }
    }
    queue.sort_unstable_by_key(|entry| entry.position);
    // A long queue mostly asks for the same again and again.
    let mut hopeless: Option<&Demand> = None;
    for &Entry { position, service, spec, memory, missing } in &queue {
        let is_gang = spec.job.as_ref().is_some_and(|job| job.gang);
        // A gang that starts again needs no room beside its old lanes.
        let stays = |lane: &HeldLane<'_>| !lane.stopping && (!is_gang || missing == 0);
        for lane in held_lanes(service, memory).filter(|one| one.run == position.run && stays(one))
        {
            let node = lane.grant.node;
            if !reservations.holders.contains_key(&node) {
                future.hold(service.id, &spec.place, lane.grant);
            } else if !future.squeeze_in(service.id, &spec.place, node) {
                reservations.yielding.extend(lane.fence);
                concerned.insert(service.name.clone());
            }
        }
        if missing == 0 || hopeless == Some(&spec.place) {
            continue;
        }
        let avoid = memory.avoid(position.run, now);
        let (demand, mut grants) = (spec.demand(), Vec::new());
        for (node, share) in before.shares.get(&(service.id, position.run)).into_iter().flatten() {
            let kept = (0..missing.saturating_sub(grants.len() as u32).min(*share))
                .map_while(|_| future.place_on(service.id, &demand, *node, &avoid).ok());
            grants.extend(kept);
        }
        grants.extend(future.place(service.id, &demand, missing - grants.len() as u32, &avoid));
        let is_alike =
            avoid.is_empty() && (spec.place.max_per_node, spec.place.max_per_zone) == (0, 0);
        if grants.is_empty() {
            hopeless = Some(&spec.place).filter(|_| is_alike && position.run != 0).or(hopeless);
        } else if is_gang && grants.len() < missing as usize {
            for grant in &grants {
                future.release(service.id, &spec.place, grant);
            }
        } else {
            let mut share = BTreeMap::new();
            for grant in grants {
                *share.entry(grant.node).or_default() += 1;
                let holder = || (position, service.name.clone());
                reservations.holders.entry(grant.node).or_insert_with(holder);
            }
            reservations.shares.insert((service.id, position.run), share);
            concerned.insert(service.name.clone());
        }
    }
    (reservations, concerned)
}

fn held_lanes<'a>(
    service: &'a ServiceRecord,
    memory: &'a ServiceMemory,
) -> impl Iterator<Item = HeldLane<'a>> {
    let lanes = service.job.iter().flat_map(|_| service.lanes());
    let recorded = lanes.map(|(_, replica, lane)| HeldLane {
        run: lane.run,
        version: replica.version,
        grant: &replica.grant,
        fence: Some(replica.fence),
        stopping: replica.stopping,
    });
    let proposed = memory.unsettled.iter().flat_map(|unsettled| &unsettled.start);
    recorded.chain(proposed.map(|(run, new)| HeldLane {
        run: *run,
        version: new.version,
        grant: &new.grant,
        fence: None,
        stopping: false,
    }))
}

fn entries<'a>(
    service: &'a ServiceRecord,
    memory: &'a ServiceMemory,
) -> impl Iterator<Item = Entry<'a>> {
    let entry = move |run, spec, missing| Entry {
        position: QueuePosition::of(service, run),
        service,
        spec,
        memory,
        missing,
    };
    let runs = memory.runs.iter().filter_map(move |&(number, missing)| {
        let run = service.job.as_ref()?.runs.get(&number)?;
        Some(entry(number, service.spec(run.version).ok()?, missing))
    });
    let is_free = |spec: &&Spec| spec.kind == Kind::Service && !spec.is_pinned();
    let own = service.spec(service.rollout.target()).ok().filter(is_free);
    runs.chain(own.filter(|_| memory.pending > 0).map(|spec| entry(0, spec, memory.pending as u32)))
}
