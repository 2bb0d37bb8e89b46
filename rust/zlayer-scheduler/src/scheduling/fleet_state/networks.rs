//! Keeps the view of private networks current, and prepares it for a decision.

use std::collections::BTreeSet;

use zlayer_core::record::NodeId;
use zlayer_core::rollout::Order;
use zlayer_core::service::ServiceRecord;
use zlayer_core::state::State;

use super::FleetState;
use crate::placement::{Avoid, PlacementReason};

impl FleetState {
    /// Bring the index of networks up to date, and return the services whose neighbours have changed.
    pub(in crate::scheduling) fn refresh_neighbours(&mut self, state: &State) -> BTreeSet<String> {
        let mut neighbours = std::mem::take(&mut self.view.neighbours);
        let names = neighbours.refresh(state, |node| self.follows_map(node));
        self.view.neighbours = neighbours;
        names
    }

    /// Whether a node's worker would load a new network map now.
    fn follows_map(&self, node: NodeId) -> bool {
        !(self.is_silent(node)
            || self.view.not_ready.contains(&node)
            || self.awaited.contains_key(&node)
            || self.stalled().contains_key(&node)
            || self.reachability.has_announced_restart(node))
    }

    /// Look up the neighbours of a service or job, and rank the nodes behind dead tunnels last.
    pub(in crate::scheduling) fn prepare_network_view(&mut self, service: &ServiceRecord) {
        self.view.reach = self.view.neighbours.reach(service);
        self.rank_last(self.view.reach.poorly_connected(service.rollout.target()));
        self.rank_last(self.untested_nodes(service).unwrap_or_default());
    }

    fn rank_last(&mut self, nodes: Vec<NodeId>) {
        for node in nodes {
            self.view.avoid.entry(node).or_insert(Avoid::RANKED_LAST);
        }
    }

    /// Return the nodes without tested tunnels, which the successor of a replica that has stopped
    /// first should avoid. This applies to a single replica and after a test, and only if a node
    /// with tested tunnels has room.
    fn untested_nodes(&self, service: &ServiceRecord) -> Option<Vec<NodeId>> {
        let version = service.rollout.target();
        self.view.reach.0.get(&version)?;
        let spec = service.spec(version).ok().filter(|spec| spec.order().0 == Order::StopFirst)?;
        if service.wanted > 1 && service.destinations.is_empty() {
            return None;
        }
        let replicas = service.replicas().filter(|(slot, _)| *slot < service.wanted);
        let running = replicas.filter(|(_, replica)| !replica.stopping).count();
        let homes: BTreeSet<NodeId> =
            (0..service.wanted).filter_map(|slot| service.last_node(slot)).collect();
        if running >= service.wanted as usize || homes.is_empty() {
            return None;
        }
        let is_tested = |node: &NodeId| {
            homes.contains(node) || self.view.reach.is_tested(version, *node, &service.destinations)
        };
        let nodes = self.fleet.explain(service.id, &spec.demand(), None, &self.view.avoid);
        let with_room =
            nodes.into_iter().filter(|(_, reason)| *reason == PlacementReason::NotChosen);
        let (tested, untested): (Vec<_>, Vec<_>) =
            with_room.map(|(node, _)| node).partition(is_tested);
        tested.iter().any(|node| !self.view.avoid.contains_key(node)).then_some(untested)
    }
}
