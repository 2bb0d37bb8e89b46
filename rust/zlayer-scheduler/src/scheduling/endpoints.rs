//! Decides a service's endpoints: the replicas that requests may be sent to. DNS, the HTTP API and
//! Python only display this decision.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use zlayer_core::node::network_support::private_address;
use zlayer_core::record::{Liveness, NodeId, NodeRecord};
use zlayer_core::rollout::Stage;
use zlayer_core::service::{ReplicaRecord, ServiceRecord};
use zlayer_core::time::MonoMs;

use crate::reconcile::{View, network_member};

/// Time for which the replicas of a node that fell silent stay endpoints, in milliseconds. After a
/// network outage of 2 s, TCP's back-off can keep a worker from noticing the lost connection for up
/// to 2.5 s after its node became `Suspect`. The remaining time lets the worker open a new session.
const SILENCE_GRACE_MS: u64 = 5_000;

/// The address of each node, and whether requests may be sent there.
#[derive(Debug, Clone, Default)]
pub struct Reachability {
    nodes: BTreeMap<NodeId, NodeReach>,
    /// Number of nodes whose address is not a loopback address.
    off_loopback: usize,
    /// Suspect nodes whose replicas stay endpoints, and until when.
    graces: BTreeMap<NodeId, MonoMs>,
}

#[derive(Debug, Clone)]
#[allow(clippy::struct_excessive_bools)] // They do not depend on each other.
struct NodeReach {
    address: String,
    /// Start of the node's range of private addresses.
    range: Option<Ipv4Addr>,
    is_loopback: bool,
    /// [`zlayer_core::record::Inventory::address_in_doubt`].
    is_in_doubt: bool,
    liveness: Liveness,
    /// The node is Suspect, and its side did not close the connection: the network may be at fault.
    is_silent: bool,
    /// The node's worker has announced a restart, and is not back yet.
    is_restarting: bool,
}

impl NodeReach {
    fn new(address: &str, liveness: Liveness, closed_by_peer: bool) -> Self {
        Self {
            address: address.to_owned(),
            is_loopback: address.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()),
            range: None,
            is_in_doubt: false,
            liveness,
            is_silent: liveness == Liveness::Suspect && !closed_by_peer,
            is_restarting: false,
        }
    }
}

impl Reachability {
    /// Update a node from the control state; `None` means that it was removed.
    pub(super) fn follow(&mut self, id: NodeId, record: Option<&NodeRecord>, now: MonoMs) {
        let reach = record.and_then(|record| {
            let inventory = record.inventory.as_ref()?;
            let is_in_doubt = inventory.address_in_doubt;
            let range = inventory.network.as_ref().map(|network| network.range.0);
            let is_closed = record.closed_by_peer
                // A record from below feature level 6 has only the text.
                || record.detail.starts_with("connection closed by peer")
                || record.detail.starts_with("connection reset by peer");
            Some(NodeReach {
                range,
                is_in_doubt,
                ..NodeReach::new(record.address()?, record.liveness, is_closed)
            })
        });
        self.set(id, reach, now);
    }

    fn set(&mut self, id: NodeId, reach: Option<NodeReach>, now: MonoMs) {
        let previous = self.nodes.remove(&id);
        self.off_loopback -=
            usize::from(previous.as_ref().is_some_and(|previous| !previous.is_loopback));
        let Some(mut reach) = reach else { return };
        self.off_loopback += usize::from(!reach.is_loopback);
        if !reach.is_silent {
            self.graces.remove(&id);
        }
        // A node that was already Suspect when this leader took over gets no grace period: its
        // replicas may have stopped being endpoints long ago.
        if let Some(previous) = previous {
            let is_back_or_lost =
                reach.liveness != previous.liveness && reach.liveness != Liveness::Suspect;
            reach.is_restarting = previous.is_restarting && !is_back_or_lost;
            if reach.is_silent && previous.liveness == Liveness::Ready {
                self.graces.insert(id, now.plus(SILENCE_GRACE_MS));
            }
        }
        self.nodes.insert(id, reach);
    }

    /// Record a worker's report, and whether it announces a restart. Return whether that may change
    /// any endpoints.
    pub(super) fn record_report(&mut self, id: NodeId, is_restarting: bool, now: MonoMs) -> bool {
        let Some(node) = self.nodes.get_mut(&id) else { return false };
        // A reconnected worker may report before the log records its return.
        if is_restarting || node.liveness != Liveness::Suspect {
            node.is_restarting = is_restarting;
        }
        if node.is_silent {
            self.graces.insert(id, now.plus(SILENCE_GRACE_MS));
        }
        node.liveness == Liveness::Suspect
    }

    /// End the grace periods that have expired, and return their nodes.
    pub(super) fn expire_grace_periods(&mut self, now: MonoMs) -> Vec<NodeId> {
        let expired = self.graces.iter().filter(|(_, until)| **until <= now);
        let expired: Vec<NodeId> = expired.map(|(id, _)| *id).collect();
        self.graces.retain(|_, until| *until > now);
        expired
    }

    /// Whether a node's worker has announced a restart, during which its replicas serve.
    pub(crate) fn has_announced_restart(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(|node| node.is_restarting)
    }

    /// Return the IP address of a node; empty if it is not known.
    pub fn address(&self, id: NodeId) -> &str {
        self.nodes.get(&id).map_or("", |node| &node.address)
    }

    /// Return the IP address of a replica: its private one, or else its node's.
    pub fn address_of(&self, replica: &ReplicaRecord) -> String {
        let node = replica.grant.node;
        let Some(number) = replica.host_number else { return self.address(node).to_owned() };
        let range = self.nodes.get(&node).and_then(|node| node.range);
        range.map_or_default(|range| private_address(range, number).to_string())
    }

    /// Whether any node has a non-loopback address.
    pub(super) fn is_spread(&self) -> bool {
        self.off_loopback > 0
    }

    /// Explain why other machines may be unable to reach a node's address, and what to set; `None`
    /// if the address is fine.
    pub fn warning(&self, id: NodeId) -> Option<String> {
        let NodeReach { address, is_loopback, is_in_doubt, .. } = self.nodes.get(&id)?;
        if *is_loopback && (*is_in_doubt || self.is_spread()) {
            return Some(format!(
                "other machines can't reach {address}: drain the node once, and set --advertise on it if it keeps that address"
            ));
        }
        is_in_doubt.then(|| {
            format!("the node may be behind NAT or a proxy: set --advertise on it to confirm or replace {address}")
        })
    }

    /// Return the fences of a service's endpoints.
    pub fn endpoints(&self, service: &ServiceRecord, view: &View) -> BTreeSet<u64> {
        let is_healthy = |replica: &&ReplicaRecord| {
            let stage = view.replicas.get(&replica.fence).map(|observed| observed.stage);
            matches!(stage, Some(Stage::Healthy { .. }))
                && !replica.stopping
                && !view.ended.contains(&replica.fence)
        };
        let healthy = service.replicas().map(|(_, replica)| replica).filter(is_healthy);
        let fences = self.choose(healthy.map(|replica| (replica.fence, replica.grant.node)));
        let reach = view.neighbours.reach(service);
        if reach.is_empty() {
            return fences;
        }
        let members = service.replicas().map(network_member);
        let mut members = members.filter(|member| fences.contains(&member.fence)).collect();
        reach.narrow_endpoints(&mut members);
        members.iter().map(|member| member.fence).collect()
    }

    /// Choose among healthy replicas, given by fence and node.
    ///
    /// If a node loses its connection without notice, its replicas are left out once any grace
    /// period has ended. They are kept if fewer than half of the replicas would remain, because the
    /// fault is then more likely in the network between workers and servers.
    fn choose(&self, healthy: impl Iterator<Item = (u64, NodeId)>) -> BTreeSet<u64> {
        let mut sure = BTreeSet::new();
        let mut doubtful = BTreeSet::new();
        for (fence, id) in healthy {
            match self.nodes.get(&id).map(|node| (node.liveness, node.is_restarting)) {
                Some((Liveness::Suspect, false)) if !self.graces.contains_key(&id) => {
                    doubtful.insert(fence)
                }
                Some((Liveness::Ready | Liveness::Suspect, _)) => sure.insert(fence),
                Some((Liveness::Unreachable | Liveness::Left, _)) | None => continue,
            };
        }
        if sure.len() < doubtful.len() {
            sure.append(&mut doubtful);
        }
        sure
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zlayer_core::liveness::ConnectionEnd;
    use zlayer_core::record::Liveness::{Left, Ready, Suspect, Unreachable};

    const START: MonoMs = MonoMs(0);

    /// Change a node's liveness; if it is Suspect, its connection has ended like this.
    fn set_liveness(
        fleet: &mut Reachability,
        id: NodeId,
        to: Liveness,
        end: ConnectionEnd,
        now: MonoMs,
    ) {
        fleet.set(id, Some(NodeReach::new("10.0.0.1", to, end.is_by_peer())), now);
    }

    fn set(fleet: &mut Reachability, id: NodeId, to: Liveness) {
        set_liveness(fleet, id, to, ConnectionEnd::Closed, START);
    }

    /// Create nodes with these states, numbered from 0.
    fn fleet(states: &[Liveness]) -> Reachability {
        let mut fleet = Reachability::default();
        (0..).zip(states).for_each(|(id, liveness)| set(&mut fleet, id, *liveness));
        fleet
    }

    /// The endpoints of a service with a replica on each of five nodes, whose fence is its node's
    /// id.
    fn chosen(fleet: &Reachability) -> Vec<u64> {
        fleet.choose((0..5).map(|id| (id, id))).into_iter().collect()
    }

    #[test]
    fn suspect_nodes_stay_endpoints_only_if_fewer_than_half_would_remain() {
        for (states, endpoints) in [
            (&[Ready, Ready, Ready][..], &[0, 1, 2][..]),
            (&[Ready, Suspect, Ready], &[0, 2]),
            (&[Ready, Suspect], &[0]),
            (&[Ready, Suspect, Suspect], &[0, 1, 2]),
            (&[Suspect], &[0]),
            (&[Ready, Suspect, Unreachable, Left], &[0]),
            (&[Unreachable, Left], &[]),
        ] {
            assert_eq!(chosen(&fleet(states)), endpoints, "{states:?}");
        }
    }

    #[test]
    fn announced_restart_keeps_endpoints_for_one_disconnect() {
        let mut fleet = fleet(&[Ready, Ready]);
        fleet.record_report(1, true, START);
        set(&mut fleet, 1, Ready);
        set(&mut fleet, 1, Suspect);
        assert_eq!(chosen(&fleet), [0, 1]);
        fleet.record_report(1, false, START);
        assert_eq!(chosen(&fleet), [0, 1], "the report is ahead of the log");
        set(&mut fleet, 1, Ready);
        set(&mut fleet, 1, Suspect);
        assert_eq!(chosen(&fleet), [0], "this loss was not announced");
    }

    #[test]
    fn announced_restart_expires_with_the_lease() {
        let mut fleet = fleet(&[Ready, Ready]);
        fleet.record_report(1, true, START);
        set(&mut fleet, 1, Unreachable);
        assert_eq!(chosen(&fleet), [0]);
    }

    #[test]
    fn grace_period_applies_unless_the_peer_closed_the_connection() {
        for end in ConnectionEnd::ALL {
            let has_grace = !matches!(end, ConnectionEnd::Closed | ConnectionEnd::Reset);
            let mut fleet = fleet(&[Ready, Ready]);
            set_liveness(&mut fleet, 1, Suspect, end, START);
            // Another event about the node does not prolong its grace period.
            set_liveness(&mut fleet, 1, Suspect, end, MonoMs(3_000));
            assert!(fleet.expire_grace_periods(MonoMs(SILENCE_GRACE_MS - 1)).is_empty());
            assert_eq!(chosen(&fleet).contains(&1), has_grace, "{end}");
            assert_eq!(
                fleet.expire_grace_periods(MonoMs(SILENCE_GRACE_MS)) == [1],
                has_grace,
                "{end}"
            );
            assert_eq!(chosen(&fleet), [0], "{end}");
        }
    }

    #[test]
    fn grace_period_restarts_with_each_disconnect_but_not_with_a_new_leader() {
        let mut fleet = fleet(&[Ready, Ready]);
        for (to, at) in [(Suspect, 0), (Ready, 2_000), (Suspect, 4_000)] {
            set_liveness(&mut fleet, 1, to, ConnectionEnd::TimedOut, MonoMs(at));
        }
        set_liveness(&mut fleet, 2, Suspect, ConnectionEnd::TimedOut, MonoMs(4_000));
        assert!(fleet.expire_grace_periods(MonoMs(8_000)).is_empty());
        assert_eq!(chosen(&fleet), [0, 1]);
        fleet.record_report(2, false, MonoMs(8_000));
        assert_eq!(chosen(&fleet), [0, 1, 2], "the report is ahead of the log");
        set_liveness(&mut fleet, 1, Unreachable, ConnectionEnd::TimedOut, MonoMs(8_000));
        assert_eq!(chosen(&fleet), [0, 2]);
    }

    #[test]
    fn loopback_address_warns_only_if_other_nodes_are_remote() {
        let mut fleet = Reachability::default();
        fleet.set(0, Some(NodeReach::new("127.0.0.1", Ready, false)), START);
        fleet.set(1, Some(NodeReach::new("::1", Ready, false)), START);
        assert_eq!(fleet.warning(0), None);
        set(&mut fleet, 1, Ready);
        assert!(fleet.warning(0).is_some_and(|text| text.contains("--advertise")));
        assert_eq!(fleet.warning(1), None);
        fleet.set(1, None, START);
        assert_eq!(fleet.warning(0), None);
        fleet.set(
            1,
            Some(NodeReach { is_in_doubt: true, ..NodeReach::new("10.0.0.1", Ready, false) }),
            START,
        );
        assert!(fleet.warning(1).is_some_and(|text| text.contains("NAT")));
    }
}
