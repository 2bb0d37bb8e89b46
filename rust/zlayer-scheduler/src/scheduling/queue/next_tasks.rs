//! Applies the rule of backfill to the next task of each existing lane (a replica that runs a job's
//! tasks one after another).

use std::collections::BTreeSet;

use super::occupant::{Occupant, UNKNOWN};
use super::round::{HeldLane, Round, Waiter};
use super::timetable::{Booking, Timetable};
use crate::reconcile::{PlanBug, Reservations};
use crate::sharing::Allowances;

impl Timetable<'_> {
    /// Close the lanes whose next task could delay a booking. Return the names of their jobs.
    pub(super) fn close_lanes(&mut self, reservations: &mut Reservations) -> BTreeSet<String> {
        let round = self.round;
        let mut concerned = BTreeSet::new();
        for (node, occupants) in &self.occupants {
            let Some(bookings) = self.bookings.get_mut(node) else { continue };
            for occupant in occupants {
                let Occupant { lane, tenure, has_more_tasks, .. } = *occupant;
                let Some(fence) = lane.fence.filter(|_| !lane.stopping) else { continue };
                let is_late = round.view.preparing.contains(&fence)
                    && bookings.iter().any(|booking| has_missed_its_gap(occupant, booking, round));
                // Spare capacity is kept only for a lane that is going to use it.
                let goes_on = has_more_tasks && !reservations.yielding.contains(&fence);
                let mut waiting =
                    bookings.iter_mut().filter(|booking| waits_for(booking, occupant, round));
                let must_close = lane.is_of_array()
                    && !waiting.all(|booking| {
                        goes_on
                            && booking.admit(&lane.spec.place.as_granted(lane.grant), tenure, round)
                    });
                if is_late || must_close {
                    reservations.yielding.insert(fence);
                    reservations.late.extend(is_late.then_some(fence));
                    concerned.insert(lane.service.name.clone());
                }
            }
        }
        concerned
    }

    /// Keep lanes open in reserved capacity while their tasks may backfill. A lane still closes if
    /// a run in `refused` is ahead of it in the queue, and could use the capacity instead.
    pub(super) fn reopen_lanes(
        &self,
        refused: &[Waiter<'_>],
        mut quotas: Allowances,
        reservations: &mut Reservations,
    ) {
        let round = self.round;
        let occupants = self.occupants.values().flatten();
        let displaced = occupants.filter(|occupant| occupant.kept_before.is_none());
        for occupant in displaced.filter(|occupant| occupant.has_more_tasks) {
            let HeldLane { service, spec, run, holder, grant, fence, .. } = *occupant.lane;
            let may_backfill = |tenure| {
                let mut bookings = self.bookings.get(&grant.node).into_iter().flatten();
                bookings.all(|booking| booking.is_vacated_by(tenure, round))
            };
            let could_replace = |Waiter { queued, .. }: &Waiter<'_>| {
                spec.place.covers(&queued.demand)
                    && round.fleet.suits(grant.node, &queued.demand)
                    && may_backfill(queued.tenure)
            };
            let mut ahead = refused
                .iter()
                .take_while(|other| (other.service.id, other.queued.run) != (service.id, run));
            if let Some(fence) = fence
                && (may_backfill(occupant.tenure) || round.view.planted.is(PlanBug::BackfillGoesOn))
                && quotas.places(holder, &spec.place.as_granted(grant)) > 0
                && !ahead.any(could_replace)
            {
                quotas.hold(holder, &spec.place.as_granted(grant), 1);
                reservations.yielding.remove(&fence);
            }
        }
    }
}

/// Whether a booking's start depends on the exit of this lane, which comes later in the
/// queue.
fn waits_for(booking: &Booking, occupant: &Occupant<'_>, round: Round<'_>) -> bool {
    booking.limits_others
        && !occupant.is_ahead_of(booking.position)
        && occupant.end_for(booking.position, round.time) <= booking.start
}

/// Whether a task is too late to end before a booking's start, although it had enough time when it
/// was assigned.
fn has_missed_its_gap(occupant: &Occupant<'_>, booking: &Booking, round: Round<'_>) -> bool {
    let Occupant { started, tenure, .. } = *occupant;
    booking.start != UNKNOWN
        && waits_for(booking, occupant, round)
        && started.is_some_and(|at| at.0.saturating_add(tenure.longest_ms) <= booking.start.0)
        && !booking.is_vacated_by(tenure, round)
}
