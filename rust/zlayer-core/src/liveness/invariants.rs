//! Invariants that hold between any two calls.

use super::LivenessEngine;
use super::tracked_node::{NodeLease, NodePhase, PendingChange};

impl LivenessEngine {
    /// Panic if the engine's state is inconsistent. O(nodes): for tests and simulations.
    pub fn check_invariants(&self) {
        self.live.check_invariants();
        self.lost.check_invariants();
        let mut live = 0;
        let mut lost = 0;
        let mut connected = 0;
        let mut awaited = 0;
        let mut in_flight = 0;
        for (&node, node_state) in &self.nodes {
            connected += u64::from(node_state.is_connected());
            awaited += u64::from(node_state.is_awaited());
            in_flight += u64::from(node_state.pending != PendingChange::None);
            match node_state.lease {
                NodeLease::None => {}
                NodeLease::Live(handle) => {
                    live += 1;
                    assert_eq!(self.live.owner(handle), Some(node), "lease of node {node}");
                }
                NodeLease::Lost(handle) => {
                    lost += 1;
                    assert_eq!(self.lost.owner(handle), Some(node), "lease of node {node}");
                }
            }
            let holds_lease = node_state.lease != NodeLease::None;
            let expects_lease = match node_state.phase {
                NodePhase::Unseen | NodePhase::Expired | NodePhase::Left => false,
                NodePhase::Enrolled
                | NodePhase::Awaited
                | NodePhase::Connected
                | NodePhase::Lost
                | NodePhase::Missed => true,
            };
            assert_eq!(holds_lease, expects_lease, "node {node} is {:?}", node_state.phase);
            let session_open = !node_state.session_ended;
            assert!(session_open || !node_state.is_connected(), "node {node} has a session");
        }
        for (node, session) in &self.replaced {
            let is_replaced = self.nodes.get(node).is_some_and(|known| known.session != *session);
            assert!(is_replaced, "session {session:?} of node {node}");
        }
        assert_eq!(live, self.live.len(), "every live lease has its node");
        assert_eq!(lost, self.lost.len(), "every lost lease has its node");
        assert_eq!(connected, self.connected, "connected nodes");
        assert_eq!(awaited, self.awaited_leases, "awaited nodes");
        assert_eq!(in_flight, self.in_flight, "transitions in flight");
        let ttl_ms = self.config.ttl_ms(self.leases());
        assert_eq!(ttl_ms, self.beats.ttl_ms(), "the TTL follows the leases");
    }
}
