//! For each node, when its tasks end and when the runs that have reserved it will start.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;
use zlayer_core::resources::Demand;
use zlayer_core::time::UnixMs;

use super::occupant::{Occupant, UNKNOWN, any_moment};
use super::preempt::MIN_RUN_MS;
use super::round::{Round, Waiter};
use super::tenure::Tenure;
use crate::placement::NodeCopy;
use crate::reconcile::{PlanBug, QueuePosition};
use crate::scheduling::next_reconcile::PLACEMENT_RETRY_MS;

/// Maximum delay between allowing a task and its start, in milliseconds. It covers the time until
/// the next round, plus a second for that round's decision to reach the worker.
const START_DELAY_MS: u64 = PLACEMENT_RETRY_MS + 1_000;

/// A reservation on one node, with its expected start.
#[derive(Clone)]
pub(super) struct Booking {
    pub(super) position: QueuePosition,
    pub(super) start: UnixMs,
    /// The resources that remain free at `start`, after subtracting this booking and earlier
    /// bookings in the queue.
    pub(super) spare: NodeCopy,
    /// Whether later runs are limited to `spare`. If not, the start is unknown, and `reserve` has
    /// already divided the node between them and this booking.
    pub(super) limits_others: bool,
}

/// When a node has room for one replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FreeTime {
    pub(super) start: UnixMs,
    /// Number of lanes that have to end first.
    pub(super) awaited: usize,
}

/// Which lanes a search for room may wait for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Awaits {
    /// Those whose end is known, and those that have to make way for the waiter.
    Foreseeable,
    /// Also those ahead of the waiter whose end is unknown.
    All,
}

impl Booking {
    /// Whether a task that starts now is out of the way at the booking's start, because it has
    /// ended or can be preempted by then. This is the rule of backfill.
    pub(super) fn is_vacated_by(&self, tenure: Tenure, round: Round<'_>) -> bool {
        let left_ms = self.start.0.saturating_sub(round.time.0).saturating_sub(START_DELAY_MS);
        let planted = round.view.planted;
        let longest_ms = match tenure.longest_ms {
            ms if planted.is(PlanBug::BackfillOverruns) => ms / 2,
            ms => ms,
        };
        let is_preempted = tenure.is_preempted_by(self.position)
            || planted.is(PlanBug::EqualsBackfill) && tenure.is_preemptible();
        self.start != UNKNOWN && longest_ms <= left_ms || is_preempted && MIN_RUN_MS <= left_ms
    }

    /// Whether a task that starts now is out of the way in time, or fits into the spare capacity.
    pub(super) fn could_admit(&self, demand: &Demand, tenure: Tenure, round: Round<'_>) -> bool {
        // If a run waits only for tasks to stop, those tasks may still hold the capacity that
        // counts as spare. New tasks would take the run's free capacity instead, and a stream of
        // them would keep the run waiting for ever.
        let has_spare = self.limits_others && self.start != any_moment(round.time);
        self.is_vacated_by(tenure, round) || has_spare && self.spare.fits(demand)
    }

    /// Let a task start now if that does not delay the booking, and return whether it may. A task
    /// that is still there at the booking's start is deducted from the spare capacity.
    pub(super) fn admit(&mut self, demand: &Demand, tenure: Tenure, round: Round<'_>) -> bool {
        self.could_admit(demand, tenure, round)
            && (self.is_vacated_by(tenure, round) || self.spare.set_aside(demand))
    }
}

/// The lanes (replicas that run tasks) and the bookings of all nodes.
///
/// A booking has no end, so each resource is booked for at most one run.
pub(super) struct Timetable<'a> {
    pub(super) round: Round<'a>,
    pub(super) occupants: BTreeMap<NodeId, Vec<Occupant<'a>>>,
    /// The bookings of each node, in queue order.
    pub(super) bookings: BTreeMap<NodeId, Vec<Booking>>,
    /// The resources of each booked node, with those of its lanes and of its bookings all held.
    booked: BTreeMap<NodeId, NodeCopy>,
}

impl<'a> Timetable<'a> {
    pub(super) fn new(round: Round<'a>, all: impl Iterator<Item = Occupant<'a>>) -> Self {
        let mut occupants: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for occupant in all {
            occupants.entry(occupant.lane.grant.node).or_default().push(occupant);
        }
        Self { round, occupants, bookings: BTreeMap::new(), booked: BTreeMap::new() }
    }

    pub(super) fn occupants_of(&self, node: NodeId) -> &[Occupant<'a>] {
        self.occupants.get(&node).map_or(&[], Vec::as_slice)
    }

    fn copy(&self, node: NodeId) -> Option<NodeCopy> {
        self.booked.get(&node).cloned().or_else(|| self.round.fleet.copy_node(node))
    }

    /// Return when a node will have room for each of `count` replicas, in ascending order. The list
    /// is shorter if too much is held by services, by bookings, and by lanes that it does not await.
    pub(super) fn free_times(
        &self,
        node: NodeId,
        waiter: &Waiter<'_>,
        count: usize,
        awaits: Awaits,
    ) -> Vec<FreeTime> {
        let now = self.round.time;
        let mut times = Vec::new();
        let Some(mut copy) = self.copy(node) else { return times };
        let occupants = self.occupants_of(node).iter();
        let mut ends: Vec<_> = occupants
            .map(|occupant| (occupant.end_for(waiter.position, now), occupant))
            .filter(|(end, occupant)| {
                awaits == Awaits::All || *end != UNKNOWN || !occupant.is_ahead_of(waiter.position)
            })
            .collect();
        ends.sort_by_key(|(end, _)| *end);
        let mut ends = ends.into_iter();
        let mut time = FreeTime { start: now, awaited: 0 };
        while times.len() < count {
            if copy.take(&waiter.queued.demand).is_some() {
                times.push(time);
            } else if let Some((end, Occupant { lane, .. })) = ends.next() {
                copy.release(&lane.spec.place, lane.grant);
                time = FreeTime { start: end, awaited: time.awaited + 1 };
            } else {
                break;
            }
        }
        times
    }

    /// Book a node for `count` replicas that start together.
    pub(super) fn book(
        &mut self,
        node: NodeId,
        waiter: &Waiter<'_>,
        count: usize,
        start: UnixMs,
        awaits: Awaits,
    ) {
        let Waiter { queued, position, .. } = *waiter;
        let Some(mut booked) = self.copy(node) else { return };
        let mut spare = booked.clone();
        for occupant in self.occupants_of(node) {
            if occupant.end_for(position, self.round.time) <= start {
                spare.release(&occupant.lane.spec.place, occupant.lane.grant);
            }
        }
        for grant in (0..count).map_while(|_| spare.take(&queued.demand)) {
            booked.hold(&queued.demand, &grant);
        }
        if awaits == Awaits::All {
            // The start may come at any time, so the tasks of later runs use up the spare capacity.
            // `close_lanes` deducts the lanes that go on to another task.
            let soon = any_moment(self.round.time);
            for occupant in self.occupants_of(node) {
                let stays = !occupant.is_ahead_of(position) && !occupant.has_more_tasks;
                let end = occupant.end_for(position, self.round.time);
                if stays && soon < end && end <= start {
                    spare.hold(&occupant.lane.spec.place, occupant.lane.grant);
                }
            }
        }
        self.booked.insert(node, booked);
        let limits_others = start != UNKNOWN || awaits == Awaits::All;
        let booking = Booking { position, start, spare, limits_others };
        self.bookings.entry(node).or_default().push(booking);
    }

    /// Deduct one replica of a waiter from the spare capacity of the node's bookings. Only bookings
    /// that are ahead of the waiter and limit others count. Return whether each had
    /// enough spare capacity.
    pub(super) fn share(&mut self, node: NodeId, waiter: &Waiter<'_>) -> bool {
        let demand = &waiter.queued.demand;
        let now = self.round.time;
        let bookings = self.bookings.get_mut(&node).into_iter().flatten();
        bookings.filter(|booking| booking.position < waiter.position && booking.limits_others).all(
            |Booking { start, spare, .. }| {
                // A run that starts now chooses its devices first, as the copy assumes.
                if *start == now { spare.take(demand).is_some() } else { spare.set_aside(demand) }
            },
        )
    }
}
