//! Lets waiting runs use capacity that is free now, if they delay no reservation.
//!
//! The runs are tried in queue order on a copy of the fleet. A run that fits gets the nodes on
//! which it may start, and that permission lasts until the next round.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::record::NodeId;
use zlayer_core::resources::Allocation;
use zlayer_core::usage::Account;

use super::line::{Line, Queued};
use super::round::Waiter;
use super::timetable::{Booking, Timetable};
use crate::placement::{Avoid, Fleet};
use crate::reconcile::{QueuePosition, Reservations};
use crate::sharing::{Allowances, Turns};

/// A round stops trying to backfill after this many runs were refused. A run does not count if it
/// is at least as large and as long as a run that was already refused.
const REFUSED_MAX: usize = 100;

/// One pass of backfill over the queue.
pub(super) struct Backfill<'a, 'b> {
    pub(super) timetable: &'b mut Timetable<'a>,
    pub(super) reservations: &'b mut Reservations,
    pub(super) concerned: &'b mut BTreeSet<String>,
    /// The fleet as it is now, plus the replicas that this pass has allowed.
    pub(super) fleet: Fleet,
    /// The quota that is not reserved, and the quota that is not in use. A run needs both.
    pub(super) quotas: [Allowances; 2],
    /// Nodes on which tasks are being preempted. The freed capacity is for the preempting runs.
    pub(super) closed: Vec<NodeId>,
    /// The runs that found too little capacity, in queue order.
    pub(super) refused: Vec<Waiter<'a>>,
}

impl<'a> Backfill<'a, '_> {
    /// Try the waiting runs, and return those that found too little capacity, in queue order.
    pub(super) fn run(mut self, mut turns: Turns<'a>) -> Vec<Waiter<'a>> {
        for (priority, level) in &self.timetable.round.queue.levels {
            if priority.is_some() && self.refused.len() < REFUSED_MAX {
                self.try_level(level, &mut turns);
            }
        }
        self.refused
    }

    fn try_level(&mut self, level: &'a BTreeMap<Account, Line>, turns: &mut Turns<'a>) {
        let mut lines = BTreeMap::new();
        for (account, line) in level {
            let candidates = line.backfill_candidates();
            if let Some((age, _)) = candidates.first() {
                let owner = turns.owner(account);
                turns.enter(owner, *age, None);
                lines.insert(owner, (line, candidates));
            }
        }
        while self.refused.len() < REFUSED_MAX
            && let Some(owner) = turns.take()
        {
            let Some((line, candidates)) = lines.get_mut(&owner) else { continue };
            let Some(key) = candidates.pop_first() else { continue };
            if let Some(queued) = line.get(key)
                && let Some(lanes) = self.try_run(queued)
            {
                turns.charge(owner, &queued.demand, lanes);
                candidates.extend(line.next_alike(key));
            }
            if let Some((age, _)) = candidates.first() {
                turns.enter(owner, *age, None);
            }
        }
    }

    /// Let a run start as many lanes (replicas that run tasks) as possible without delaying a
    /// reservation, and return their number. Return `None` if a later run of the same size and
    /// length can't start either.
    fn try_run(&mut self, queued: &'a Queued) -> Option<u32> {
        let round = self.timetable.round;
        let Queued { demand, account, needed, .. } = queued;
        let holder = account.holder();
        let claim = self.reservations.claims.get(&(queued.age.1, queued.run));
        let (claimed, ready) = claim.map_or((0, 0), |claim| (claim.lanes, claim.ready));
        if ready >= queued.missing {
            return Some(0);
        }
        let charged = &*round.charged(queued);
        let unreserved = self.quotas.iter().map(|quota| quota.places(holder, charged)).min()?;
        let allowed =
            unreserved.saturating_add(claimed).min(round.view.quotas.left.places(holder, charged));
        let wanted = queued.missing.min(allowed).saturating_sub(ready);
        if wanted < *needed || claim.is_none() && self.is_ruled_out(queued) {
            return None;
        }
        let Some((service, memory)) = round.find(&queued.name) else { return Some(0) };
        let position = self.reservations.with_turn(QueuePosition::of(service, queued.run));
        let mut avoid = memory.avoid(queued.run, round.now);
        avoid.extend(round.view.quotas.left.oversized_nodes(holder, demand, *needed, round.fleet));
        let waiter = Waiter { queued, service, position, avoid };
        if !round.is_ready(&waiter) {
            return Some(0);
        }
        let nodes = self.place(&waiter, wanted, ready > 0);
        let lanes = nodes.len() as u32;
        if lanes > 0 {
            for quota in &mut self.quotas {
                quota.hold(holder, charged, (ready + lanes).saturating_sub(claimed));
            }
            self.reservations.allow_backfill(position, nodes);
            self.concerned.insert(service.name.clone());
        }
        let rules_out_others = lanes == 0 && is_typical(&waiter);
        self.refused.extend((lanes < wanted).then_some(waiter));
        (!rules_out_others).then_some(lanes)
    }

    /// Whether a run that is neither larger nor longer has already been refused.
    fn is_ruled_out(&self, queued: &Queued) -> bool {
        self.refused.iter().any(|refused| {
            refused.queued.needed <= queued.needed
                && refused.queued.tenure.is_within(queued.tenure)
                && queued.demand.implies(&refused.queued.demand)
                && is_typical(refused)
        })
    }

    /// Find nodes for up to `wanted` lanes; none unless they are enough for the run to start.
    ///
    /// # Arguments
    /// * `is_starting` - the run also starts lanes in its own reservation now.
    fn place(&mut self, waiter: &Waiter<'_>, wanted: u32, is_starting: bool) -> Vec<NodeId> {
        let Waiter { queued, service, position, .. } = *waiter;
        let round = self.timetable.round;
        let demand = &queued.demand;
        // An array's turn is that of its first new lane. Its other lanes come after all bookings.
        let has_one_turn = queued.held == 0 && queued.missing == queued.needed;
        let must_respect = |booking: &Booking| {
            if booking.position == position {
                is_starting && booking.start == round.time
            } else {
                booking.position < position || !has_one_turn
            }
        };
        let mut avoid = waiter.avoid.clone();
        avoid.extend(self.closed.iter().map(|node| (*node, Avoid::FOR_THE_RUN)));
        // Rule out in advance the nodes that admit no lane at all, which saves a search for each.
        for (node, bookings) in &self.timetable.bookings {
            let mut respected = bookings.iter().filter(|booking| must_respect(booking));
            if !respected.all(|booking| booking.could_admit(demand, queued.tenure, round)) {
                avoid.insert(*node, Avoid::FOR_THE_RUN);
            }
        }
        let mut grants: Vec<Allocation> = Vec::new();
        let mut changed: BTreeMap<NodeId, Vec<Booking>> = BTreeMap::new();
        let mut searches_again = true;
        while std::mem::take(&mut searches_again) {
            for grant in self.fleet.place(service.id, demand, wanted - grants.len() as u32, &avoid)
            {
                let node = grant.node;
                let bookings = changed.get(&node).or_else(|| self.timetable.bookings.get(&node));
                let mut bookings = bookings.cloned().unwrap_or_default();
                let mut respected = bookings.iter_mut().filter(|booking| must_respect(booking));
                if respected.all(|booking| booking.admit(demand, queued.tenure, round)) {
                    changed.insert(node, bookings);
                    grants.push(grant);
                } else {
                    self.fleet.release(service.id, demand, &grant);
                    avoid.insert(node, Avoid::FOR_THE_RUN);
                    searches_again = true;
                }
            }
        }
        if grants.len() < queued.needed as usize {
            for grant in &grants {
                self.fleet.release(service.id, demand, grant);
            }
            return Vec::new();
        }
        self.timetable.bookings.extend(changed);
        grants.into_iter().map(|grant| grant.node).collect()
    }
}

/// Whether a run's placement depends only on its size and length. If so, its result also applies to
/// similar runs.
fn is_typical(waiter: &Waiter<'_>) -> bool {
    waiter.avoid.is_empty() && waiter.queued.is_unstarted()
}
