//! The capacity that a service keeps while it replaces its replicas.
//!
//! From the moment a replica stops for its successor, the slot holds the successor's resources.
//! Until the update has succeeded or has been rolled back, the slot also holds the resources of the
//! version that it may return to. If both are on one node, it holds the larger of the two. No job
//! or other service can take that capacity, or the project's quota for it. A slot that is
//! down keeps its capacity on a node that is not `Ready`, since it may find no other place. A slot
//! that has moved keeps its capacity in its seat, until its successor is proven.
//!
//! Reservations follow from the service's record, so they need no log entries, and a new leader
//! computes the same ones. They are lifted while the service itself is decided on.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;
use zlayer_core::resources::{Allocation, Demand, DeviceDemand, ServiceId, WHOLE_DEVICE};
use zlayer_core::rollout::{Phase, Rollout};
use zlayer_core::service::{FormerReplica, Intent, Kind, Seat, ServiceRecord, Spec, StopCause};

use crate::placement::{Availability, Avoid, Fleet};

use super::change::Change;
use super::observed::View;
use super::places::bound_node;

/// The resources that a slot holds after a change is applied.
#[derive(Default)]
struct SlotUse<'a> {
    /// The version and the grant of each replica, oldest first. A stopping replica holds its grant
    /// until it is forgotten.
    grants: Vec<(u64, &'a Allocation)>,
    /// Versions of the replicas that are not stopping.
    running: Vec<u64>,
    /// The replica that stopped last.
    stopped: Option<Stopped>,
}

/// A replica that is stopping, or that has exited and was removed from its slot.
#[derive(Clone, Copy)]
struct Stopped {
    node: NodeId,
    version: u64,
    cause: Option<StopCause>,
}

/// Free all capacity and quota that a service has reserved.
pub(crate) fn unreserve(service: ServiceId, fleet: &mut Fleet, view: &mut View) {
    fleet.unreserve(service);
    view.quotas.unreserve(service);
}

/// Reserve the capacity that a service's slots need beyond their replicas' grants, as far as it is
/// free.
///
/// `change` is decided but not committed; the fleet already holds its starts.
pub(crate) fn reserve(
    service: &ServiceRecord,
    rollout: &Rollout,
    change: Option<&Change>,
    fleet: &mut Fleet,
    view: &mut View,
) {
    unreserve(service.id, fleet, view);
    let reserves_capacity =
        service.versions.values().any(|version| version.spec.place.reserves_capacity());
    let has_never_run = rollout.from.is_none() && matches!(rollout.phase, Phase::Held(_));
    if service.job.is_some() || service.intent != Intent::Run || !reserves_capacity || has_never_run
    {
        return;
    }
    let fallback = rollout.fallback();
    // A slot with a volume has no other place, whatever has stopped its replica.
    let has_volumes = service.spec(rollout.target()).is_ok_and(Spec::has_named_volumes);
    // For each version, the number of slots that need capacity on a node other than their own.
    let mut homeless: BTreeMap<u64, u32> = BTreeMap::new();
    for (slot, slot_use) in changing_slots(service, rollout, change) {
        let keeps_place = |stopped: Stopped| {
            has_successor(stopped.cause)
                || stopped.version != rollout.target()
                || is_away(stopped.node, fleet)
        };
        let awaits_successor = slot_use.running.is_empty()
            && (fallback.is_some() || has_volumes || slot_use.stopped.is_some_and(keeps_place));
        let successor = awaits_successor.then(|| rollout.target());
        // A rollout can finish while a slot's node is lost. That slot still runs an older version,
        // and needs room for the target version.
        let fallback = fallback
            .or((!slot_use.running.is_empty()).then(|| rollout.target()))
            .filter(|version| !slot_use.running.contains(version) && Some(*version) != successor);
        let newest_node = slot_use.grants.last().map(|(_, grant)| grant.node);
        let Some(last_node) = newest_node.or(slot_use.stopped.map(|stopped| stopped.node)) else {
            continue;
        };
        let mut reserved: Vec<(NodeId, Demand)> = Vec::new();
        for version in fallback.into_iter().chain(successor) {
            let Ok(spec) = service.spec(version) else { continue };
            let bound_to = bound_node(service, slot, spec, fleet, view);
            let node = bound_to.unwrap_or(last_node);
            let is_open = matches!(
                fleet.availability(node),
                Some(Availability::Available | Availability::Cordoned)
            );
            let has_data_there = bound_to.is_some() && spec.kind == Kind::Service;
            let of_replicas = slot_use.grants.iter().filter(|(_, grant)| grant.node == node);
            let of_replicas =
                of_replicas.filter_map(|(version, _)| Some(&service.spec(*version).ok()?.place));
            let of_reservations =
                reserved.iter().filter(|(other, _)| *other == node).map(|(_, demand)| demand);
            let excess =
                excess(&spec.place, &of_replicas.chain(of_reservations).collect::<Vec<_>>());
            let seat = service.replacements.get(&slot).map(|replacement| replacement.back);
            let is_admitted = seat == Some(Seat { node, version }) && spec.kind == Kind::Service;
            let is_usable =
                (is_open || has_data_there) && (is_admitted || fleet.suits(node, &spec.place));
            if is_usable && !excess.reserves_capacity() {
                continue;
            }
            if is_usable && fleet.reserve(service.id, excess.clone(), node) {
                view.quotas.reserve(service, version, &excess);
                reserved.push((node, excess));
                continue;
            }
            // The slot may find no other place before its node is back.
            let cause = slot_use.stopped.and_then(|stopped| stopped.cause);
            if is_away(node, fleet) || cause == Some(StopCause::WorkerShutdown) {
                fleet.reserve(service.id, excess, node);
            }
            if bound_to.is_none() {
                *homeless.entry(version).or_default() += 1;
            }
        }
    }
    reserve_vacated_seats(service, fleet);
    for (version, count) in homeless {
        let Ok(spec) = service.spec(version) else { continue };
        let demand = spec.demand();
        let avoid = unsuitable_destinations(service, version, fleet, view);
        let grants = fleet.place(service.id, &demand, count, &avoid);
        for grant in &grants {
            fleet.release(service.id, &demand, grant);
        }
        for grant in grants {
            if fleet.reserve(service.id, excess(&spec.place, &[]), grant.node) {
                view.quotas.reserve(service, version, &spec.place);
            }
        }
    }
}

/// Return the nodes that the search for a seat would refuse despite their room: stalled nodes,
/// those on which a move has failed, and those without tested tunnels. They are reserved last.
fn unsuitable_destinations(
    service: &ServiceRecord,
    version: u64,
    fleet: &Fleet,
    view: &View,
) -> BTreeMap<NodeId, Avoid> {
    let mut nodes = BTreeMap::new();
    fleet.exclude_stalled(&mut nodes);
    let failed = service.replacements.values().flat_map(|replacement| &replacement.failed_on);
    let reach = view.neighbours.reach(service);
    let in_networks = reach.0.contains_key(&version).then_some(&view.neighbours.reporting);
    let untested = (in_networks.into_iter().flatten())
        .filter(|node| !reach.is_tested(version, **node, &service.destinations));
    let nodes = nodes.keys().chain(failed).chain(untested).copied();
    nodes.chain(reach.poorly_connected(version)).map(|node| (node, Avoid::RANKED_LAST)).collect()
}

/// Reserve the seats that slots have left for other nodes. A return needs no quota.
fn reserve_vacated_seats(service: &ServiceRecord, fleet: &mut Fleet) {
    for (slot, replacement) in &service.replacements {
        let is_occupied = |node: NodeId| match service.slots.get(slot) {
            Some(slot) => slot.replicas.iter().any(|replica| replica.grant.node == node),
            None => service.last_node(*slot) == Some(node),
        };
        for Seat { node, version } in replacement.seats() {
            if (replacement.is_reversible() || is_away(node, fleet))
                && !is_occupied(node)
                && let Ok(spec) = service.spec(version)
            {
                fleet.reserve(service.id, excess(&spec.place, &[]), node);
            }
        }
    }
}

/// Return the wanted slots whose replica has stopped or is stopping, or runs another version than
/// the one that the rollout may end with: its fallback, or else its target.
fn changing_slots<'a>(
    service: &'a ServiceRecord,
    rollout: &Rollout,
    change: Option<&'a Change>,
) -> BTreeMap<u32, SlotUse<'a>> {
    let mut slots: BTreeMap<u32, SlotUse<'a>> = BTreeMap::new();
    for former in service.former.iter().filter(|former| !service.slots.contains_key(&former.slot)) {
        let FormerReplica { slot, node, version, stop_cause: cause, .. } = *former;
        slots.entry(slot).or_default().stopped = Some(Stopped { node, version, cause });
    }
    let safe_version = rollout.fallback().unwrap_or(rollout.target());
    let new_cause = |fence| change.and_then(|change| change.causes.get(&fence).copied());
    for (slot, record) in &service.slots {
        let is_steady = record.replicas.iter().all(|replica| {
            !replica.stopping
                && new_cause(replica.fence).is_none()
                && replica.version == safe_version
        });
        if is_steady {
            continue;
        }
        let slot_use = slots.entry(*slot).or_default();
        for replica in &record.replicas {
            slot_use.grants.push((replica.version, &replica.grant));
            match new_cause(replica.fence) {
                None if !replica.stopping => slot_use.running.push(replica.version),
                cause => {
                    slot_use.stopped = Some(Stopped {
                        node: replica.grant.node,
                        version: replica.version,
                        cause: cause.or(replica.stop_cause),
                    });
                }
            }
        }
    }
    for start in change.into_iter().flat_map(Change::starts) {
        if let Some(slot_use) = slots.get_mut(&start.slot) {
            slot_use.grants.push((start.version, &start.grant));
            slot_use.running.push(start.version);
        }
    }
    if service.spec(rollout.target()).is_ok_and(|spec| spec.kind == Kind::Service) {
        slots.retain(|slot, _| *slot < service.wanted);
    }
    slots
}

fn is_away(node: NodeId, fleet: &Fleet) -> bool {
    matches!(fleet.availability(node), Some(Availability::NotReady(_)))
}

/// Whether a replica that stopped for this cause is followed by another one as soon as possible.
fn has_successor(cause: Option<StopCause>) -> bool {
    use StopCause::{
        Drain, Rebalance, Restart, Rollback, Secret, Update, VolumeCopy, WorkerShutdown,
    };
    matches!(
        cause,
        Some(
            Update | Rollback | Restart | Secret | VolumeCopy | Drain | Rebalance | WorkerShutdown
        )
    )
}

/// Return the resources and fixed ports that `needed` has beyond the sum of `held`.
fn excess(needed: &Demand, held: &[&Demand]) -> Demand {
    let devices = needed.devices.iter().flat_map(|device| {
        let missing = device
            .thousandths
            .saturating_sub(held.iter().map(|demand| demand.device(&device.kind)).sum());
        // A device demand is either whole devices or a share of one.
        let share = missing % WHOLE_DEVICE;
        let parts = [missing - share, share].into_iter().filter(|thousandths| *thousandths > 0);
        parts.map(|thousandths| DeviceDemand { kind: device.kind.clone(), thousandths })
    });
    let is_held =
        |port: u16| held.iter().flat_map(|demand| &demand.ports).any(|other| other.port == port);
    let ports = needed.ports.iter().filter(|port| port.port != 0 && !is_held(port.port));
    Demand {
        cpu_millicores: held
            .iter()
            .fold(needed.cpu_millicores, |rest, demand| rest.saturating_sub(demand.cpu_millicores)),
        memory_bytes: held
            .iter()
            .fold(needed.memory_bytes, |rest, demand| rest.saturating_sub(demand.memory_bytes)),
        devices: devices.collect(),
        ports: ports.cloned().collect(),
        ..Demand::default()
    }
}
