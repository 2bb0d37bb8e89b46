//! The registry of open connections, by node. It is locked when a connection opens or closes and by
//! the API, but never by a heartbeat.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use zlayer_core::liveness::SessionId;
use zlayer_core::record::NodeId;
use zlayer_net::refusal::SessionRefusal;
use zlayer_wire::v1::Resources;

use super::connection::{Connection, NodeUsage};
use super::replica_connections::ReplicaConnections;

/// The connections of this server.
#[derive(Debug, Default)]
pub struct Registry {
    last_id: AtomicU64,
    nodes: Mutex<HashMap<NodeId, Entry>>,
    pub replicas: ReplicaConnections,
}

/// A node's connections, and the state that outlives them.
#[derive(Debug, Default)]
struct Entry {
    usage: Arc<NodeUsage>,
    /// Open connections, oldest first.
    connections: Vec<Arc<Connection>>,
}

/// What this server observes of a node, for the API.
#[derive(Debug, Clone, Copy, Default)]
pub struct ObservedNode {
    /// The node's source address, while it has a session here.
    pub address: Option<SocketAddr>,
    /// The resources that the node last reported to this process.
    pub resources: Option<Resources>,
}

impl Entry {
    /// Return the newest connection with a session. A connection whose hello is unanswered ranks
    /// last: it may come from a copy of the worker.
    fn in_session(&self) -> Option<&Arc<Connection>> {
        let open = self.connections.iter().filter(|connection| connection.session().is_some());
        open.max_by_key(|connection| connection.was_answered())
    }
}

impl Registry {
    fn nodes(&self) -> MutexGuard<'_, HashMap<NodeId, Entry>> {
        // No code leaves the map inconsistent under the lock, so a poisoned lock can be used.
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Allocate an id for a connection or session. Both use one increasing sequence.
    pub fn next_id(&self) -> u64 {
        self.last_id.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Add a connection. If the node then has more than `per_node_max`, its oldest connections are
    /// closed. Direct connections have a limit of their own, and do not count.
    pub fn insert(&self, connection: &Arc<Connection>, per_node_max: usize) -> Arc<NodeUsage> {
        if let Some(fence) = connection.replica {
            self.replicas.insert(connection, fence, per_node_max);
            return Arc::default();
        }
        let mut nodes = self.nodes();
        let entry = nodes.entry(connection.node_id).or_default();
        entry.connections.reserve_exact(1);
        entry.connections.push(Arc::clone(connection));
        let counted = entry.connections.iter().filter(|connection| !connection.is_direct());
        let surplus = counted.clone().count().saturating_sub(per_node_max);
        // Cloned machines that start together must not evict the original's connection.
        let holder = entry.in_session().filter(|held| held.is_holder.load(Ordering::Relaxed));
        let spared = holder.filter(|_| per_node_max > 1).map(|held| held.id);
        for old in counted.filter(|old| Some(old.id) != spared).take(surplus) {
            old.end(SessionRefusal::TooManyConnections);
        }
        Arc::clone(&entry.usage)
    }

    /// Remove a connection. A member's usage is retained until [`Registry::forget_node`]. A
    /// non-member's is dropped, because the number of such ids is unbounded.
    pub fn remove(&self, connection: &Connection) {
        if let Some(fence) = connection.replica {
            self.replicas.remove(connection, fence);
            return;
        }
        let mut nodes = self.nodes();
        let Some(entry) = nodes.get_mut(&connection.node_id) else { return };
        entry.connections.retain(|other| other.id != connection.id);
        entry.connections.shrink_to_fit();
        if entry.connections.is_empty() && connection.is_not_member() {
            nodes.remove(&connection.node_id);
        }
    }

    /// End every connection of a node, and forget its usage.
    pub fn forget_node(&self, node_id: NodeId, refusal: SessionRefusal) {
        self.replicas.end_on_node(Some(node_id), refusal);
        if let Some(entry) = self.nodes().remove(&node_id) {
            entry.connections.iter().for_each(|connection| connection.end(refusal));
        }
    }

    /// The ids of all nodes and clients that were connected since the start and are not forgotten.
    pub fn nodes_seen(&self) -> Vec<NodeId> {
        self.nodes().keys().copied().collect()
    }

    /// Call `visit` for each open connection of a node.
    pub fn for_each_of_node(&self, node_id: NodeId, visit: impl Fn(&Connection)) {
        if let Some(entry) = self.nodes().get(&node_id) {
            entry.connections.iter().for_each(|connection| visit(connection));
        }
    }

    /// Call `visit` for each open connection of a worker or client.
    pub fn each(&self, visit: impl Fn(&Connection)) {
        let nodes = self.nodes();
        nodes
            .values()
            .flat_map(|entry| &entry.connections)
            .for_each(|connection| visit(connection));
    }

    /// The newest connection of a node that carries a session.
    pub(crate) fn in_session(&self, node_id: NodeId) -> Option<Arc<Connection>> {
        self.nodes().get(&node_id)?.in_session().cloned()
    }

    /// End the connection that carries this session, if it is open.
    pub fn end_session(&self, node_id: NodeId, session: SessionId, refusal: SessionRefusal) {
        self.for_each_of_node(node_id, |connection| {
            if connection.session() == Some(session) {
                connection.end(refusal);
            }
        });
    }

    /// End all connections.
    pub fn end_all(&self, refusal: SessionRefusal) {
        self.each(|connection| connection.end(refusal));
        self.replicas.end_on_node(None, refusal);
    }

    /// Store the resources that a node reported through another server.
    pub fn record_resources(&self, node_id: NodeId, resources: &Resources) {
        self.nodes().entry(node_id).or_default().usage.resources.store(resources);
    }

    /// Refund `count` reports to a node's rate limit, which is `per_second`.
    pub(crate) fn allow_reports(&self, node_id: NodeId, count: usize, per_second: u32) {
        if let Some(entry) = self.nodes().get(&node_id) {
            entry.usage.reports.refund(count, per_second);
        }
    }

    /// What this server observes of a node.
    pub fn observed(&self, node_id: NodeId) -> ObservedNode {
        let nodes = self.nodes();
        let Some(entry) = nodes.get(&node_id) else { return ObservedNode::default() };
        let newest = entry.in_session();
        ObservedNode {
            address: newest.map(|connection| connection.address),
            resources: entry.usage.resources.read(),
        }
    }
}

#[cfg(test)]
mod tests {
    use zlayer_core::time::UnixMs;

    use super::*;
    use zlayer_net::peer_identity::WorkerIdentity;

    fn connection(registry: &Registry, node_id: NodeId) -> Arc<Connection> {
        let identity = WorkerIdentity { node_id, replica: None, not_after: UnixMs(0) };
        Arc::new(Connection::new(
            registry.next_id(),
            identity,
            ([127, 0, 0, 1], 9).into(),
            Arc::default(),
        ))
    }

    #[test]
    fn clones_of_a_worker_do_not_evict_its_session() {
        let registry = Registry::default();
        let all = [1_000; 4].map(|node_id| connection(&registry, node_id));
        assert!(all[0].take_session(SessionId(9)));
        all[0].is_holder.store(true, Ordering::Relaxed);
        for connection in &all {
            registry.insert(connection, 2);
        }
        assert_eq!(all.map(|connection| connection.ending().is_some()), [false, true, true, false]);
    }

    #[test]
    fn one_connection_too_many_ends_the_oldest_of_that_node() {
        let registry = Registry::default();
        let all: Vec<_> = (0..3).map(|_| connection(&registry, 1000)).collect();
        let other = connection(&registry, 1001);
        registry.insert(&other, 2);
        for connection in &all {
            registry.insert(connection, 2);
        }
        assert_eq!(all[0].ending(), Some(SessionRefusal::TooManyConnections));
        assert_eq!((all[1].ending(), all[2].ending(), other.ending()), (None, None, None));
    }

    #[test]
    fn direct_connections_end_no_others() {
        let registry = Registry::default();
        let all = [false, true, true, false].map(|is_direct| {
            let mut connection =
                Arc::into_inner(connection(&registry, 1000)).unwrap_or_else(|| unreachable!());
            connection.set_direct(is_direct);
            Arc::new(connection)
        });
        for connection in &all {
            registry.insert(connection, 2);
        }
        assert_eq!(all.map(|connection| connection.ending()), [None; 4]);
    }

    #[test]
    fn a_removed_node_ends_all_its_connections_and_no_other() {
        let registry = Registry::default();
        let removed = connection(&registry, 1000);
        let other = connection(&registry, 1001);
        registry.insert(&removed, 4);
        registry.insert(&other, 4);
        registry.forget_node(1000, SessionRefusal::Removed);
        assert_eq!(removed.ending(), Some(SessionRefusal::Removed));
        assert_eq!(other.ending(), None);
    }

    #[test]
    fn a_non_member_is_forgotten_with_its_last_connection() {
        let registry = Registry::default();
        let (first, second) = (connection(&registry, 1000), connection(&registry, 1000));
        let member = connection(&registry, 1001);
        let usage = registry.insert(&member, 4);
        registry.remove(&member);
        for connection in [&first, &second] {
            registry.insert(connection, 4);
            connection.refuse_all(SessionRefusal::Removed);
        }
        registry.remove(&first);
        assert_eq!(registry.nodes().len(), 2, "one of its connections is open");
        registry.remove(&second);
        assert_eq!(registry.nodes().len(), 1);
        let again = registry.insert(&connection(&registry, 1001), 4);
        assert!(Arc::ptr_eq(&usage, &again), "a member starts nothing afresh");
    }

    #[test]
    fn ending_a_session_requires_its_id() {
        let registry = Registry::default();
        let connection = connection(&registry, 1000);
        registry.insert(&connection, 4);
        assert!(connection.take_session(SessionId(7)));
        assert!(!connection.take_session(SessionId(8)), "one at a time");
        registry.end_session(1000, SessionId(8), SessionRefusal::Superseded);
        assert_eq!(connection.ending(), None);
        registry.end_session(1000, SessionId(7), SessionRefusal::Superseded);
        assert_eq!(connection.ending(), Some(SessionRefusal::Superseded));
    }
}
