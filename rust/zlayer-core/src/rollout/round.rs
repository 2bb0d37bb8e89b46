//! The pass over all slots that each rollout step makes, to choose the replicas to start and stop.

use std::cmp::Reverse;

use zlayer_collections::SortedSet;

use crate::record::NodeId;
use crate::time::MonoMs;

use super::action::Step;
use super::parts::Parts;
use super::policy::{Order, UpdatePolicy};
use super::record::{HoldReason, Phase, Rollout};
use super::serving::{Serving, Stage, Standing};
use super::slot::{ReplicaView, SlotView};
use super::stops::{HeldStop, Room, StopReason, Stops};
use super::wait::{Wait, WaitFor};

/// Time within which a killed replica must have exited, milliseconds. That normally takes
/// milliseconds, unless the process hangs in a driver.
pub const KILLED_WITHIN_MS: u64 = 30_000;

/// Minimum age at which an ended replica is replaced while the rollout is paused or held,
/// milliseconds. No failure is counted then, so only this delay slows a version that ends at once.
const REPLACED_AFTER_MS: u64 = 30_000;

/// Callback that says where the successor of a slot's replica would fit, given the slot, the
/// replica's node and the successor's version.
pub(super) type RoomFor<'a> = dyn FnMut(u32, NodeId, u64) -> Room + 'a;

/// State of one pass over all slots.
pub(super) struct Round<'a> {
    rollout: &'a mut Rollout,
    now: MonoMs,
    policy: &'a UpdatePolicy,
    parts: Vec<Parts<'a>>,
    stops: &'a mut Stops,
    step: Step,
    /// Number of slots that are being updated or moved, which `parallel` limits.
    in_flight: u32,
    /// Slots that are being moved while the rollout is paused or held.
    relocating: u32,
    /// No update is in progress: replicas are only moved, or replaced after a failure.
    is_move: bool,
    is_complete: bool,
}

impl<'a> Round<'a> {
    pub(super) fn new(
        rollout: &'a mut Rollout,
        now: MonoMs,
        policy: &'a UpdatePolicy,
        slots: &'a [SlotView],
        failed: &SortedSet<u64>,
        stops: &'a mut Stops,
        step: Step,
    ) -> Self {
        let version = rollout.target();
        let parts = slots.iter().map(|view| Parts::new(view, version, failed)).collect();
        let mut replicas = slots.iter().flat_map(|view| &view.replicas);
        let is_move = !rollout.is_updating() && replicas.all(|replica| replica.version == version);
        let mut round = Self {
            rollout,
            now,
            policy,
            parts,
            stops,
            step,
            in_flight: 0,
            relocating: 0,
            is_move,
            is_complete: true,
        };
        round.count_slots();
        round
    }

    /// Count the slots that are being changed and those that are down. Remove from `begun` the
    /// slots that now have a replica of the target version.
    fn count_slots(&mut self) {
        let parts = std::mem::take(&mut self.parts);
        // Use a set, because a new service starts all of its slots together, up to 100,000.
        let lacks_target =
            |parts: &&Parts<'_>| parts.target.is_none() && !parts.is_away(self.policy.order);
        let lacking: SortedSet<u32> =
            parts.iter().filter(lacks_target).map(|parts| parts.slot).collect();
        self.rollout.memory.begun.retain(|slot, _| lacking.contains(slot));
        for parts in &parts {
            let is_uninvolved = self.is_uninvolved(parts);
            // A move that has found no capacity must not block an update.
            let is_stuck = !self.is_move && parts.leaver().is_some();
            let is_begun = self.rollout.is_begun(parts.slot) && !is_stuck;
            let is_unfinished = parts.target.is_some_and(|target| {
                target.node_ready && (!self.is_settled(target) || !parts.others.is_empty())
            });
            let is_changed = is_begun
                || is_unfinished
                || self.awaits_another_try(parts)
                || self.undecided_trial(parts).is_some();
            self.in_flight += u32::from(is_changed && !is_uninvolved);
            let is_empty = parts.target.is_none() && parts.others.is_empty();
            let is_down = parts.serving() != Serving::Yes && !parts.is_away(self.policy.order)
                || self.relies_on_trial(parts);
            let is_down_independently = is_uninvolved && !is_empty && !self.is_starting_up(parts);
            self.stops.slots_down += u32::from(is_down && !is_down_independently);
            if self.only_seems_to_serve(parts) {
                self.stops.doubtful.insert(parts.slot);
            }
            let has_two = parts.target.is_some() || parts.others.len() > 1;
            self.relocating += u32::from(parts.leaver().is_some() && has_two);
        }
        self.parts = parts;
    }

    /// Whether a slot serves only with a new replica that has yet to be healthy for `healthy_for`.
    fn relies_on_trial(&self, parts: &Parts<'_>) -> bool {
        let is_on_trial = |target: &ReplicaView| {
            (self.rollout.is_updating() || target.is_unproven) && !self.is_settled(target)
        };
        parts.target.is_some_and(|target| target.serves() && is_on_trial(target))
            && !parts.others.iter().any(|other| other.serves())
    }

    /// Whether a slot's new replica is stopping, and has to exit before the update can try the slot
    /// again. The slot keeps its place among the `parallel` ones meanwhile.
    fn awaits_another_try(&self, parts: &Parts<'_>) -> bool {
        let is_new =
            |ending: &&ReplicaView| ending.version == self.rollout.target() && ending.node_ready;
        self.rollout.is_updating()
            && self.policy.order == Order::StopFirst
            && parts.target.is_none()
            && parts.others.is_empty()
            && parts.ending.iter().any(is_new)
    }

    /// Whether a slot is not involved in the moves in progress, so that they do not wait for it.
    fn is_uninvolved(&self, parts: &Parts<'_>) -> bool {
        let is_unseen = parts.target.is_none() && !self.rollout.is_begun(parts.slot);
        self.is_move
            && parts.others.is_empty()
            && !self.rollout.memory.interrupted.contains(&parts.slot)
            && !parts.ending.iter().any(|ending| ending.leaves && ending.node_ready)
            && !(self.policy.order == Order::StopFirst && (is_unseen || self.is_starting_up(parts)))
    }

    /// Whether a slot's replica is new and has not failed. Such a replica may be replacing one that
    /// was stopped for a move. A new leader cannot know that, so it has to assume so.
    fn is_starting_up(&self, parts: &Parts<'_>) -> bool {
        parts.target.is_some_and(|target| {
            !matches!(target.stage, Stage::Unhealthy { .. })
                && self.now.since(target.placed) <= target.healthy_within_ms(self.policy)
        })
    }

    /// Process all slots. Return the step's actions, and whether every reachable slot is at the
    /// target.
    pub(super) fn run(mut self, room_for: &mut RoomFor<'_>) -> (Step, bool) {
        let mut parts = std::mem::take(&mut self.parts);
        // Order the slots for the update. Slots that do not serve go first, because they have
        // nothing to lose. Slots whose replica failed because of its node go last, so that they
        // block no others. Slots that may only seem to serve go before those that do serve.
        let unlucky = &self.rollout.memory.unlucky;
        let doubtful = &self.stops.doubtful;
        parts.sort_by_key(|parts| {
            let may_serve = parts.serving() != Serving::No;
            (may_serve, unlucky.contains(&parts.slot), !doubtful.contains(&parts.slot), parts.slot)
        });
        for parts in &parts {
            self.await_stopping(parts);
            match parts.target {
                Some(target) => self.finish_update(parts, target),
                None if parts.others.is_empty() => self.fill_empty(parts),
                None => self.begin_update(parts, room_for),
            }
        }
        // The rollout must not end before some replica of the new version has proven healthy.
        // Otherwise a version that fails when it first runs would not be rolled back.
        let is_untried = self.rollout.phase == Phase::Rolling
            && self.rollout.memory.settled.is_empty()
            && self.stops.policy.replicas > 0;
        match self.rollout.phase {
            _ if self.is_complete && is_untried => {
                self.is_complete = false;
                let since = self.rollout.memory.phase_since.unwrap_or(self.now);
                self.step.waits.push(Wait { what: WaitFor::FirstRun, since, deadline: None });
            }
            Phase::Held(reason) => {
                let since = self.rollout.memory.phase_since.unwrap_or(self.now);
                let what = WaitFor::Decision(reason);
                self.step.waits.push(Wait { what, since, deadline: None });
            }
            _ if self.rollout.paused && !self.is_complete => {
                let since = self.rollout.memory.phase_since.unwrap_or(self.now);
                self.step.waits.push(Wait { what: WaitFor::Resume, since, deadline: None });
            }
            _ => {
                if let Some(name) = self.stops.order.needs.first().filter(|_| !self.is_complete) {
                    let what = WaitFor::Need { name: name.clone() };
                    self.step.waits.push(Wait { what, since: self.now, deadline: None });
                }
            }
        }
        (self.step, self.is_complete)
    }

    /// Wait for the stopping replicas of a slot, and kill those that take too long.
    fn await_stopping(&mut self, parts: &Parts<'_>) {
        for replica in &parts.ending {
            if !replica.node_ready {
                continue;
            }
            self.is_complete = false;
            // A replica that has just failed has no stop time yet: this step requests its stop.
            let Some(since) = replica.stopping_since() else { continue };
            let killed_at = since.plus(self.policy.stop_within_ms);
            let deadline = killed_at.plus(KILLED_WITHIN_MS);
            if self.now > killed_at && self.rollout.memory.killed.insert(replica.fence) {
                self.step.kills.push(replica.fence);
            }
            if self.now > deadline && self.rollout.is_active() {
                self.rollout.enter(Phase::Held(HoldReason::StopOverdue));
                self.rollout.memory.phase_since = Some(self.now);
            }
            self.wait(WaitFor::Stop { slot: parts.slot, node: replica.node }, since, deadline);
        }
    }

    /// Handle a slot that has a replica of the target: wait until that replica is healthy, then
    /// stop the older ones.
    fn finish_update(&mut self, parts: &Parts<'_>, target: &ReplicaView) {
        if !target.node_ready {
            return;
        }
        if !self.rollout.is_active() {
            self.replace_broken(parts);
        }
        let slot = parts.slot;
        let node = target.node;
        if self.stops.policy.is_exclusive {
            // Two replicas of one slot may not run together, so keep only the one that has the
            // target version and the highest fence.
            for other in &parts.others {
                self.stops.request(slot, other, StopReason::Duplicate);
            }
        }
        if self.is_settled(target) {
            self.rollout.memory.settled.extend(target.serves().then_some(target.fence));
            self.rollout.memory.interrupted.remove(&slot);
            self.rollout.memory.unlucky.remove(&slot);
            if self.stops.policy.is_exclusive {
                return;
            }
            for other in &parts.others {
                self.is_complete = false;
                // A held rollout stops no replicas, except those that have to leave their nodes.
                if self.rollout.is_active() || other.leaves {
                    self.stop(slot, other);
                }
            }
            return;
        }
        self.is_complete = false;
        if matches!(target.stage, Stage::Healthy { .. }) && self.is_trial_unobserved(target) {
            let since = self.rollout.unhealthy_since(target);
            self.step.waits.push(Wait { what: WaitFor::Report { slot }, since, deadline: None });
        } else if let Stage::Healthy { since } = target.stage {
            let deadline = since.plus(self.policy.healthy_for_ms);
            self.wait(WaitFor::Settled { slot, node }, since, deadline);
        } else {
            let since = self.rollout.unhealthy_since(target);
            let deadline = since.plus(target.healthy_within_ms(self.policy));
            self.wait(WaitFor::Health { slot, node }, since, deadline);
        }
        for other in parts.others.iter().filter(|other| other.stage == Stage::Failed) {
            self.stops.request(slot, other, StopReason::Failed);
        }
    }

    /// Handle a slot that has replicas, but none of the target.
    fn begin_update(&mut self, parts: &Parts<'_>, room_for: &mut RoomFor<'_>) {
        if parts.is_away(self.policy.order) {
            return;
        }
        self.is_complete = false;
        let is_begun = self.rollout.is_begun(parts.slot);
        if !self.rollout.is_active() || self.is_paused() && !is_begun {
            return self.relocate(parts, room_for);
        }
        let slot = parts.slot;
        if let Some((since, node)) = self.undecided_trial(parts) {
            self.rollout.defer(slot, self.now);
            let deadline = since.plus(self.policy.healthy_for_ms);
            return self.wait(WaitFor::Settled { slot, node }, since, deadline);
        }
        let best = self.stop_all_but_best(parts);
        if !is_begun && !self.may_begin() {
            return;
        }
        let Some(old) = best.filter(|_| self.policy.order == Order::StopFirst) else {
            return self.start_target(slot);
        };
        let room = || room_for(slot, old.node, self.rollout.target());
        match self.stops.request_with_room(slot, old, StopReason::BeforeSuccessor, room) {
            Ok(()) => {
                self.mark_begun(slot);
                if old.serves() {
                    self.rollout.interrupt(slot);
                }
            }
            Err(HeldStop::SuccessorFirst) => self.start_target(slot),
            Err(HeldStop::NoPlace) => self.wait_for_place(slot),
            Err(_) => self.rollout.postpone(slot),
        }
    }

    /// Move a replica without changing its version, while the rollout is paused or held.
    fn relocate(&mut self, parts: &Parts<'_>, room_for: &mut RoomFor<'_>) {
        let slot = parts.slot;
        let Some(leaver) = parts.leaver() else { return self.replace_broken(parts) };
        if self.policy.order == Order::StopFirst {
            // A held first version starts nothing, so its slot would stay empty.
            if self.rollout.is_active() || self.rollout.from.is_some() {
                let room = || room_for(slot, leaver.node, leaver.version);
                let _ =
                    self.stops.request_with_room(slot, leaver, StopReason::BeforeSuccessor, room);
            }
            return;
        }
        let Some(next) = parts.others.iter().find(|other| other.fence != leaver.fence) else {
            if self.relocating < self.policy.parallel.max(1) {
                self.relocating += 1;
                self.step.starts.push((slot, leaver.version));
            }
            return;
        };
        let node = next.node;
        let deadline = next.placed.plus(next.healthy_within_ms(self.policy));
        match next.stage {
            _ if !next.node_ready => {}
            _ if next.leaves => self.stop(slot, next),
            _ if self.is_settled(next) => self.stop(slot, leaver),
            Stage::Healthy { since } => {
                let deadline = since.plus(self.policy.healthy_for_ms);
                self.wait(WaitFor::Settled { slot, node }, since, deadline);
            }
            _ if next.stage == Stage::Failed || self.now > deadline => {
                self.stops.request(slot, next, StopReason::Failed);
            }
            _ => self.wait(WaitFor::Health { slot, node }, next.placed, deadline),
        }
    }

    /// Stop broken replicas while the rollout is paused or held, so that [`Self::fill_empty`] starts
    /// the former version. This applies to an ended replica, such as a singleton whose worker was
    /// without a lease. It also applies to a replica of another version that fails its trial or, in
    /// a rollback, keeps exiting.
    fn replace_broken(&mut self, parts: &Parts<'_>) {
        let slot = parts.slot;
        for old in parts.target.iter().chain(&parts.others) {
            let Some(former) = self.rollout.from else { continue };
            let is_late = self.standing(old) == Standing::Down
                && self.now.since(old.placed) > old.healthy_within_ms(self.policy);
            let has_failed_trial = old.is_unproven && (old.keeps_exiting() || is_late);
            let is_broken = old.stage == Stage::Failed
                || old.version != former
                    && (has_failed_trial || self.rollout.goes_back && old.keeps_exiting());
            if !(is_broken && old.node_ready) {
                continue;
            }
            let deadline = old.placed.plus(REPLACED_AFTER_MS);
            if self.now >= deadline {
                self.stops.request(slot, old, StopReason::Failed);
            } else {
                self.wait(WaitFor::Health { slot, node: old.node }, old.placed, deadline);
            }
        }
    }

    /// If a slot may serve with two outdated replicas and neither is known to be steady,
    /// return since when and where the steadier one has been healthy. That replica may be about to
    /// exit, so the slot keeps both until one is steady or fails.
    fn undecided_trial(&self, parts: &Parts<'_>) -> Option<(MonoMs, NodeId)> {
        let [first, second] = parts.others[..] else { return None };
        let is_contested = parts.target.is_none() && !self.stops.policy.is_exclusive;
        let trial = |replica: &ReplicaView| match replica.stage {
            Stage::Healthy { since } if self.standing(replica) == Standing::Trial => {
                Some((since, replica.node))
            }
            _ => None,
        };
        let is_undecided =
            |replica| trial(replica).is_some() || replica.serving() == Serving::Unknown;
        let steadier = trial(first).into_iter().chain(trial(second)).min();
        steadier.filter(|_| is_contested && is_undecided(first) && is_undecided(second))
    }

    /// In a slot without a replica of the target, stop all but the best replica, and return that
    /// replica.
    ///
    /// An update that interrupts another update leaves two replicas in a slot. A slot cannot have a
    /// third, and other slots may need the resources that the two hold.
    fn stop_all_but_best<'p>(&mut self, parts: &Parts<'p>) -> Option<&'p ReplicaView> {
        let former = self.rollout.from;
        // If the successor can't run beside the old replica, keep the replica that has to leave its
        // node: stopping it later frees that node.
        let keeps_leaver = self.policy.order == Order::StopFirst;
        let is_unreached_successor = |new: &ReplicaView| {
            let mut older = parts.others.iter().filter(|old| old.fence < new.fence);
            let new = new.member(parts.slot);
            older.any(|old| {
                self.stops.reach.successor_barrier(old.member(parts.slot), new).is_some()
            })
        };
        let best = parts.others.iter().copied().max_by_key(|other| {
            (
                other.serving(),
                !is_unreached_successor(other),
                !other.is_shutting_down(),
                self.standing(other),
                other.leaves == keeps_leaver,
                matches!(other.stage, Stage::Healthy { .. }) && other.exits.is_none(),
                Some(other.version) == former,
                Reverse(other.fence),
            )
        })?;
        for other in parts.others.iter().filter(|other| other.fence != best.fence) {
            self.stop(parts.slot, other);
        }
        Some(best)
    }

    /// Handle a slot that is empty, or has only stopping replicas.
    fn fill_empty(&mut self, parts: &Parts<'_>) {
        // Two replicas of one slot may not run together.
        let must_wait = self.policy.order == Order::StopFirst && !parts.ending.is_empty();
        if parts.is_away(self.policy.order) {
            return;
        }
        self.is_complete = false;
        if must_wait {
            return self.rollout.defer(parts.slot, self.now);
        }
        let is_begun = self.rollout.is_begun(parts.slot);
        if self.is_uninvolved(parts) {
            // Filling this slot does not count against the parallelism of moves.
            self.rollout.memory.begun.entry(parts.slot).or_insert(self.now);
        }
        let is_unproven = match self.rollout.phase {
            Phase::Held(_) => !self.rollout.goes_back,
            Phase::Rolling => {
                !is_begun && !self.may_begin() || self.rollout.failures > self.policy.max_failures
            }
            Phase::Done | Phase::RollingBack | Phase::RolledBack => false,
        };
        match self.rollout.from {
            Some(former) if is_unproven => {
                // Start the former version, so that the slot serves until its turn comes.
                self.step.starts.push((parts.slot, former));
            }
            None if matches!(self.rollout.phase, Phase::Held(_)) => {}
            _ => self.start_target(parts.slot),
        }
    }

    fn start_target(&mut self, slot: u32) {
        // The rollout is paused after too many failures, so start nothing until an operator resumes
        // it.
        if self.rollout.failures > self.policy.max_failures {
            return;
        }
        self.step.starts.push((slot, self.rollout.target()));
        self.wait_for_place(slot);
    }

    fn wait_for_place(&mut self, slot: u32) {
        let since = self.mark_begun(slot);
        self.wait(WaitFor::Place { slot }, since, since.plus(self.policy.healthy_within_ms));
    }

    fn mark_begun(&mut self, slot: u32) -> MonoMs {
        let begun = &mut self.rollout.memory.begun;
        if !begun.contains_key(&slot) {
            self.in_flight += 1;
        }
        *begun.entry(slot).or_insert(self.now)
    }

    /// Request the stop of a replica that another replica of its slot supersedes.
    fn stop(&mut self, slot: u32, replica: &ReplicaView) {
        self.stops.request(slot, replica, StopReason::Superseded);
    }

    fn wait(&mut self, what: WaitFor, since: MonoMs, deadline: MonoMs) {
        self.step.waits.push(Wait { what, since, deadline: Some(deadline) });
    }

    /// Whether one more slot may be changed. A service's first version is not limited, because no
    /// replica serves yet.
    fn may_begin(&self) -> bool {
        let is_first = self.rollout.from.is_none() && self.rollout.phase == Phase::Rolling;
        !self.is_paused() && (is_first || self.in_flight < self.policy.parallel.max(1))
    }

    /// Whether the rollout waits for an operator or for a need before it changes further slots.
    fn is_paused(&self) -> bool {
        self.rollout.paused || !self.stops.order.needs.is_empty()
    }

    /// Whether a replica of the target has been healthy for long enough.
    fn is_settled(&self, target: &ReplicaView) -> bool {
        match target.stage {
            _ if self.is_trial_unobserved(target) => false,
            Stage::Healthy { since } if !target.is_crash_looping => {
                !self.rollout.checks_target() || self.now.since(since) >= self.policy.healthy_for_ms
            }
            _ => false,
        }
    }

    /// Whether a new replica has yet to prove healthy, and its worker is out of contact. The
    /// passing of time proves nothing then, because the replica may be crashing unseen.
    fn is_trial_unobserved(&self, target: &ReplicaView) -> bool {
        target.is_in_doubt
            && self.rollout.is_updating()
            && self.rollout.checks_target()
            && !self.rollout.memory.settled.contains(&target.fence)
    }

    fn standing(&self, replica: &ReplicaView) -> Standing {
        replica.standing(self.policy, self.now)
    }

    /// Whether a slot that still awaits its update or rollback serves only with replicas that have
    /// not yet been healthy for `healthy_for`. An update trusts the version that it would roll back
    /// to, but not that of an update which it has interrupted.
    fn only_seems_to_serve(&self, parts: &Parts<'_>) -> bool {
        let is_trusted = |other: &&ReplicaView| {
            let is_fallback = !self.rollout.goes_back && self.rollout.from == Some(other.version);
            self.standing(other) >= if is_fallback { Standing::Trial } else { Standing::Proven }
        };
        (self.rollout.goes_back || self.rollout.is_updating())
            && parts.target.is_none()
            && parts.serving() == Serving::Yes
            && !parts.others.iter().any(is_trusted)
    }
}
