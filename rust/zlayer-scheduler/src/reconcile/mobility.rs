//! Determines whether failing replicas could move to other nodes.

use zlayer_core::rollout::Stage;
use zlayer_core::service::Kind;

use crate::placement::{Avoid, Departure, Fleet, Outgoing};
use crate::rollout::{Mobility, ReplicaView, SlotView};

use super::planted_bug::PlanBug;
use super::slots::Plan;

/// Record for each failing replica that keeps its version whether it could move to another node.
/// Only nodes on which the version has not failed count as destinations.
pub(super) fn set_mobility(plan: &Plan<'_>, slots: &mut [SlotView], fleet: &mut Fleet) {
    let Plan { service, spec, view, now, .. } = *plan;
    // A first version that is held starts nothing in an empty slot.
    let is_refilled = service.rollout.is_active() || service.rollout.from.is_some();
    let fails = |replica: &&mut ReplicaView| {
        is_refilled
            && plan.keeps_version(replica.version)
            && match replica.stage {
                Stage::Stopping { .. } => false,
                Stage::Failed => true,
                _ if replica.exits.is_some() => true,
                Stage::Healthy { .. } => false,
                _ => now.since(replica.placed) > replica.healthy_within_ms(&spec.update),
            }
    };
    let mut failing: Vec<&mut ReplicaView> =
        slots.iter_mut().flat_map(|slot| &mut slot.replicas).filter(fails).collect();
    if failing.is_empty() || view.planted.is(PlanBug::NodeNeverBlamed) {
        return;
    }
    if spec.kind == Kind::PerNode || spec.is_pinned() {
        return failing.into_iter().for_each(|replica| replica.mobility = Mobility::Bound);
    }
    failing
        .retain(|replica| !replica.serves() || replica.exits.is_some_and(|exits| exits.is_loop()));
    let nodes = view.avoid.keys().copied().chain(failing.iter().map(|replica| replica.node));
    let closed = nodes.map(|node| (node, Avoid { failures: 0, retry_in_ms: 1 })).collect();
    // The failing replicas count towards the limit of their zones only until they have left.
    let gone = service.replicas_among(failing.iter().map(|replica| &replica.fence));
    let gone = gone.filter(|_| spec.place.max_per_zone != 0).map(|(_, replica)| Outgoing {
        demand: &spec.place,
        grant: &replica.grant,
        departure: Departure::Soon,
    });
    let gone: Vec<Outgoing<'_>> = gone.collect();
    let room = fleet.room_after(service.id, &spec.demand(), failing.len() as u32, &closed, &gone);
    failing.into_iter().take(room).for_each(|replica| replica.mobility = Mobility::Free);
}
