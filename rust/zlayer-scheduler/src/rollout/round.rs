//! One pass over all slots of a service: finds each slot's event, and carries out the action that
//! the table of transitions gives for it.

use zlayer_core::record::NodeId;
use zlayer_core::rollout::{
    HoldReason, Order, Phase, Rollout, Stage, Standing, UpdatePolicy, Wait, WaitFor,
};
use zlayer_core::service::ReplacementStep::{self, Idle};
use zlayer_core::time::MonoMs;

use crate::placement::HeldSeat;

use super::roles::Roles;
use super::slot::{ReplicaView, SlotView};
use super::stops::{HeldStop, StopReason, Stops};
use super::transitions::{SlotAction, SlotEvent, transition};

/// Time within which a killed replica must have exited, milliseconds. That normally takes
/// milliseconds, unless the process hangs in a driver.
pub(crate) const KILLED_WITHIN_MS: u64 = 30_000;

/// Minimum age at which a failed replica is replaced while the rollout is paused or held,
/// milliseconds. No failure is counted then, so only this delay slows a version that ends at once.
const REPLACED_AFTER_MS: u64 = 30_000;

/// What a round asks of placement.
pub(crate) trait Seats {
    /// Find a place for a replica of `version`, counting what the slot's replica on `node` frees
    /// when it stops.
    fn find(&mut self, slot: u32, node: NodeId, version: u64) -> Result<HeldSeat, HeldStop>;

    /// Keep a seat from the later searches of this round.
    fn occupy(&mut self, slot: u32, seat: HeldSeat, version: u64);

    /// Whether `successor` has moved its slot off a seat to which the slot can return.
    fn can_return(&mut self, slot: u32, successor: &ReplicaView) -> bool;
}

/// Outcome of a round, in addition to its [`Stops`].
#[derive(Debug, Default)]
pub(crate) struct Actions {
    /// Replicas to start, as slot and version. Each start is requested again until it is placed.
    pub(crate) starts: Vec<(u32, u64)>,
    pub(crate) waits: Vec<Wait>,
    /// Nodes whose replica is abandoned, because it did not become healthy in time or fails only on
    /// that node.
    pub(crate) timed_out: Vec<NodeId>,
    /// Fence of a replica whose failure counts against the version.
    pub(crate) culprit: Option<u64>,
    /// The next step of each slot that has a replacement, or begins one.
    pub(crate) steps: Vec<(u32, ReplacementStep)>,
}

/// State of one pass over all slots.
pub(crate) struct Round<'a> {
    pub(super) rollout: &'a mut Rollout,
    pub(super) now: MonoMs,
    pub(super) policy: &'a UpdatePolicy,
    pub(super) slots: &'a [SlotView],
    pub(super) stops: &'a mut Stops,
    pub(super) seats: &'a mut dyn Seats,
    pub(super) actions: Actions,
    /// Number of slots that have a turn, which `parallel` limits.
    turns: u32,
    /// No update is in progress: replicas are only moved, or replaced after a failure.
    is_move: bool,
}

impl<'a> Round<'a> {
    pub(crate) fn new(
        rollout: &'a mut Rollout,
        now: MonoMs,
        policy: &'a UpdatePolicy,
        slots: &'a [SlotView],
        stops: &'a mut Stops,
        seats: &'a mut dyn Seats,
    ) -> Self {
        let actions = Actions::default();
        Self { rollout, now, policy, slots, stops, seats, actions, turns: 0, is_move: false }
    }

    /// Process all slots. Return whether every reachable slot is at the target.
    pub(super) fn advance_slots(&mut self) -> bool {
        let target = self.rollout.target();
        let mut replicas = self.slots.iter().flat_map(|view| &view.replicas);
        self.is_move =
            !self.rollout.is_updating() && replicas.all(|replica| replica.version == target);
        let mut observed: Vec<_> = self.slots.iter().map(|view| self.observe(view)).collect();
        let begun = std::mem::take(&mut self.rollout.memory.begun);
        self.rollout.memory.begun = (observed.iter())
            .filter(|(roles, event)| roles.successor.is_none() && *event != SlotEvent::Away)
            .filter_map(|(roles, _)| Some((roles.slot, *begun.get(&roles.slot)?)))
            .collect();
        for (roles, event) in &observed {
            self.count(roles, *event);
        }
        // Slots that do not serve go first, because they have nothing to lose. Slots that may only
        // seem to serve are next if they have a turn. Otherwise they go before those that do serve,
        // but slots whose replica failed because of its node go last, so that they block no others.
        observed.sort_by_key(|(roles, _)| {
            let may_serve = roles.standing() != Standing::Down;
            let has_failed_by_node = self.rollout.memory.failed_by_node.contains_key(&roles.slot);
            let is_on_trial = self.stops.slots_on_trial.contains(&roles.slot);
            let is_midway = is_on_trial && roles.step.has_turn();
            (may_serve, !is_midway, has_failed_by_node, !is_on_trial, roles.slot)
        });
        let mut is_complete = true;
        let mut updated = 0;
        for (roles, event) in &observed {
            let (step, action) = transition(roles.step, *event);
            if (roles.step, step) != (Idle, Idle) {
                self.actions.steps.push((roles.slot, step));
            }
            self.await_stopping(roles);
            match (action, roles.successor) {
                (SlotAction::Replace, _) => self.replace(roles),
                (SlotAction::Fill, _) => self.fill(roles),
                (SlotAction::Watch, Some(successor)) => self.watch(roles, successor),
                (SlotAction::Abandon, Some(successor)) => self.abandon(roles, successor),
                (SlotAction::HandOver, Some(successor)) => self.hand_over(roles, successor),
                _ => {}
            }
            let is_current = roles.successor.is_some_and(|replica| replica.version == target);
            let is_updated = *event == SlotEvent::Proven && is_current;
            updated += u32::from(is_updated);
            is_complete &= (*event == SlotEvent::Away || is_updated)
                && roles.stopping.iter().all(|replica| !replica.node_ready);
        }
        // Skipped slots would get the target later, although the operator has paused.
        is_complete && (!self.rollout.paused || updated >= self.stops.policy.replicas)
    }

    /// Return the roles of a slot's replicas, and the event that they amount to.
    fn observe(&mut self, view: &'a SlotView) -> (Roles<'a>, SlotEvent) {
        let keeps_version =
            !self.rollout.is_active() || self.is_paused() && !self.rollout.is_begun(view.slot);
        let roles = Roles::new(view, self.rollout.target(), keeps_version, self.stops);
        let event = match (roles.successor, roles.old_standing()) {
            _ if roles.is_away(self.policy.order) => SlotEvent::Away,
            (None, _) if roles.old.is_empty() => SlotEvent::Empty,
            (None, Standing::Proven) => SlotEvent::Outdated,
            (None, _) => SlotEvent::OutdatedUnproven,
            (Some(successor), _) if self.has_failed(&roles, successor) => SlotEvent::Failed,
            (Some(successor), _) if self.has_passed(&roles, successor) => {
                if roles.old.is_empty() {
                    SlotEvent::Proven
                } else {
                    SlotEvent::ProvenBesideOld
                }
            }
            (Some(_), Standing::Down) => SlotEvent::Unproven,
            (Some(_), _) => SlotEvent::UnprovenBesideOld,
        };
        (roles, event)
    }

    /// Whether a successor has failed, and its slot has a way back: to the seat that a move has
    /// left, to its old replica, or to the former version. The failures of an active rollout's
    /// target have been counted and handled already.
    fn has_failed(&mut self, roles: &Roles<'_>, successor: &ReplicaView) -> bool {
        if !successor.fails_trial(self.policy, self.now) {
            return false;
        }
        let has_former = self.rollout.from.is_some_and(|former| {
            let is_on_trial = roles.step != Idle || !roles.old.is_empty() || self.rollout.goes_back;
            successor.stage == Stage::Failed || successor.version != former && is_on_trial
        });
        !self.rolls_out(successor) && (has_former || roles.relies_on(ReplicaView::is_outgoing))
            || self.seats.can_return(roles.slot, successor)
    }

    /// Whether a successor has nothing left to prove. While its worker is out of contact, the
    /// passing of time proves nothing, because the replica may be crashing unseen.
    fn has_passed(&self, roles: &Roles<'_>, successor: &ReplicaView) -> bool {
        let replaces_nothing = roles.step == Idle && roles.old.is_empty();
        match (successor.standing, successor.stage) {
            (Standing::Proven, _) => true,
            _ if successor.version != self.rollout.target() => replaces_nothing,
            (Standing::Unknown, Stage::Healthy { .. }) => {
                self.rollout.memory.proven.contains(&successor.fence)
                    || replaces_nothing && self.rollout.phase != Phase::Rolling
            }
            _ => false,
        }
    }

    /// Count a slot against `parallel`: as one that has a turn, and as one that is down.
    fn count(&mut self, roles: &Roles<'_>, event: SlotEvent) {
        self.turns += u32::from(self.competes(roles) && self.has_turn(roles, event));
        let is_changing = self.rollout.is_updating() || roles.step != Idle;
        // A slot that is about to serve delays a move, but one that is broken does not. The
        // successor of a failed replica may be about to fail too.
        let is_coming_up = roles.successor.is_none_or(|replica| {
            replica.stage == Stage::Starting && !replica.fails_trial(self.policy, self.now)
                || replica.standing == Standing::Trial && roles.step != Idle
        });
        let is_uninvolved = !is_coming_up && !roles.step.has_turn() && roles.old.is_empty();
        let is_down = match roles.standing() {
            _ if (self.is_move || roles.keeps_version) && is_uninvolved => false,
            Standing::Down | Standing::Unknown => event != SlotEvent::Away,
            Standing::Trial if roles.successor.is_none() => {
                self.stops
                    .slots_on_trial
                    .extend((is_changing || self.rollout.goes_back).then_some(roles.slot));
                false
            }
            Standing::Trial => is_changing && roles.old_standing() < Standing::Trial,
            Standing::Proven => false,
        };
        self.stops.slots_down += u32::from(is_down);
    }

    /// Whether a slot competes for turns with the slots that can change now. Only outgoing replicas
    /// take turns during a pause or a hold, and a slot that has failed by itself delays no move.
    fn competes(&self, roles: &Roles<'_>) -> bool {
        if roles.keeps_version {
            return roles.relies_on(ReplicaView::is_outgoing);
        }
        !self.is_move || roles.step.has_turn() || !roles.old.is_empty()
    }

    fn has_turn(&self, roles: &Roles<'_>, event: SlotEvent) -> bool {
        let is_begun = self.rollout.is_begun(roles.slot);
        match event {
            SlotEvent::Away | SlotEvent::Proven => false,
            SlotEvent::Empty => is_begun || roles.step.has_turn(),
            // A move that has found no capacity must not block an update.
            SlotEvent::Outdated | SlotEvent::OutdatedUnproven => {
                is_begun && (self.is_move || !roles.relies_on(|old| old.leaves))
                    || roles.undecided_trial().is_some()
            }
            _ => true,
        }
    }

    /// Wait for the stopping replicas of a slot. Their workers kill those that take too long.
    fn await_stopping(&mut self, roles: &Roles<'_>) {
        for replica in roles.stopping.iter().filter(|replica| replica.node_ready) {
            // A replica that has just failed has no stop time yet: this round requests its stop.
            let Some(since) = replica.stopping_since() else { continue };
            let deadline = since.plus(self.policy.stop_within_ms).plus(KILLED_WITHIN_MS);
            if self.now > deadline && self.rollout.is_active() {
                self.rollout.enter(Phase::Held(HoldReason::StopOverdue));
            }
            self.wait(WaitFor::Stop { slot: roles.slot, node: replica.node }, since, deadline);
        }
    }

    /// Carry out [`SlotAction::Replace`]. An update that interrupts another change leaves two old
    /// replicas in a slot. A slot cannot have a third, so only the better one stays.
    fn replace(&mut self, roles: &Roles<'_>) {
        let Roles { slot, keeps_version, .. } = *roles;
        let is_exclusive = self.stops.policy.is_exclusive;
        if let Some((since, node)) = roles.undecided_trial().filter(|_| !is_exclusive) {
            self.rollout.renew_place_deadline(slot, self.now);
            let deadline = since.plus(self.policy.healthy_for_ms);
            return self.wait(WaitFor::Settled { slot, node }, since, deadline);
        }
        let order = self.policy.order;
        let Some(best) = roles.best_old(order, self.rollout.from, &self.stops.reach) else {
            return;
        };
        for old in roles.old.iter().filter(|old| old.fence != best.fence) {
            self.stops.request(slot, old, StopReason::Superseded);
        }
        let has_failed = best.fails_trial(self.policy, self.now);
        if !self.rollout.is_begun(slot) && !self.is_turn_free() {
            // The former version can serve until the slot's turn comes.
            if best.stage == Stage::Failed || has_failed && Some(best.version) != self.rollout.from
            {
                self.abandon(roles, best);
            }
            return;
        }
        let version = if keeps_version { best.version } else { self.rollout.target() };
        // An abandoned successor may hold what the slot needs to return.
        let is_abandoned = roles.step != Idle && best.version != version && has_failed;
        if order == Order::StartFirst && !is_abandoned {
            return self.start(roles, version);
        }
        // A held first version starts nothing in an empty slot.
        if !self.rollout.is_active() && self.rollout.from.is_none() {
            return;
        }
        if is_abandoned {
            self.stops.request(slot, best, StopReason::Superseded);
            return self.take_turn(roles);
        }
        let find_seat = || match self.seats.find(slot, best.node, version)? {
            seat if seat.node() != best.node && !is_exclusive => Err(HeldStop::SuccessorFirst),
            seat => Ok(seat),
        };
        match self.stops.stop_first(slot, best, find_seat) {
            Ok(StopReason::BeforeSuccessor(seat)) if seat.node() != best.node => {
                self.seats.occupy(slot, seat, version);
                self.take_turn(roles);
            }
            Ok(_) => self.take_turn(roles),
            Err(HeldStop::SuccessorFirst) => self.start(roles, version),
            Err(HeldStop::NoPlace) => self.wait_for_place(roles),
            Err(_) => self.rollout.give_up_turn(slot),
        }
    }

    /// Carry out [`SlotAction::Fill`]. A slot that may not get the target now gets the former
    /// version, so that it serves until its turn comes.
    fn fill(&mut self, roles: &Roles<'_>) {
        if self.policy.order == Order::StopFirst && !roles.stopping.is_empty() {
            return self.rollout.renew_place_deadline(roles.slot, self.now);
        }
        let has_turn = self.rollout.is_begun(roles.slot)
            || !roles.keeps_version && (roles.step.has_turn() || self.is_turn_free());
        let gets_target = match self.rollout.phase {
            Phase::Held(_) => self.rollout.goes_back,
            Phase::Rolling => has_turn && self.rollout.failures <= self.policy.max_failures,
            Phase::Done | Phase::RollingBack | Phase::RolledBack => true,
        };
        match self.rollout.from {
            Some(former) if !gets_target => self.actions.starts.push((roles.slot, former)),
            None if !self.rollout.is_active() => {}
            _ => self.start(roles, self.rollout.target()),
        }
    }

    /// Carry out [`SlotAction::Watch`].
    fn watch(&mut self, roles: &Roles<'_>, successor: &ReplicaView) {
        let slot = roles.slot;
        let node = successor.node;
        self.stop_old(roles, |old| (old.stage == Stage::Failed).then_some(StopReason::Failed));
        let since = self.unhealthy_since(successor);
        match (successor.standing, successor.stage) {
            (Standing::Unknown, Stage::Healthy { .. }) => {
                self.actions.waits.push(Wait {
                    what: WaitFor::Report { slot },
                    since,
                    deadline: None,
                });
            }
            (_, Stage::Healthy { since }) => {
                let deadline = since.plus(self.policy.healthy_for_ms);
                self.wait(WaitFor::Settled { slot, node }, since, deadline);
            }
            _ => {
                let deadline = since.plus(successor.healthy_within_ms(self.policy));
                self.wait(WaitFor::Health { slot, node }, since, deadline);
            }
        }
    }

    /// Carry out [`SlotAction::Abandon`]. A slot that can return to its seat does so at once.
    fn abandon(&mut self, roles: &Roles<'_>, successor: &ReplicaView) {
        let ReplicaView { node, placed, .. } = *successor;
        let deadline = placed.plus(REPLACED_AFTER_MS);
        if self.now >= deadline || self.seats.can_return(roles.slot, successor) {
            self.stops.request(roles.slot, successor, StopReason::Failed);
        } else {
            self.wait(WaitFor::Health { slot: roles.slot, node }, placed, deadline);
        }
    }

    /// Carry out [`SlotAction::HandOver`]. A slot that keeps its version stops an old replica of
    /// another version only if that replica is outgoing, or has failed.
    fn hand_over(&mut self, roles: &Roles<'_>, successor: &ReplicaView) {
        if successor.version == self.rollout.target() {
            self.rollout.memory.proven.extend(successor.serves().then_some(successor.fence));
            self.rollout.memory.failed_by_node.remove(&roles.slot);
        }
        let is_rolled_out = self.rolls_out(successor);
        self.stop_old(roles, |old| {
            let has_failed = old.stage == Stage::Failed || old.keeps_exiting();
            let is_redundant = is_rolled_out || old.version == successor.version;
            (is_redundant || old.is_outgoing() || has_failed).then_some(StopReason::Superseded)
        });
    }

    /// Request the stop of each old replica for which `reason` returns one. If two replicas of a
    /// slot may not run together, all of them stop.
    fn stop_old(&mut self, roles: &Roles<'_>, reason: impl Fn(&ReplicaView) -> Option<StopReason>) {
        let duplicate = self.stops.policy.is_exclusive.then_some(StopReason::Duplicate);
        for old in &roles.old {
            if let Some(reason) = duplicate.or(reason(old)) {
                self.stops.request(roles.slot, old, reason);
            }
        }
    }

    fn start(&mut self, roles: &Roles<'_>, version: u64) {
        // The rollout is paused after too many failures, so no further slot gets its target until
        // an operator resumes it.
        let is_new =
            version == self.rollout.target() && (!roles.keeps_version || roles.old.is_empty());
        if self.rollout.failures <= self.policy.max_failures || !is_new {
            self.actions.starts.push((roles.slot, version));
            self.wait_for_place(roles);
        }
    }

    fn wait_for_place(&mut self, roles: &Roles<'_>) {
        self.take_turn(roles);
        if let Some(&since) = self.rollout.memory.begun.get(&roles.slot) {
            let deadline = since.plus(self.policy.healthy_within_ms);
            self.wait(WaitFor::Place { slot: roles.slot }, since, deadline);
        }
    }

    /// Give a slot a turn. A move that keeps its version has the turn for this round only, so that
    /// it does not count as the beginning of the slot's update.
    fn take_turn(&mut self, roles: &Roles<'_>) {
        let is_counted =
            self.rollout.is_begun(roles.slot) || roles.old.is_empty() && roles.step.has_turn();
        self.turns += u32::from(self.competes(roles) && !is_counted);
        if !roles.keeps_version || roles.old.is_empty() {
            self.rollout.memory.begun.entry(roles.slot).or_insert(self.now);
        }
    }

    fn wait(&mut self, what: WaitFor, since: MonoMs, deadline: MonoMs) {
        self.actions.waits.push(Wait { what, since, deadline: Some(deadline) });
    }

    /// Whether one more slot may be changed. A service's first version is not limited, because no
    /// replica serves yet.
    fn is_turn_free(&self) -> bool {
        let is_first = self.rollout.from.is_none() && self.rollout.phase == Phase::Rolling;
        is_first || self.turns < self.policy.parallel.max(1)
    }

    /// Whether the rollout waits for an operator or for a need before it changes further slots.
    fn is_paused(&self) -> bool {
        self.rollout.paused || !self.stops.order.needs.is_empty()
    }

    /// Whether a replica has the version that slots are being brought to.
    pub(super) fn rolls_out(&self, replica: &ReplicaView) -> bool {
        self.rollout.is_active() && replica.version == self.rollout.target()
    }

    /// Return the time from which a replica's deadline to become healthy is counted.
    pub(super) fn unhealthy_since(&self, replica: &ReplicaView) -> MonoMs {
        let memory = &self.rollout.memory;
        match replica.stage {
            Stage::Unhealthy { since } if memory.proven.contains(&replica.fence) => since,
            _ => replica.placed.max(memory.phase_since.unwrap_or_default()),
        }
    }
}
