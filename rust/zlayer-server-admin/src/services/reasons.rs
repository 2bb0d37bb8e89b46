//! Converts the core's placement reasons for responses.

use std::collections::BTreeMap;

use zlayer_requests::answers::services::{NodeReason, ReasonCount};
use zlayer_scheduler::placement::{Miss, ReasonKind};
use zlayer_scheduler::scheduling::{FleetState, Obstacle, Wanted};

/// Group the nodes by the kind of reason. Each group names the node that comes closest to fitting,
/// and the closest group is first.
pub(super) fn counts(fleet: &FleetState, wanted: &Wanted<'_>) -> Vec<ReasonCount> {
    let mut misses = fleet.misses(wanted);
    misses.sort_by_key(Miss::distance);
    let mut nodes: BTreeMap<ReasonKind, u64> = BTreeMap::new();
    misses.retain(|miss| {
        let count = nodes.entry(miss.reason.kind()).or_default();
        *count += 1;
        *count == 1
    });
    let counted = |Obstacle { miss, text, .. }| ReasonCount {
        reason: miss.reason.kind(),
        nodes: nodes.get(&miss.reason.kind()).copied().unwrap_or(0),
        text,
        node_id: miss.node,
        node_name: fleet.names.get(miss.node).to_owned(),
    };
    fleet.obstacles(wanted, misses).into_iter().map(counted).collect()
}

/// Return the reason of each node, in order of their ids.
pub(super) fn by_node(fleet: &FleetState, wanted: &Wanted<'_>) -> Vec<NodeReason> {
    let to_reason = |Obstacle { miss, text, .. }| NodeReason {
        node_id: miss.node,
        node_name: fleet.names.get(miss.node).to_owned(),
        reason: miss.reason.kind(),
        text,
    };
    fleet.obstacles(wanted, fleet.misses(wanted)).into_iter().map(to_reason).collect()
}
