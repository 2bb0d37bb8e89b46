//! Prepares private networks for a stop: withdraws the replica from the nodes' maps, or has the
//! tunnels to its successor's node tested.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Barrier, NetworkMember, WaitFor};

use crate::placement::Avoid;
use crate::rollout::{HeldStop, Stops};

use super::change::Change;
use super::slots::Plan;

/// Number of destinations from which a service gets no further ones.
const DESTINATIONS_MAX: usize = 16;

impl Plan<'_> {
    /// Withdraw the replicas whose stops wait for that, and reinstate those that keep running.
    pub(super) fn record_withdrawals(&self, stops: &Stops, change: &mut Change) {
        let withdrawn = &self.service.withdrawn;
        let new = stops.withdrawing.iter().filter(|fence| !withdrawn.contains_key(*fence));
        change.network.withdraw = new.copied().collect();
        let keeps_running = |fence: &u64| {
            !stops.withdrawing.contains(fence) && !stops.granted().contains_key(fence)
        };
        change.network.reinstate = withdrawn.keys().copied().filter(keeps_running).collect();
    }

    /// Add the destinations that stops wait for, and drop those that are no longer needed.
    ///
    /// While a stop waits, or a replica stays on its draining node, all destinations stay, so that a
    /// dead tunnel is remembered and its repair is noticed. After the stop, they stay until the
    /// successor is placed.
    pub(super) fn record_destinations(&self, stops: &Stops, change: &mut Change) {
        let Plan { service, view, .. } = *self;
        let new = stops.untested.iter().filter(|node| !service.destinations.contains_key(*node));
        change.network.add_destinations = new.copied().collect();
        let waits = || change.waits.iter().map(|wait| &wait.what);
        if service.destinations.is_empty()
            || !change.stop.is_empty()
            || !self.staying.is_empty()
            || waits().any(|wait| matches!(wait, WaitFor::Network { .. }))
        {
            return;
        }
        let awaits_successor =
            !change.give_up.is_empty() || waits().any(|wait| matches!(wait, WaitFor::Stop { .. }));
        // A single replica avoids all other outside nodes, so its dead destinations can go at once.
        // A new leader would not know that they are dead.
        let is_useless = |node: &NodeId| {
            !awaits_successor
                || service.wanted == 1 && view.reach.is_silent(service.rollout.target(), *node)
        };
        change.network.drop_destinations =
            service.destinations.keys().copied().filter(is_useless).collect();
    }

    /// Check the tunnels to the node that the successor of `old` would get. Return `None` if they
    /// work, or if the successor stays on the node of `old`.
    ///
    /// # Arguments
    /// * `old` - the replica that stops first, with its successor's version.
    /// * `choose` - returns the node that placement would choose, given the nodes to avoid.
    pub(super) fn check_tunnels(
        &self,
        old: NetworkMember,
        avoid: &BTreeMap<NodeId, Avoid>,
        mut choose: impl FnMut(&BTreeMap<NodeId, Avoid>) -> Option<NodeId>,
    ) -> Option<HeldStop> {
        let Plan { service, view, .. } = *self;
        // A worker of 0.4.0 opens no tunnel before it has a replica, so it can't be tested.
        let reporting = &view.neighbours.reporting;
        let needs_test = |node: NodeId| {
            reporting.contains(&node) && view.reach.neighbour(old.version, node).is_none()
        };
        let mut unusable = view.reach.silent_nodes(old);
        if service.destinations.len() >= DESTINATIONS_MAX {
            let outside = reporting.iter().copied().filter(|node| needs_test(*node));
            unusable.extend(outside.filter(|node| !service.destinations.contains_key(node)));
        }
        unusable.remove(&old.node);
        let mut stricter = avoid.clone();
        stricter.extend(unusable.iter().map(|node| (*node, Avoid::FOR_THE_RUN)));
        let node = choose(&stricter).or_else(|| choose(avoid)).filter(|node| *node != old.node)?;
        if !needs_test(node) {
            return view.reach.destination_barrier(old, node).map(HeldStop::Network);
        }
        let fence = service.destinations.get(&node).copied();
        Some(match view.reach.outside_barrier(old, node, fence)? {
            Barrier::Tunnel(client, destination) if !unusable.contains(&destination) => {
                HeldStop::Untested { client, destination }
            }
            barrier => HeldStop::Network(barrier),
        })
    }
}
