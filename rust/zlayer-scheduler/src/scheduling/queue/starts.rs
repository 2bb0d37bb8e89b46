//! Gives reservations their expected starts, and moves them to the nodes that are free soonest.
//!
//! `reserve` ignores time: it gives a run only the capacity that earlier runs in the queue leave
//! unused. This module also books the capacity of those earlier runs. If their tasks have no time
//! limits, such a booking has no expected start, but still keeps later runs from overtaking.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::record::NodeId;
use zlayer_core::time::UnixMs;

use super::occupant::UNKNOWN;
use super::round::Waiter;
use super::timetable::{Awaits, FreeTime, Timetable};
use crate::reconcile::{PlanBug, Reservations};

/// Maximum number of runs for which one round searches for the nodes that are free soonest. Each
/// search is a pass over the suitable nodes and their tasks.
const NODE_SEARCHES_MAX: usize = 8;

/// The node for one replica, and when that node has room for it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Opening {
    start: UnixMs,
    node: NodeId,
}

impl Timetable<'_> {
    /// Book nodes for the waiters in queue order, and update their reservations.
    pub(super) fn book_all(
        &mut self,
        mut waiters: Vec<&Waiter<'_>>,
        reservations: &mut Reservations,
    ) {
        waiters.sort_by_key(|waiter| waiter.position);
        reservations.holders.clear();
        let mut searches = 0;
        for waiter in waiters {
            let Some(claim) = reservations.claim_mut(waiter.position) else { continue };
            let has_lanes = claim.lanes > 0;
            let nodes = std::mem::take(&mut claim.nodes);
            let waits_for_quota = has_lanes && nodes.is_empty();
            let mut openings = self.openings_on(&nodes, waiter);
            let start = first_start(&openings);
            let mut awaits = Awaits::Foreseeable;
            if searches < NODE_SEARCHES_MAX && !waits_for_quota && self.may_move(waiter, start) {
                searches += 1;
                let before =
                    if start == UNKNOWN { self.guess_start(&nodes, waiter) } else { start };
                if let Some(sooner) = self.soonest(waiter, before, &nodes) {
                    openings.truncate(openings.len().saturating_sub(sooner.len()));
                    openings.splice(..0, sooner);
                } else if openings.is_empty()
                    && !self.round.view.planted.is(PlanBug::UnknownEndsNotBooked)
                {
                    awaits = Awaits::All;
                    openings = self.least_occupied(waiter).unwrap_or_default();
                }
            }
            claim.expected_start = Some(first_start(&openings)).filter(|start| *start != UNKNOWN);
            for &Opening { node, start } in &openings {
                if has_lanes && awaits == Awaits::Foreseeable && self.share(node, waiter) {
                    claim.nodes.push(node);
                    claim.ready += u32::from(start == self.round.time);
                }
            }
            for together in openings.chunk_by(PartialEq::eq) {
                let Opening { node, start } = together[0];
                self.book(node, waiter, together.len(), start, awaits);
                reservations.hold(node, waiter.position, &waiter.service.name);
            }
        }
    }

    /// Return the openings for a waiter's replicas on the nodes that it has reserved, the earliest
    /// first. A node is left out if a run that is further ahead has moved there.
    fn openings_on(&self, nodes: &[NodeId], waiter: &Waiter<'_>) -> Vec<Opening> {
        if waiter.queued.run == 0 {
            // A service gets no expected start, so nothing backfills its capacity.
            return nodes.iter().map(|&node| Opening { start: UNKNOWN, node }).collect();
        }
        let mut counts: BTreeMap<NodeId, u32> = BTreeMap::new();
        for node in nodes {
            *counts.entry(*node).or_default() += 1;
        }
        let on_nodes =
            counts.into_iter().flat_map(|(node, count)| self.openings(node, waiter, count));
        usable(on_nodes.collect(), waiter).unwrap_or_default()
    }

    fn openings(
        &self,
        node: NodeId,
        waiter: &Waiter<'_>,
        count: u32,
    ) -> impl Iterator<Item = Opening> + use<> {
        let times = self.free_times(node, waiter, count as usize, Awaits::Foreseeable);
        times.into_iter().map(move |FreeTime { start, .. }| Opening { start, node })
    }

    /// Whether other nodes could let a waiter start before `start`.
    fn may_move(&self, Waiter { queued, service, .. }: &Waiter<'_>, start: UnixMs) -> bool {
        let demand = &queued.demand;
        // The search does not count the replicas of the job's other runs towards these limits.
        let is_limited = demand.max_per_node > 0 || demand.max_per_zone > 0;
        queued.run != 0
            && queued.is_unstarted()
            && start > self.round.time
            && (!is_limited || service.slots.is_empty())
            && self.round.fleet.could_ever_hold(demand, queued.needed)
            && !self.round.view.planted.is(PlanBug::ReservationStays)
    }

    /// Estimate when a run without an expected start gets its nodes. Quick tasks without a time
    /// limit may hold those nodes. The run should not then move to a node whose task has a limit of
    /// a week.
    fn guess_start(&self, nodes: &[NodeId], waiter: &Waiter<'_>) -> UnixMs {
        let previous = self.round.view.reservations.claim(waiter.position);
        if previous.is_some_and(|claim| claim.expected_start.is_some()) {
            // An expected start is never given up for a guess.
            return UNKNOWN;
        }
        let occupants = nodes.iter().flat_map(|node| self.occupants_of(*node));
        let displaced = occupants.filter(|occupant| occupant.kept_before.is_none());
        displaced.map(|occupant| occupant.likely_end(self.round.time)).max().unwrap_or(UNKNOWN)
    }

    /// Find the openings with which a run starts soonest, if that is earlier than `before`. The
    /// run's `current` nodes win a tie.
    fn soonest(
        &self,
        waiter: &Waiter<'_>,
        before: UnixMs,
        current: &[NodeId],
    ) -> Option<Vec<Opening>> {
        let needed = waiter.queued.needed;
        let openings = self.nodes_for(waiter).flat_map(|node| self.openings(node, waiter, needed));
        let mut openings: Vec<_> = openings.filter(|opening| opening.start < before).collect();
        let current: BTreeSet<_> = current.iter().copied().collect();
        openings.sort_by_key(|&Opening { start, node }| (start, !current.contains(&node), node));
        self.first_allowed(openings, waiter)
    }

    /// Find openings for a run whose start can't be predicted: those that wait for the fewest lanes.
    /// That number only falls on a booked node, so the booking stays unless another node is emptier.
    fn least_occupied(&self, waiter: &Waiter<'_>) -> Option<Vec<Opening>> {
        let mut times = Vec::new();
        for node in self.nodes_for(waiter) {
            let free = self.free_times(node, waiter, waiter.queued.needed as usize, Awaits::All);
            times.extend(free.into_iter().map(|time| (time, node)));
        }
        times.sort_unstable();
        let openings = times.into_iter().map(|(time, node)| Opening { start: time.start, node });
        self.first_allowed(openings.collect(), waiter)
    }

    fn nodes_for(&self, waiter: &Waiter<'_>) -> impl Iterator<Item = NodeId> {
        let fleet = self.round.fleet;
        let demand = &waiter.queued.demand;
        fleet.nodes_for(demand).filter(move |node| !fleet.is_passed_over(*node, demand))
    }

    /// Return the first openings that the run's constraints allow, if it can start with them.
    fn first_allowed(&self, openings: Vec<Opening>, waiter: &Waiter<'_>) -> Option<Vec<Opening>> {
        let Waiter { queued, service, avoid, .. } = waiter;
        if openings.len() < queued.needed as usize {
            return None;
        }
        // Placing the replicas on empty nodes checks all constraints other than resources.
        let mut empty = self.round.fleet.without_work(false);
        let allowed = openings.into_iter().filter(|opening| {
            empty.place_on(service.id, &queued.demand, opening.node, avoid).is_ok()
        });
        usable(allowed.take(queued.needed as usize).collect(), waiter)
    }
}

/// Sort the openings of a run, and give all those of a gang the latest start. Return `None` if they
/// are too few for the run to start.
fn usable(mut openings: Vec<Opening>, waiter: &Waiter<'_>) -> Option<Vec<Opening>> {
    if waiter.queued.is_gang {
        let latest = openings.iter().map(|opening| opening.start).max()?;
        for opening in &mut openings {
            opening.start = latest;
        }
    }
    openings.sort_unstable();
    (openings.len() >= waiter.queued.needed as usize).then_some(openings)
}

fn first_start(openings: &[Opening]) -> UnixMs {
    openings.first().map_or(UNKNOWN, |opening| opening.start)
}
