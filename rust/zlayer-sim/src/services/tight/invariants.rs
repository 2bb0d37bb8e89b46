//! Invariants of updates, restarts and drains. Each checking function has the name of its
//! invariant.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;
use zlayer_core::resources::Demand;
use zlayer_core::rollout::Phase;
use zlayer_core::service::ServiceRecord;
use zlayer_core::state::State;
use zlayer_scheduler::placement::{Fleet, Node};

use super::scenario::Scenario;
use crate::services::invariants::CheckResult;

/// Return the nodes on which a fresh placement would put the replicas, optionally excluding one
/// node.
pub(super) fn fresh_placement(
    state: &State,
    scenario: &Scenario,
    without: Option<NodeId>,
) -> Vec<NodeId> {
    let mut fleet = Fleet::default();
    for record in state.nodes() {
        fleet.set_node(&Node::from_record(record, Some(record.id) == without));
    }
    let grants = fleet.place(1, &scenario.spec.place, scenario.replicas, &BTreeMap::new());
    grants.into_iter().map(|grant| grant.node).collect()
}

/// After a change no zone and no node has more replicas than a fresh placement would give.
pub(super) fn spread(
    state: &State,
    scenario: &Scenario,
    service: &ServiceRecord,
    drained: Option<NodeId>,
) -> CheckResult {
    let nodes: Vec<NodeId> = service.replicas().map(|(_, replica)| replica.grant.node).collect();
    let demand = &scenario.spec.place;
    let actual = counts(state, demand, &nodes);
    let best = counts(state, demand, &fresh_placement(state, scenario, drained));
    if actual > best {
        return Err(format!("replicas by zone and by node are {actual:?}; fresh ones {best:?}"));
    }
    Ok(())
}

/// Replicas by zone and by node, the fullest first.
fn counts(state: &State, demand: &Demand, nodes: &[NodeId]) -> [Vec<u32>; 2] {
    let mut in_zone = BTreeMap::new();
    let mut on_node = BTreeMap::new();
    for node in nodes {
        let zone = state.node(*node).and_then(|record| record.labels.get(&demand.over));
        *in_zone.entry(zone).or_insert(0) += 1;
        *on_node.entry(node).or_insert(0) += 1;
    }
    let mut counts: [Vec<u32>; 2] =
        [in_zone.into_values().collect(), on_node.into_values().collect()];
    for counts in &mut counts {
        counts.sort_unstable_by(|a, b| b.cmp(a));
    }
    counts
}

/// A working version is never rolled back or held because of a node's fault, a transient fault, a
/// move, or a lack of capacity.
pub(super) fn blame(service: &ServiceRecord) -> CheckResult {
    match service.rollout.phase {
        Phase::Rolling | Phase::Done if service.rollout.failures == 0 => Ok(()),
        phase => Err(format!("the rollout is {phase}; {} failures", service.rollout.failures)),
    }
}

/// With spare capacity, every slot serves throughout; without it, all but `update.parallel` do.
pub(super) fn serving(scenario: &Scenario, serving: usize) -> CheckResult {
    let may_pause = if scenario.is_roomy { 0 } else { scenario.spec.update.parallel };
    if serving < scenario.replicas.saturating_sub(may_pause) as usize {
        return Err(format!("{serving} of {} slots serve", scenario.replicas));
    }
    Ok(())
}
