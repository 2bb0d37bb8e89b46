//! Decides which tasks are stopped for runs with a higher priority.
//!
//! In a copy of the fleet, a waiting run first takes the room that is free or about to be. Then
//! preemptible lanes (replicas that run a job's tasks) are taken out, the lowest priority and the
//! youngest first, until it fits. Lanes that still fit afterwards keep running. If the run does not
//! fit at all, no lane is stopped.
//!
//! Priorities only fall along a chain of preemptions, and the freed capacity is reserved for the
//! preempting run. So preemption terminates.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::record::NodeId;
use zlayer_core::resources::Allocation;

use super::round::{HeldLane, Round, Waiter};
use crate::placement::{Avoid, Fleet};
use crate::reconcile::{PlanBug, Reservations};
use crate::sharing::Allowances;

/// Time for which a job's replica runs before it can be preempted, in milliseconds. A program has
/// set up its signal handlers by then.
pub const MIN_RUN_MS: u64 = 10_000;

/// Maximum number of waiting runs for which one round searches for replicas to preempt. Each search
/// may cost a pass over all preemptible replicas.
const SEARCHES_MAX: usize = 64;

/// A priority, and the replicas that are preempted together: one replica of an array job, or all
/// replicas of a gang.
type Victim<'a> = (i32, Vec<&'a HeldLane<'a>>);

/// A copy of the fleet and the quotas, as they will be once the stopped job replicas have ended.
struct Trial {
    fleet: Fleet,
    quotas: Allowances,
}

/// The capacity that one waiting run gets in a [`Trial`].
struct Attempt<'a> {
    waiter: &'a Waiter<'a>,
    wanted: usize,
    avoid: BTreeMap<NodeId, Avoid>,
    /// For each node that is reserved for work ahead of this run in the queue, the number of
    /// replicas that the run may still start there.
    shares: BTreeMap<NodeId, u32>,
    grants: Vec<Allocation>,
}

impl Round<'_> {
    /// Choose the job replicas to preempt, record them in `reservations`, and move the waiting
    /// runs' reservations to those replicas' nodes. Add the names of the affected jobs to
    /// `concerned`, and return those nodes.
    pub(super) fn preempt(
        self,
        lanes: &[HeldLane<'_>],
        waiters: &[Waiter<'_>],
        reservations: &mut Reservations,
        concerned: &mut BTreeSet<String>,
    ) -> Vec<NodeId> {
        let mut victims = self.victims(lanes);
        let is_above = |waiter: &Waiter<'_>, low: i32| {
            let is_lax = self.view.planted.is(PlanBug::EqualsPreempted);
            waiter
                .position
                .priority()
                .is_some_and(|priority| priority > low || is_lax && priority == low)
        };
        // The capacity of replicas that earlier rounds have preempted stays reserved until all of
        // those replicas have ended.
        let stopping = lanes.iter().filter(|lane| lane.stopping);
        let ending = stopping.filter_map(HeldLane::priority_if_preemptible).min();
        let lowest = victims.first().map(|victim| victim.0).into_iter().chain(ending).min();
        let last = lowest.and_then(|low| waiters.iter().rposition(|waiter| is_above(waiter, low)));
        let Some(last) = last else { return Vec::new() };
        let mut trial = self.trial(lanes);
        let mut served = Vec::new();
        for waiter in
            waiters[..=last].iter().filter(|waiter| self.is_ready(waiter)).take(SEARCHES_MAX)
        {
            let mut attempt = Attempt::new(waiter, reservations);
            let mut taken = 0;
            while !attempt.fill(&mut trial)
                && let Some((_, lanes)) =
                    victims.get(taken).filter(|victim| is_above(waiter, victim.0))
            {
                trial.release(lanes);
                taken += 1;
            }
            let fits = attempt.grants.len() >= waiter.queued.needed as usize;
            if !fits && !self.view.planted.is(PlanBug::PreemptedInVain) {
                attempt.undo(&mut trial);
            }
            let before = victims.len();
            for index in (0..taken).rev() {
                if !trial.put_back(&victims[index].1, &attempt) {
                    let (_, lanes) = victims.remove(index);
                    reservations.preempted.extend(lanes.iter().filter_map(|lane| lane.fence));
                    concerned.insert(lanes[0].service.name.clone());
                }
            }
            if victims.len() < before || fits && ending.is_some_and(|low| is_above(waiter, low)) {
                served.push(waiter.position);
                let nodes = attempt.grants.iter().map(|grant| grant.node);
                reservations.move_to(waiter.position, &waiter.service.name, nodes);
            }
        }
        reservations.make_exclusive(&served);
        let claims = served.iter().filter_map(|position| reservations.claim(*position));
        claims.flat_map(|claim| claim.nodes.iter().copied()).collect()
    }

    /// Create the copy of the fleet on which preemptions are tried. In it, services take back the
    /// capacity that they have just freed, and stopping job replicas have ended.
    fn trial(self, lanes: &[HeldLane<'_>]) -> Trial {
        let mut trial = Trial { fleet: self.fleet.clone(), quotas: self.view.quotas.left.clone() };
        for (account, queued) in self.queue.entries().take_while(|(_, queued)| queued.run == 0) {
            let (_, service, _) = queued.age;
            for home in
                queued.awaited_homes.iter().filter(|home| !self.fleet.has_reserved(service, **home))
            {
                if trial.fleet.place_on(service, &queued.demand, *home, &BTreeMap::new()).is_ok() {
                    trial.quotas.hold(account.holder(), &queued.demand, 1);
                }
            }
        }
        lanes.iter().filter(|lane| lane.stopping).for_each(|lane| trial.release(&[lane]));
        trial
    }

    /// Return the job replicas that may be preempted, in the order in which they are chosen.
    fn victims<'a>(self, lanes: &'a [HeldLane<'a>]) -> Vec<Victim<'a>> {
        let mut groups: BTreeMap<_, Victim<'a>> = BTreeMap::new();
        for lane in lanes.iter().filter(|lane| !lane.stopping) {
            if let Some(job) = lane.spec.job.as_ref().filter(|job| job.preemptible) {
                let key = (lane.service.id, lane.run, lane.fence.filter(|_| !job.gang));
                groups.entry(key).or_insert((job.priority, Vec::new())).1.push(lane);
            }
        }
        let has_run = |lane: &&HeldLane<'_>| {
            let seen = lane.fence.and_then(|fence| self.view.replicas.get(&fence));
            seen.is_some_and(|seen| self.now.since(seen.placed) >= MIN_RUN_MS)
                || self.view.planted.is(PlanBug::PreemptedAtOnce)
        };
        let mut victims: Vec<_> = groups.into_values().collect();
        victims.retain(|(_, lanes)| lanes.iter().all(has_run));
        victims.sort_by_key(|(priority, lanes)| (*priority, Reverse(lanes[0].fence)));
        victims
    }

    /// Whether a waiter would start if it had capacity. A gang keeps its reservation between two
    /// attempts.
    pub(super) fn is_ready(self, Waiter { queued, service, .. }: &Waiter<'_>) -> bool {
        let run = service.job.as_ref().and_then(|job| job.runs.get(&queued.run));
        !queued.is_gang || run.is_some_and(|run| run.pending.ready(self.time) >= queued.needed)
    }
}

impl Trial {
    fn release(&mut self, lanes: &[&HeldLane<'_>]) {
        for HeldLane { service, spec, holder, grant, .. } in lanes {
            self.fleet.release(service.id, &spec.place, grant);
            self.quotas.release(*holder, &spec.place.as_granted(grant), 1);
        }
    }

    /// Put the replicas of a preemption candidate back into the trial, unless `attempt` needs the
    /// resources of one of them. Return whether they were put back.
    fn put_back(&mut self, lanes: &[&HeldLane<'_>], attempt: &Attempt<'_>) -> bool {
        let Waiter { queued, .. } = attempt.waiter;
        for (index, HeldLane { service, spec, holder, grant, .. }) in lanes.iter().enumerate() {
            let lacks_room = !self.fleet.is_free(&spec.place, grant)
                && attempt.grants.iter().any(|new| new.node == grant.node);
            self.fleet.hold(service.id, &spec.place, grant);
            self.quotas.hold(*holder, &spec.place.as_granted(grant), 1);
            let lacks_quota = !attempt.grants.is_empty()
                && queued.account.project == holder.project
                && self.quotas.is_exceeded(
                    queued.account.holder(),
                    &queued.demand.as_granted(&attempt.grants[0]),
                );
            if lacks_room || lacks_quota {
                self.release(&lanes[..=index]);
                return false;
            }
        }
        true
    }
}

impl<'a> Attempt<'a> {
    fn new(waiter: &'a Waiter<'a>, reservations: &Reservations) -> Self {
        let wanted = reservations.claim(waiter.position).map_or(0, |claim| claim.lanes as usize);
        let shares = reservations.obtainable_shares(waiter.position);
        let mut avoid = waiter.avoid.clone();
        let closed = shares.iter().filter(|(_, share)| **share == 0);
        avoid.extend(closed.map(|(node, _)| (*node, Avoid::FOR_THE_RUN)));
        Self { waiter, wanted, avoid, shares, grants: Vec::new() }
    }

    /// Take the available capacity; return whether the attempt now has all the places that it
    /// wants.
    fn fill(&mut self, Trial { fleet, quotas }: &mut Trial) -> bool {
        let service = self.waiter.service;
        let demand = &self.waiter.queued.demand;
        let holder = self.waiter.queued.account.holder();
        while self.grants.len() < self.wanted
            && quotas.places(holder, demand) > 0
            && let Some(grant) = fleet.place(service.id, demand, 1, &self.avoid).pop()
        {
            let granted = demand.as_granted(&grant);
            if quotas.places(holder, &granted) == 0 {
                fleet.release(service.id, demand, &grant);
                break;
            }
            quotas.hold(holder, &granted, 1);
            if let Some(share) = self.shares.get_mut(&grant.node) {
                *share = share.saturating_sub(1);
                self.avoid.extend((*share == 0).then_some((grant.node, Avoid::FOR_THE_RUN)));
            }
            self.grants.push(grant);
        }
        self.grants.len() == self.wanted
    }

    fn undo(&mut self, trial: &mut Trial) {
        let service = self.waiter.service;
        let demand = &self.waiter.queued.demand;
        let holder = self.waiter.queued.account.holder();
        for grant in self.grants.drain(..) {
            trial.fleet.release(service.id, demand, &grant);
            trial.quotas.release(holder, &demand.as_granted(&grant), 1);
        }
    }
}
