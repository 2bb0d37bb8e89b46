//! Decides which replicas of a service the nodes in its private networks can reach.
//!
//! A node *reaches* a replica if the node has loaded a network map with the replica's address, and
//! the tunnel between the two nodes works. Until then, no packet passes in either direction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::record::NodeId;
use crate::record::network_report::NetworkReport;

/// What keeps a node from following a change of replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Barrier {
    /// This node has not loaded the current network map, or could not load the next one.
    Map(NodeId),
    /// The tunnel between these nodes is not known to work.
    Tunnel(NodeId, NodeId),
}

/// A replica as a member of its networks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NetworkMember {
    /// Slot of the replica.
    pub slot: u32,
    /// Fence of the replica.
    pub fence: u64,
    /// Version of the replica, which determines its networks.
    pub version: u64,
    /// Node of the replica.
    pub node: NodeId,
}

/// A node that exchanges packets with a service: it runs replicas or tasks in the service's
/// networks, or an ingress for its route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Neighbour {
    /// Id of the node.
    pub node: NodeId,
    /// The lowest fence of those replicas. An older map of the node lacks the whole network.
    pub first_fence: u64,
    /// The highest fence of those replicas.
    pub last_fence: u64,
    /// One of those replicas is an ingress.
    pub has_ingress: bool,
    /// The node's worker is connected and not stalled.
    pub is_in_contact: bool,
    /// The worker's latest report to this leader.
    pub report: Option<Arc<NetworkReport>>,
}

impl Neighbour {
    /// Return the worker's report, unless it may be out of date.
    pub fn current_report(&self) -> Option<&NetworkReport> {
        self.report.as_deref().filter(|_| self.is_in_contact)
    }

    /// Whether the worker reports that its tunnel to `peer` is not known to work.
    pub fn misses(&self, peer: NodeId) -> bool {
        self.current_report().is_some_and(|report| report.unreached().any(|node| node == peer))
    }

    /// Whether the worker reports that its tunnel to `peer` is dead.
    pub fn finds_silent(&self, peer: NodeId) -> bool {
        self.current_report().is_some_and(|report| report.silent.contains(&peer))
    }

    /// Whether the node's map has the replica, withdrawal or destination with this fence; `None` if
    /// that is unknown.
    fn has_loaded(&self, fence: u64) -> Option<bool> {
        Some(self.report.as_ref()?.newest_fence >= fence.max(self.first_fence))
    }

    /// Whether the node may be sending requests to a replica.
    fn may_use(&self, replica: NetworkMember) -> bool {
        self.has_loaded(replica.fence) != Some(false) && !self.finds_silent(replica.node)
    }
}

/// The neighbours of one service, by version and node. A service without a network has none, and
/// so meets no barrier.
#[derive(Debug, Clone, Default)]
pub struct Reach(pub BTreeMap<u64, BTreeMap<NodeId, Neighbour>>);

impl Reach {
    /// Whether there is no node to consider.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn neighbours(&self, version: u64) -> impl Iterator<Item = &Neighbour> {
        self.0.get(&version).into_iter().flat_map(BTreeMap::values)
    }

    /// Return a node as a neighbour of a version; `None` if the node is outside its networks.
    pub fn neighbour(&self, version: u64, node: NodeId) -> Option<&Neighbour> {
        self.0.get(&version)?.get(&node)
    }

    /// Return the neighbours of a version that remain once `old` has stopped.
    fn remaining(&self, version: u64, old: NetworkMember) -> impl Iterator<Item = &Neighbour> {
        self.neighbours(version).filter(move |neighbour| {
            neighbour.first_fence != old.fence || neighbour.last_fence != old.fence
        })
    }

    fn tunnel_barrier(&self, version: u64, from: &Neighbour, to: NodeId) -> Option<Barrier> {
        let far_end = self.neighbour(version, to);
        let is_broken = from.misses(to) || far_end.is_some_and(|end| end.misses(from.node));
        is_broken.then_some(Barrier::Tunnel(from.node, to))
    }

    fn barrier(&self, from: &Neighbour, to: NetworkMember) -> Option<Barrier> {
        if from.has_loaded(to.fence) == Some(true) {
            self.tunnel_barrier(to.version, from, to.node)
        } else {
            Some(Barrier::Map(from.node))
        }
    }

    /// Return why some node does not reach the successor of `old`.
    pub fn successor_barrier(
        &self,
        old: NetworkMember,
        successor: NetworkMember,
    ) -> Option<Barrier> {
        self.remaining(successor.version, old).find_map(|from| self.barrier(from, successor))
    }

    /// Check that every node that may use `old` reaches at least one of the replicas that take
    /// over. Return the barrier if some node does not.
    pub fn stand_in_barrier(
        &self,
        old: NetworkMember,
        stand_ins: &(impl Iterator<Item = NetworkMember> + Clone),
    ) -> Option<Barrier> {
        self.remaining(old.version, old).filter(|from| from.may_use(old)).find_map(|from| {
            // A version that has left the node's networks is out of its reach on purpose.
            let mut barriers = (stand_ins.clone())
                .map(|other| self.barrier(self.neighbour(other.version, from.node)?, other));
            let first = barriers.next()??;
            barriers.all(|barrier| barrier.is_some()).then_some(first)
        })
    }

    /// Return a node that would not learn of the stop of `old`, and keep sending requests there.
    pub fn absent_client(&self, old: NetworkMember) -> Option<Barrier> {
        self.remaining(old.version, old)
            .find(|from| from.current_report().is_none() && from.may_use(old))
            .map(|from| Barrier::Map(from.node))
    }

    /// Return a node whose map may still send new connections to `old`. `withdrawal` is the fence
    /// of the withdrawal of `old`, if it has one.
    pub fn withdrawal_barrier(
        &self,
        old: NetworkMember,
        withdrawal: Option<u64>,
    ) -> Option<Barrier> {
        let has_withdrawal =
            |from: &Neighbour| withdrawal.and_then(|fence| from.has_loaded(fence)) == Some(true);
        self.remaining(old.version, old)
            .find(|from| from.may_use(old) && !has_withdrawal(from))
            .map(|from| Barrier::Map(from.node))
    }

    /// Return a tunnel that would not work if the successor of `old` started on `node`.
    pub fn destination_barrier(&self, old: NetworkMember, node: NodeId) -> Option<Barrier> {
        self.remaining(old.version, old)
            .find_map(|from| self.tunnel_barrier(old.version, from, node))
    }

    /// Like [`Self::destination_barrier`], for a node outside the networks. Only a map with that
    /// node as a destination has a tunnel to it. `fence` is that of the destination, if it is one.
    pub fn outside_barrier(
        &self,
        old: NetworkMember,
        node: NodeId,
        fence: Option<u64>,
    ) -> Option<Barrier> {
        self.remaining(old.version, old).find_map(|from| {
            if from.current_report().is_none() {
                return Some(Barrier::Map(from.node));
            }
            let has_tunnel = fence.and_then(|fence| from.has_loaded(fence)) == Some(true);
            (!has_tunnel || from.misses(node)).then_some(Barrier::Tunnel(from.node, node))
        })
    }

    /// Return the nodes to which a client of `old` reports a dead tunnel.
    pub fn silent_nodes(&self, old: NetworkMember) -> BTreeSet<NodeId> {
        let reports = self.remaining(old.version, old).filter_map(Neighbour::current_report);
        reports.flat_map(|report| &report.silent).copied().collect()
    }

    /// Whether some neighbour of a version reports a dead tunnel to `node`.
    pub fn is_silent(&self, version: u64, node: NodeId) -> bool {
        self.neighbours(version).any(|from| from.finds_silent(node))
    }

    /// Whether the tunnels to `node` are in use, or have been tested for a version's service and
    /// work. `destinations` is [`crate::service::ServiceRecord::destinations`].
    pub fn is_tested(
        &self,
        version: u64,
        node: NodeId,
        destinations: &BTreeMap<NodeId, u64>,
    ) -> bool {
        self.neighbour(version, node).is_some()
            || destinations.contains_key(&node) && !self.is_silent(version, node)
    }

    /// Return the nodes that new replicas of a version should avoid: those with more dead tunnels
    /// than the best-connected neighbour. A single isolated node gives every other node one dead
    /// tunnel, which must not count against them.
    pub fn poorly_connected(&self, version: u64) -> Vec<NodeId> {
        let mut dead_tunnels: BTreeMap<NodeId, usize> = BTreeMap::new();
        let reports = self.neighbours(version).filter_map(Neighbour::current_report);
        for node in reports.flat_map(|report| &report.silent) {
            *dead_tunnels.entry(*node).or_default() += 1;
        }
        let count_of = |neighbour: &Neighbour| dead_tunnels.get(&neighbour.node).copied();
        let fewest = self.neighbours(version).map(count_of).min().flatten().unwrap_or(0);
        dead_tunnels.into_iter().filter(|(_, count)| *count > fewest).map(|(id, _)| id).collect()
    }

    /// Narrow healthy replicas down to those that should get requests. They must be in order of
    /// slots and fences. No rule removes the last replica.
    pub fn narrow_endpoints(&self, endpoints: &mut Vec<NetworkMember>) {
        self.drop_cut_off_from_ingresses(endpoints);
        endpoints.dedup_by(|successor, old| {
            successor.slot == old.slot && self.successor_barrier(*old, *successor).is_some()
        });
        self.drop_unloaded(endpoints);
    }

    /// Remove the replicas to which most ingresses have a dead tunnel. An ingress connects to
    /// endpoints directly, so its node can't choose other targets for it.
    fn drop_cut_off_from_ingresses(&self, endpoints: &mut Vec<NetworkMember>) {
        let neighbours = self.0.values().flat_map(BTreeMap::values);
        let ingresses: BTreeMap<NodeId, &Neighbour> =
            neighbours.filter(|from| from.has_ingress).map(|from| (from.node, from)).collect();
        let is_reached = |replica: &NetworkMember| {
            let cut_off = ingresses.values().filter(|from| from.finds_silent(replica.node));
            2 * cut_off.count() <= ingresses.len()
        };
        if endpoints.iter().any(is_reached) {
            endpoints.retain(is_reached);
        }
    }

    /// Remove a replica if some node's map lacks it but has the oldest replica. The missing replica
    /// could not reach anything on that node, such as its database.
    fn drop_unloaded(&self, endpoints: &mut Vec<NetworkMember>) {
        let Some(&oldest) = endpoints.iter().min_by_key(|replica| replica.fence) else { return };
        for version in self.0.keys() {
            let loaded = (self.remaining(*version, oldest))
                .filter(|from| from.has_loaded(oldest.fence) == Some(true))
                .filter_map(|from| Some(from.report.as_ref()?.newest_fence));
            let newest = loaded.min().unwrap_or(u64::MAX);
            endpoints.retain(|replica| replica.version != *version || replica.fence <= newest);
        }
    }
}
