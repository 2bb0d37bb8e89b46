//! The open connections of replicas. They are kept apart from those of their nodes, and don't count
//! against a node's limit.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use zlayer_core::record::NodeId;
use zlayer_net::refusal::SessionRefusal;

use super::connection::Connection;

/// Connections by node and fence, oldest first.
type ByReplica = BTreeMap<(NodeId, u64), Vec<Arc<Connection>>>;

/// The connections of replicas to this server.
#[derive(Debug, Default)]
pub struct ReplicaConnections(Mutex<ByReplica>);

impl ReplicaConnections {
    fn all(&self) -> MutexGuard<'_, ByReplica> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Add a connection. If the replica then has more than `limit`, its oldest connections are
    /// closed. Direct connections do not count.
    pub(super) fn insert(&self, connection: &Arc<Connection>, fence: u64, limit: usize) {
        let mut all = self.all();
        let connections = all.entry((connection.node_id, fence)).or_default();
        connections.push(Arc::clone(connection));
        let counted = connections.iter().filter(|connection| !connection.is_direct());
        for old in counted.rev().skip(limit) {
            old.end(SessionRefusal::TooManyConnections);
        }
    }

    pub(super) fn remove(&self, connection: &Connection, fence: u64) {
        let mut all = self.all();
        let key = (connection.node_id, fence);
        let Some(connections) = all.get_mut(&key) else { return };
        connections.retain(|other| other.id != connection.id);
        if connections.is_empty() {
            all.remove(&key);
        }
    }

    /// Return node and fence of the connected replicas of one node, or of all nodes.
    pub fn connected(&self, node: Option<NodeId>) -> Vec<(NodeId, u64)> {
        let range = (node.unwrap_or(0), 0)..=(node.unwrap_or(NodeId::MAX), u64::MAX);
        self.all().range(range).map(|(replica, _)| *replica).collect()
    }

    /// End the connections of a replica.
    pub fn end(&self, replica: (NodeId, u64), refusal: SessionRefusal) {
        self.all()
            .get(&replica)
            .into_iter()
            .flatten()
            .for_each(|connection| connection.end(refusal));
    }

    /// End the connections of the replicas of one node, or of all nodes.
    pub(super) fn end_on_node(&self, node: Option<NodeId>, refusal: SessionRefusal) {
        self.connected(node).into_iter().for_each(|replica| self.end(replica, refusal));
    }
}
