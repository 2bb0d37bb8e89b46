//! Chooses the replicas to move so that a service is spread more evenly.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;
use zlayer_core::resources::{Affinity, Allocation};
use zlayer_core::service::{Kind, ReplicaRecord, ServiceRecord};

use crate::placement::{Avoid, Fleet};

/// Return the fences of replicas whose move spreads a service more evenly: first over zones, then
/// over nodes.
///
/// Each move improves the spread, given the moves before it. The fleet is left unchanged.
pub fn rebalance(
    service: &ServiceRecord,
    fleet: &mut Fleet,
    avoid: &BTreeMap<NodeId, Avoid>,
    max_moves: usize,
) -> Vec<u64> {
    let Ok(spec) = service.spec(service.rollout.target()) else { return Vec::new() };
    let demand = &*spec.demand();
    if spec.kind != Kind::Service || demand.affinity != Affinity::Spread || spec.is_pinned() {
        return Vec::new();
    }
    // Replicas of other versions are replaced anyway.
    let may_move = |replica: &&ReplicaRecord| {
        !replica.stopping && !replica.leaving && replica.version == service.rollout.target()
    };
    let replicas = service.replicas().map(|(_, replica)| replica);
    let mut candidates: Vec<&ReplicaRecord> = replicas.filter(may_move).collect();
    let mut moves: Vec<(&ReplicaRecord, Allocation)> = Vec::new();
    while moves.len() < max_moves {
        let crowding = fleet.zone_and_node_replica_counts(service.id, demand);
        let crowding_at = |replica: &ReplicaRecord| crowding.get(&replica.grant.node).copied();
        let most_crowded =
            candidates.iter().enumerate().max_by_key(|(_, replica)| crowding_at(replica));
        let Some((index, before)) =
            most_crowded.map(|(index, replica)| (index, crowding_at(replica)))
        else {
            break;
        };
        let replica = candidates.swap_remove(index);
        fleet.release(service.id, demand, &replica.grant);
        let Some(grant) = fleet.place(service.id, demand, 1, avoid).pop() else {
            fleet.hold(service.id, demand, &replica.grant);
            break;
        };
        let after =
            fleet.zone_and_node_replica_counts(service.id, demand).get(&grant.node).copied();
        let is_better = after < before;
        moves.push((replica, grant));
        if !is_better {
            undo(service, fleet, moves.split_off(moves.len() - 1));
            break;
        }
    }
    let fences = moves.iter().map(|(replica, _)| replica.fence).collect();
    undo(service, fleet, moves);
    fences
}

fn undo(service: &ServiceRecord, fleet: &mut Fleet, moves: Vec<(&ReplicaRecord, Allocation)>) {
    let Ok(spec) = service.spec(service.rollout.target()) else { return };
    for (replica, grant) in moves.into_iter().rev() {
        fleet.release(service.id, &spec.place, &grant);
        fleet.hold(service.id, &spec.place, &replica.grant);
    }
}
