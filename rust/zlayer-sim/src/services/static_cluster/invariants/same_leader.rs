//! Invariant: nodes that see the same set of live nodes have the same leader.

use std::collections::BTreeMap;

use super::super::node::Node;
use crate::services::invariants::CheckResult;

pub(in super::super) fn check<'a>(nodes: impl Iterator<Item = &'a Node>) -> CheckResult {
    let mut leaders = BTreeMap::new();
    for node in nodes.filter(|node| node.process.is_some()) {
        let alive = node.alive();
        let view = (node.id, node.leader());
        let (id, leader) = *leaders.entry(alive).or_insert(view);
        if leader != view.1 {
            return Err(format!(
                "{id} follows {leader}, {} follows {}; they see the same",
                view.0, view.1
            ));
        }
    }
    Ok(())
}
