//! Finds the nodes that a run should avoid because its tasks keep failing there.

use zlayer_core::job::{Halt, RunRecord};
use zlayer_core::record::{Liveness, NodeId};
use zlayer_core::service::ServiceRecord;

use crate::placement::{Availability, Avoid, Fleet};

use super::lanes::Surroundings;

/// Return the nodes that are to blame for the failures of a run; none if the run can't continue
/// without them.
///
/// `service` is the job before this change, so its replicas are the ones whose resources `fleet`
/// holds.
pub(super) fn avoided_nodes(
    service: &ServiceRecord,
    (number, run): (u64, &RunRecord),
    fleet: &mut Fleet,
    Surroundings { view, records, .. }: Surroundings<'_>,
) -> Vec<NodeId> {
    let may_continue = matches!(run.halt, None | Some(Halt::CannotStart(_)));
    let history = run.history.as_ref().filter(|history| !history.troubles.is_empty());
    let (Some(history), Ok(spec), true) = (history, service.spec(run.version), may_continue) else {
        return Vec::new();
    };
    let lanes = || service.lanes_of(number).map(|(_, replica, lane)| (replica.grant.node, lane));
    let runs_elsewhere =
        lanes().any(|(node, lane)| !lane.tasks.is_empty() && !history.troubles.contains_key(&node));
    let mut broken = history.broken_nodes(runs_elsewhere);
    let demand = view.demand(service, spec);
    if broken.is_empty() {
        return Vec::new();
    }
    let is_usable = |node: &NodeId| {
        !broken.contains(node) && fleet.suits(*node, &demand) && is_open(fleet, *node)
    };
    let needed = if spec.job.as_ref().is_some_and(|job| job.gang) { run.count } else { 1 };
    let known = lanes().map(|(node, _)| node).chain(history.succeeded_on.iter().copied());
    let missing = needed - known.filter(is_usable).take(needed as usize).count() as u32;
    if missing > 0 {
        let mut avoid = view.avoid.clone();
        avoid.extend(broken.iter().map(|node| (*node, Avoid::FOR_THE_RUN)));
        let grants = fleet.place(service.id, &demand, missing, &avoid);
        for grant in &grants {
            fleet.release(service.id, &demand, grant);
        }
        if grants.len() < missing as usize {
            // A node on which nothing starts is always free, and would quickly fail a whole queue.
            // So such a node is avoided even if all other nodes are busy for now.
            broken.retain(|node| history.troubles[node].is_unstarted());
            let is_untried = |node| !broken.contains(&node) && is_open(fleet, node);
            let service_demand = |id| {
                let other = records.get(&id).filter(|other| other.job.is_none())?;
                Some(&other.spec(other.rollout.target()).ok()?.place)
            };
            if !fleet.could_hold_after_tasks(&demand, needed, is_untried, service_demand) {
                return Vec::new();
            }
        }
    }
    broken.into_iter().collect()
}

/// Whether a run can count on a node. That includes Suspect nodes: a worker that restarts is
/// Suspect for a moment, and in that moment a broken node could otherwise fail all remaining tasks.
fn is_open(fleet: &Fleet, node: NodeId) -> bool {
    matches!(
        fleet.availability(node),
        Some(Availability::Available | Availability::NotReady(Liveness::Suspect))
    )
}
