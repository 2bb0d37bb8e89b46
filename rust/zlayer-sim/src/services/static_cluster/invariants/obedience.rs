//! Invariant: a node adopts another node's decisions only while it regards that node as the leader.

use zlayer_core::record::NodeId;

use super::super::node::Node;
use crate::services::invariants::CheckResult;

pub(in super::super) fn check(node: &Node, from: NodeId) -> CheckResult {
    let leader = node.journal.state().lowest_alive(node.id);
    if leader == from {
        return Ok(());
    }
    Err(format!("{} takes over what {from} decided, and sees {leader} as the leader", node.id))
}
