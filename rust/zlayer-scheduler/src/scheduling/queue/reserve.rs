//! Decides for which work capacity and quota are reserved.
//!
//! A copy of the fleet and of the quotas is emptied of all lanes (replicas that run a job's tasks),
//! and filled again lane by lane, in queue order. The capacity that a waiting run gets in the copy
//! is reserved for it, and a lane that no longer fits has to close after its task. So later runs
//! use only the capacity that earlier runs leave, and a gang does not starve. A run that would not
//! fit even then reserves nothing here.
//!
//! A reservation stays on its node for as long as it fits there, unless `starts` finds a node that
//! is free sooner. If it followed the best node, any change of a service could move it, and the
//! lanes that closed for it would get their capacity back.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::job::RunRecord;
use zlayer_core::record::NodeId;
use zlayer_core::resources::ServiceId;
use zlayer_core::usage::Account;

use super::backfill::Backfill;
use super::freed_capacity::Place;
use super::line::{Line, Queued, Rest};
use super::occupant::Occupant;
use super::round::{HeldLane, Round, Waiter, held_lanes};
use super::timetable::Timetable;
use crate::placement::Fleet;
use crate::reconcile::{PlanBug, QueuePosition, Reservations};
use crate::sharing::{Allowances, Turns};

/// Maximum length of two lists: the demands that are known not to fit, and the waiting runs for
/// which other runs' replicas may be closed. Both are short because each item is compared with many
/// others.
const COMPARED_MAX: usize = 16;

/// If a run's mean task time is below this, in microseconds, it does not matter which of its
/// replicas makes room for a waiting run.
const SHORT_TASK_MICROS: u64 = 300_000;

/// Divisor for a run's step size. At each turn, the run gets extra lanes (replicas that run tasks):
/// those granted so far, divided by this number. Larger steps save searches, each of which passes
/// over the run's nodes.
const LANES_PER_STEP: u32 = 16;

/// The run or service that an account's next turn in the queue goes to.
struct Current<'a> {
    waiter: Waiter<'a>,
    /// This run's existing replicas that have yet to get their turn, in reverse order for `pop`.
    lanes: Vec<HeldLane<'a>>,
    /// The nodes that the previous round reserved for this run or service, in reverse order for
    /// `pop`.
    kept: Vec<NodeId>,
    /// Number of new replicas for which this round has reserved capacity or quota so far.
    granted: u32,
    /// Number of the `granted` replicas that have to wait for quota.
    over_quota: u32,
}

/// The resource that a run lacks for its first replica. This determines whose replicas could make
/// room.
#[derive(Clone, Copy)]
enum Lack {
    Node,
    ProjectQuota,
    OwnerQuota,
}

/// The copy of the fleet and the quotas that is refilled in queue order.
struct Filling<'a> {
    round: Round<'a>,
    turns: Turns<'a>,
    fleet: Fleet,
    quotas: Allowances,
    /// The actual quota usage plus the reservations so far. A job replica is not counted if it is
    /// stopping, or if runs of the current priority can preempt it.
    unused: Allowances,
    /// Entries that did not fit. A long queue mostly repeats the same demands.
    hopeless: Vec<&'a Queued>,
    /// The entries that have a reservation, in queue order.
    waiters: Vec<Waiter<'a>>,
    /// Runs that have the quota for their first replica, but do not fit beside the work ahead of them.
    blocked: Vec<Waiter<'a>>,
    /// The rank of each job replica that keeps its node, by job and slot. The rank is the number of
    /// the first turn in the queue behind that replica.
    kept_before: BTreeMap<(ServiceId, u32), usize>,
    /// For each entry of `waiters` that waits for its first replica: its index, and what it lacks.
    newcomers: Vec<(usize, Lack)>,
    /// The capacity that is reserved for the entries of `waiters`, in the same order.
    places: Vec<Place<'a>>,
    /// Job replicas whose capacity has been reserved for a waiting run or service.
    displaced: Vec<HeldLane<'a>>,
    reservations: Reservations,
    concerned: BTreeSet<String>,
}

impl Round<'_> {
    /// Compute the reservations. Return them with the names of the services and jobs that have to
    /// act on them.
    pub(in crate::scheduling) fn reserve(self) -> (Reservations, BTreeSet<String>) {
        let mut filling = Filling {
            round: self,
            turns: self.turns(),
            fleet: self.fleet.clone(),
            quotas: self.view.quotas.left.clone(),
            unused: self.view.quotas.left.clone(),
            hopeless: Vec::new(),
            waiters: Vec::new(),
            blocked: Vec::new(),
            kept_before: BTreeMap::new(),
            newcomers: Vec::new(),
            places: Vec::new(),
            displaced: Vec::new(),
            reservations: Reservations::default(),
            concerned: BTreeSet::new(),
        };
        let lanes = self.lanes();
        for HeldLane { service, spec, holder, grant, stopping, .. } in &lanes {
            filling.fleet.release(service.id, &spec.place, grant);
            filling.quotas.release(*holder, &spec.place.as_granted(grant), 1);
            if *stopping {
                filling.unused.release(*holder, &spec.place.as_granted(grant), 1);
            }
        }
        filling.fill_levels(&lanes);
        filling.finish(&lanes)
    }
}

impl<'a> Filling<'a> {
    /// Complete the reservations with their expected starts, preemptions and backfill.
    fn finish(self, lanes: &'a [HeldLane<'a>]) -> (Reservations, BTreeSet<String>) {
        let Self { round, waiters, mut reservations, mut concerned, .. } = self;
        let leaving = self.displaced.iter().chain(lanes.iter().filter(|lane| lane.stopping));
        let rank = |lane: &HeldLane<'_>| self.kept_before.get(&(lane.service.id, lane.slot));
        let kept = lanes.iter().filter(|lane| rank(lane).is_some());
        round.mark_occupied(self.fleet, leaving, kept, &waiters, self.places, &mut reservations);
        if !round.queue.allows_backfill() && self.blocked.is_empty() {
            round.preempt(lanes, &waiters, &mut reservations, &mut concerned);
            return (reservations, concerned);
        }
        let occupants = lanes.iter().map(|lane| Occupant::new(round, lane, rank(lane).copied()));
        let mut timetable = Timetable::new(round, occupants);
        timetable.book_all(waiters.iter().chain(&self.blocked).collect(), &mut reservations);
        concerned.extend(timetable.close_lanes(&mut reservations));
        let closed = round.preempt(lanes, &waiters, &mut reservations, &mut concerned);
        if !timetable.bookings.is_empty() {
            let backfill = Backfill {
                timetable: &mut timetable,
                reservations: &mut reservations,
                concerned: &mut concerned,
                fleet: round.fleet.clone(),
                quotas: [self.quotas.clone(), self.unused],
                closed,
                refused: Vec::new(),
            };
            let refused = backfill.run(self.turns);
            timetable.reopen_lanes(&refused, self.quotas, &mut reservations);
        }
        (reservations, concerned)
    }

    /// Give turns to the services, then to each priority. A run does not wait for quota that it can
    /// get by preemption.
    fn fill_levels(&mut self, lanes: &[HeldLane<'_>]) {
        let levels = &self.round.queue.levels;
        if let Some(services) = levels.get(&None) {
            self.fill(services);
        }
        let running = lanes.iter().filter(|lane| !lane.stopping);
        let mut preemptible: Vec<_> =
            running.filter_map(|lane| Some((lane.priority_if_preemptible()?, lane))).collect();
        preemptible.sort_by_key(|(priority, _)| *priority);
        for (_, lane) in &preemptible {
            self.unused.release(lane.holder, &lane.spec.place.as_granted(lane.grant), 1);
        }
        for (priority, level) in levels {
            let Some(Reverse(priority)) = *priority else { continue };
            while let Some((_, lane)) =
                preemptible.pop_if(|(lane_priority, _)| *lane_priority >= priority)
            {
                self.unused.hold(lane.holder, &lane.spec.place.as_granted(lane.grant), 1);
            }
            self.fill(level);
        }
    }

    /// Give turns to the accounts of one priority, until no account wants another.
    fn fill(&mut self, level: &'a BTreeMap<Account, Line>) {
        let mut lines = BTreeMap::new();
        for (account, line) in level {
            let owner = self.turns.owner(account);
            let mut rest = line.whole();
            if let Some(current) = self.open_next(owner, line, &mut rest) {
                self.enter(owner, &current);
                lines.insert(owner, (current, line, rest));
            }
        }
        while let Some(owner) = self.turns.take() {
            let Some((current, line, rest)) = lines.get_mut(&owner) else { continue };
            if !self.take_turn(owner, current) {
                let Some(next) = self.open_next(owner, line, rest) else { continue };
                *current = next;
            }
            self.enter(owner, current);
        }
    }

    fn enter(&mut self, owner: usize, Current { waiter, lanes, .. }: &Current<'a>) {
        self.turns.enter(owner, waiter.queued.age, lanes.last().map(|lane| &lane.spec.place));
    }

    /// Find the next entry in an account's queue that can use a turn.
    fn open_next(
        &mut self,
        owner: usize,
        line: &'a Line,
        rest: &mut Rest<'a>,
    ) -> Option<Current<'a>> {
        let mut visits = 0;
        loop {
            let (key, queued) = rest.next()?;
            if let Some(current) = self.open(owner, queued) {
                return Some(current);
            }
            visits += 1;
            if visits > line.skip_cost() {
                let (after, skipped) = line.skip(key, |queued| self.is_hopeless(queued));
                *rest = after;
                visits = 0;
                // An owner is charged only for its largest skipped run, so one entry can stand for
                // each group of equal demands.
                for queued in skipped {
                    self.pass_over(owner, queued);
                }
            }
        }
    }

    /// Gather what a queue entry needs for its turns; `None` if it can't use a turn.
    fn open(&mut self, owner: usize, queued: &'a Queued) -> Option<Current<'a>> {
        if !queued.has_turn {
            return None;
        }
        if queued.is_unstarted() && self.is_hopeless(queued) {
            self.pass_over(owner, queued);
            return None;
        }
        let (service, memory) = self.round.find(&queued.name)?;
        // A gang that starts again replaces its old replicas, so it needs no capacity in addition
        // to theirs.
        let stays = |lane: &HeldLane<'_>| {
            lane.run == queued.run && !lane.stopping && (!queued.is_gang || queued.missing == 0)
        };
        let mut lanes: Vec<_> = held_lanes(service, memory).filter(stays).collect();
        lanes.reverse();
        let position = QueuePosition::of(service, queued.run);
        let before = self.round.view.reservations.claim(position);
        let kept = before.iter().flat_map(|claim| claim.nodes.iter().rev()).copied().collect();
        let mut avoid = memory.avoid(queued.run, self.round.now);
        // A run that has the quota for some whole nodes must not wait for larger ones.
        let holder = queued.account.holder();
        if self.unused.places(holder, &self.round.charged(queued)) >= queued.needed {
            avoid.extend(self.unused.oversized_nodes(
                holder,
                &queued.demand,
                queued.needed,
                self.round.fleet,
            ));
        }
        let waiter = Waiter { queued, service, position, avoid };
        Some(Current { waiter, lanes, kept, granted: 0, over_quota: 0 })
    }

    fn is_hopeless(&self, queued: &Queued) -> bool {
        let Queued { account, demand, needed, .. } = queued;
        let is_smaller = |other: &&Queued| other.needed <= *needed && demand.implies(&other.demand);
        self.hopeless.iter().any(is_smaller)
            || self.quotas.places(account.holder(), &self.round.charged(queued)) < *needed
    }

    fn pass_over(&mut self, owner: usize, queued: &Queued) {
        if queued.run != 0 && !self.round.view.planted.is(PlanBug::PassingOverIsFree) {
            self.turns.pass_over(owner, &queued.demand, queued.needed);
        }
    }

    /// Use one turn of a queue entry: keep one of its existing replicas, or else reserve capacity
    /// for new ones. Return whether the entry wants another turn.
    fn take_turn(&mut self, owner: usize, current: &mut Current<'a>) -> bool {
        let queued = current.waiter.queued;
        if let Some(lane) = current.lanes.pop() {
            let stays = self.keep(&lane);
            if stays {
                self.turns.charge(owner, &queued.demand.as_granted(lane.grant), 1);
            }
            if !queued.is_gang && (!stays || self.could_make_room(&lane)) {
                self.reservations.yielding.extend(lane.fence);
                self.concerned.insert(lane.service.name.clone());
            }
            if !current.lanes.is_empty() || queued.missing > 0 {
                return true;
            }
        }
        if current.granted == 0 {
            current.waiter.position = self.reservations.give_turn(current.waiter.position);
        }
        let mut wanted = queued.missing - current.granted;
        if wanted == 0 {
            return false;
        }
        if !queued.is_gang && !self.turns.is_empty() {
            wanted = wanted.min(1 + current.granted / LANES_PER_STEP);
        }
        let granted = if self.is_hopeless(queued) { 0 } else { self.grant(current, wanted) };
        current.granted += granted;
        if current.granted + queued.held == 0 {
            self.pass_over(owner, queued);
        } else if queued.run != 0 {
            self.turns.charge(owner, &queued.demand, granted);
        }
        granted == wanted && current.granted < queued.missing
    }

    /// Put a job's replica back on its node in the copy of the fleet; return whether capacity and
    /// quota are left for it.
    fn keep(&mut self, lane: &HeldLane<'a>) -> bool {
        let HeldLane { service, spec, holder, grant, .. } = lane;
        if !self.reservations.holders.contains_key(&grant.node) {
            self.fleet.hold(service.id, &spec.place, grant);
        } else if !self.fleet.hold_if_free(service.id, &spec.place.as_granted(grant), grant.node) {
            self.displaced.push(lane.clone());
            return false;
        }
        self.kept_before.insert((service.id, lane.slot), self.reservations.claims.len());
        let is_allowed = self.quotas.places(*holder, &spec.place.as_granted(grant)) > 0;
        self.quotas.hold(*holder, &spec.place.as_granted(grant), is_allowed.into());
        is_allowed
    }

    /// Whether a waiting run that is ahead in the queue could start with the resources of this job
    /// replica. It is unknown which task ends next, so all such replicas get no further task until
    /// that run has started.
    fn could_make_room(&self, lane: &HeldLane<'_>) -> bool {
        let HeldLane { spec, holder, grant, .. } = lane;
        let mean = lane.run_record().and_then(RunRecord::mean_micros);
        let could_start = |&(index, lack): &(usize, Lack)| {
            let Waiter { queued, avoid, .. } = &self.waiters[index];
            spec.place.covers(&queued.demand)
                && self.fleet.suits(grant.node, &queued.demand)
                && !avoid.contains_key(&grant.node)
                && match lack {
                    Lack::Node => true,
                    Lack::ProjectQuota => queued.account.project == holder.project,
                    Lack::OwnerQuota => queued.account.holder() == *holder,
                }
        };
        mean.is_none_or(|mean| mean >= SHORT_TASK_MICROS) && self.newcomers.iter().any(could_start)
    }

    /// Reserve capacity for up to `wanted` more replicas, and return their number.
    ///
    /// Replicas that have to wait for quota reserve only quota, and no node. They may wait for
    /// hours, and other projects can use the nodes meanwhile.
    fn grant(&mut self, current: &mut Current<'a>, wanted: u32) -> u32 {
        let Waiter { queued, service, position, ref avoid } = current.waiter;
        let id = service.id;
        let name = &service.name;
        let demand = &queued.demand;
        let holder = queued.account.holder();
        let charged = &*self.round.charged(queued);
        let allowed = self.quotas.places(holder, charged);
        let asked = wanted.min(allowed) + current.over_quota;
        let mut grants = Vec::new();
        while grants.len() < asked as usize
            && let Some(node) = current.kept.pop()
        {
            if !self.fleet.is_passed_over(node, demand) {
                grants.extend(self.fleet.place_on(id, demand, node, avoid).ok());
            }
        }
        grants.extend(self.fleet.place(id, demand, asked - grants.len() as u32, avoid));
        let whole = |count: u32| if count < queued.needed { 0 } else { count };
        let granted = whole((grants.len() as u32).saturating_sub(current.over_quota));
        let placed = whole(granted.min(self.unused.places(holder, charged)));
        for grant in grants.drain(placed as usize..) {
            self.fleet.release(id, demand, &grant);
        }
        if granted == 0 {
            if avoid.is_empty() && current.over_quota == 0 {
                self.mark_hopeless(queued);
            }
            let has_quota = self.unused.places(holder, charged) >= queued.needed;
            if current.granted + queued.held == 0 && has_quota {
                self.blocked.push(current.waiter.clone());
            }
            return 0;
        }
        current.over_quota += granted - placed;
        self.quotas.hold(holder, charged, granted);
        self.unused.hold(holder, charged, placed);
        self.reservations.add(position, name, granted, grants.iter().map(|grant| grant.node));
        self.places.extend(grants.into_iter().map(|grant| Place { position, demand, grant }));
        if allowed < u32::MAX {
            let first = self.reservations.quota_holders.entry(holder.project.to_owned());
            first.or_insert_with(|| (position, name.clone()));
        }
        if current.granted == 0 {
            let is_newcomer = queued.held == 0 && queued.needed == 1 && demand.has_resources();
            if is_newcomer && self.newcomers.len() < COMPARED_MAX {
                let lack = match placed {
                    0 if self.unused.is_owner_full(holder, charged) => Lack::OwnerQuota,
                    0 => Lack::ProjectQuota,
                    _ => Lack::Node,
                };
                self.newcomers.push((self.waiters.len(), lack));
            }
            self.waiters.push(current.waiter.clone());
            self.concerned.insert(name.clone());
        }
        granted
    }

    fn mark_hopeless(&mut self, queued: &'a Queued) {
        self.hopeless
            .retain(|other| other.needed < queued.needed || !other.demand.implies(&queued.demand));
        self.hopeless.insert(0, queued);
        self.hopeless.truncate(COMPARED_MAX);
    }
}
