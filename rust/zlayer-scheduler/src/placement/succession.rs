//! Placement of new replicas while other replicas of the service are being stopped or replaced.
//!
//! A successor is a new replica that replaces an old one. Its best node is the node that it would
//! get if the outgoing replicas had already exited. The successor is placed now only if an equally
//! good node for the spread has room. Otherwise the caller learns which replicas have to exit
//! first.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;
use zlayer_core::resources::{Allocation, Demand, ServiceId};

use super::avoid::Avoid;
use super::fleet::Fleet;
use super::node::Availability;
use super::search::Placement;

/// When an outgoing replica releases its resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Departure {
    /// The replica exits soon, without a further decision.
    Soon,
    /// The replica exits only if it is stopped to make room for its successor.
    OnDemand,
    /// The replica does not exit soon enough to be worth waiting for.
    Unknown,
}

/// A replica that is being stopped or replaced.
#[derive(Debug, Clone, Copy)]
pub struct Outgoing<'a> {
    /// The demand that its grant was made for.
    pub demand: &'a Demand,
    /// The resources that it holds.
    pub grant: &'a Allocation,
    /// When its resources become free.
    pub departure: Departure,
}

/// The result of placing replacement replicas: which are placed now, and how many fit later.
#[derive(Debug, Default)]
pub struct Succession {
    /// Places that are granted.
    pub grants: Vec<Allocation>,
    /// Number of further replicas that fit once the [`Departure::Soon`] replicas have ended.
    pub soon: usize,
    /// Number of further replicas that fit only if their predecessors are stopped.
    pub on_demand: usize,
    /// The nodes that all successors would go to after those departures. Empty if nothing has to
    /// end first.
    pub best: Vec<NodeId>,
}

/// The inputs that all searches of one [`Fleet::place_successors`] call share.
struct Trial<'a> {
    service: ServiceId,
    demand: &'a Demand,
    avoid: &'a BTreeMap<NodeId, Avoid>,
    outgoing: &'a [Outgoing<'a>],
    homes: &'a [NodeId],
}

impl Fleet {
    /// Place up to `wanted` new replicas, such that the service is spread as well as if it were
    /// placed from scratch.
    ///
    /// # Arguments
    /// * `homes` - nodes of the replicas that are replaced; of equally good nodes these come first.
    pub fn place_successors(
        &mut self,
        service: ServiceId,
        demand: &Demand,
        wanted: u32,
        avoid: &BTreeMap<NodeId, Avoid>,
        outgoing: &[Outgoing<'_>],
        homes: &[NodeId],
    ) -> Succession {
        let trial = Trial { service, demand, avoid, outgoing, homes };
        let going: Vec<NodeId> = outgoing.iter().map(|replica| replica.grant.node).collect();
        let mut placements = self.search(service, demand, wanted, avoid, &going, homes);
        let mut succession = Succession::default();
        if outgoing.iter().any(|replica| self.is_in_the_way(service, demand, replica)) {
            self.undo_search(service, demand, &placements);
            let best = self.simulate_after_departures(&trial, wanted, Departure::OnDemand);
            let now = count_equally_good_placements(&placements, &best);
            if now < best.len() {
                let soon = self.simulate_after_departures(&trial, wanted, Departure::Soon);
                succession.soon = count_equally_good_placements(&soon, &best).saturating_sub(now);
                succession.on_demand = best.len() - now - succession.soon;
                succession.best = best.iter().map(|placement| placement.grant.node).collect();
            }
            placements = self.search(service, demand, now as u32, avoid, &going, homes);
        }
        succession.grants = placements.into_iter().map(|placement| placement.grant).collect();
        succession
    }

    /// Whether a node would accept one more replica once the replicas in `gone` have exited.
    pub fn fits_after(
        &mut self,
        service: ServiceId,
        demand: &Demand,
        node: NodeId,
        avoid: &BTreeMap<NodeId, Avoid>,
        gone: &[Outgoing<'_>],
    ) -> bool {
        self.without(service, gone, |fleet| fleet.check_on(service, demand, node, avoid).is_ok())
    }

    /// Count the replicas that fit once those in `gone` have exited, up to `limit`. Nothing is
    /// granted.
    pub fn room_after(
        &mut self,
        service: ServiceId,
        demand: &Demand,
        limit: u32,
        avoid: &BTreeMap<NodeId, Avoid>,
        gone: &[Outgoing<'_>],
    ) -> usize {
        let trial = Trial { service, demand, avoid, outgoing: gone, homes: &[] };
        self.simulate_after_departures(&trial, limit, Departure::Soon).len()
    }

    /// Return the node that one more replica would get once those in `gone` have exited. Of equally
    /// good nodes, `home` comes first. Nothing is granted.
    pub(crate) fn choice_after(
        &mut self,
        service: ServiceId,
        demand: &Demand,
        avoid: &BTreeMap<NodeId, Avoid>,
        gone: &[Outgoing<'_>],
        home: Option<NodeId>,
    ) -> Option<NodeId> {
        let trial = Trial { service, demand, avoid, outgoing: gone, homes: home.as_slice() };
        Some(self.simulate_after_departures(&trial, 1, Departure::Soon).first()?.grant.node)
    }

    /// Whether a node lacks the room for one more replica, or has as many as it may.
    pub fn is_full(&self, service: ServiceId, demand: &Demand, node: NodeId) -> bool {
        let Some(index) = self.index(node) else { return false };
        demand.max_per_node != 0 && self.replicas_on(service, node) >= demand.max_per_node
            || self.entries[index as usize].room.lacks(demand).is_some()
    }

    /// Whether the exit of an outgoing replica may free a place.
    fn is_in_the_way(&self, service: ServiceId, demand: &Demand, replica: &Outgoing<'_>) -> bool {
        replica.departure != Departure::Unknown
            && (demand.max_per_zone != 0 || self.is_full(service, demand, replica.grant.node))
    }

    /// Find where the new replicas would go once all outgoing replicas with a [`Departure`] up to
    /// `latest` have exited. Nothing is granted.
    fn simulate_after_departures(
        &mut self,
        trial: &Trial<'_>,
        wanted: u32,
        latest: Departure,
    ) -> Vec<Placement> {
        let Trial { service, demand, avoid, outgoing, homes } = *trial;
        let (gone, going): (Vec<Outgoing<'_>>, Vec<Outgoing<'_>>) =
            outgoing.iter().partition(|replica| replica.departure <= latest);
        let going: Vec<NodeId> = going.iter().map(|replica| replica.grant.node).collect();
        self.without(service, &gone, |fleet| {
            let placements = fleet.search(service, demand, wanted, avoid, &going, homes);
            fleet.undo_search(service, demand, &placements);
            placements
        })
    }

    /// Run `work` on the fleet as if a node were open to new replicas.
    pub(crate) fn reopened<T>(&mut self, node: NodeId, work: impl FnOnce(&mut Self) -> T) -> T {
        let availability = self.availability(node);
        self.set_availability(node, Availability::Available);
        let result = work(self);
        if let Some(availability) = availability {
            self.set_availability(node, availability);
        }
        result
    }

    /// Run `work` on the fleet as it would be without the replicas in `gone`.
    pub(crate) fn without<T>(
        &mut self,
        service: ServiceId,
        gone: &[Outgoing<'_>],
        work: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let released: Vec<_> = gone
            .iter()
            .filter(|replica| self.release(service, replica.demand, replica.grant))
            .collect();
        let result = work(self);
        for replica in released {
            self.hold(service, replica.demand, replica.grant);
        }
        result
    }

    /// Undo a search, so that the next one gives the same ports.
    fn undo_search(&mut self, service: ServiceId, demand: &Demand, placements: &[Placement]) {
        for placement in placements.iter().rev() {
            self.release(service, demand, &placement.grant);
            self.entries[placement.index as usize].room.rewind_ports(placement.next_port);
        }
    }
}

/// Count the leading places of `placements` that are no worse than `best`: either each is as good
/// as the place at the same position in `best`, or all of them are on nodes that `best` uses.
fn count_equally_good_placements(placements: &[Placement], best: &[Placement]) -> usize {
    let pairs = placements.iter().zip(best);
    let equal = pairs.take_while(|(placement, best)| placement.spread <= best.spread).count();
    let mut on_node: BTreeMap<u32, u32> = BTreeMap::new();
    for best in best {
        *on_node.entry(best.index).or_default() += 1;
    }
    let is_among = |placement: &&Placement| {
        let left = on_node.get_mut(&placement.index).filter(|left| **left > 0);
        left.map(|left| *left -= 1).is_some()
    };
    equal.max(placements.iter().take_while(is_among).count())
}
