//! All slots in one step of a rollout.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::time::MonoMs;

use super::action::{Action, Step};
use super::parts::Parts;
use super::policy::{Order, UpdatePolicy};
use super::record::{HoldReason, Phase, Rollout};
use super::slot::{Preparation, ReplicaView, SlotView, Stage};
use super::wait::{Wait, WaitFor};

/// Time in which a killed replica has to be gone, milliseconds. Chosen: a kernel ends it in milliseconds, unless it hangs in
/// a driver.
pub(crate) const KILLED_WITHIN_MS: u64 = 30_000;

/// All slots in one step.
pub(super) struct Round<'a> {
    rollout: &'a mut Rollout,
    now: MonoMs,
    policy: &'a UpdatePolicy,
    parts: Vec<Parts<'a>>,
    step: Step,
    /// Slots that are being changed.
    in_flight: u32,
    healthy: u32,
    floor: u32,
    /// Slots that are being moved while the rollout is paused or held.
    relocating: u32,
    /// Nothing is updated: what changes is moved, or replaced after its failure.
    is_move: bool,
    is_complete: bool,
}

impl<'a> Round<'a> {
    pub(super) fn new(
        rollout: &'a mut Rollout,
        now: MonoMs,
        policy: &'a UpdatePolicy,
        slots: &'a [SlotView],
        failed: &BTreeSet<u64>,
        step: Step,
    ) -> Self {
        let version = rollout.target();
        let parts = slots.iter().map(|view| Parts::of(view, version, failed)).collect();
        let mut replicas = slots.iter().flat_map(|view| &view.replicas);
        let is_move = !rollout.is_updating() && replicas.all(|one| one.version == version);
        let mut round = Self {
            rollout,
            now,
            policy,
            parts,
            step,
            in_flight: 0,
            healthy: 0,
            floor: 0,
            relocating: 0,
            is_move,
            is_complete: true,
        };
        round.count();
        round
    }

    /// Count what is in flight and what is healthy, and forget slots that were begun and have their replica.
    fn count(&mut self) {
        let parts = std::mem::take(&mut self.parts);
        // A set: a new service has begun all of its slots, up to 100,000.
        let lacks_target =
            |parts: &&Parts<'_>| parts.target.is_none() && !parts.is_away(self.policy.order);
        let lacking: BTreeSet<u32> =
            parts.iter().filter(lacks_target).map(|parts| parts.slot).collect();
        self.rollout.memory.begun.retain(|slot, _| lacking.contains(slot));
        let (mut reachable, mut down) = (0, 0);
        for parts in &parts {
            let is_aside = self.is_aside(parts);
            let is_down_by_itself = is_aside && !parts.is_healthy();
            reachable += u32::from(!parts.is_away(self.policy.order) && !is_down_by_itself);
            self.healthy += u32::from(parts.is_healthy());
            // A move that has found no room keeps no update waiting.
            let is_stuck = self.rollout.is_updating() && parts.leaver().is_some();
            let is_begun = self.rollout.is_begun(parts.slot) && !is_stuck;
            let is_open = parts.target.is_some_and(|target| {
                target.node_ready && (!self.is_settled(target) || !parts.others.is_empty())
            });
            let is_changed = is_begun || is_open;
            self.in_flight += u32::from(is_changed && !is_aside);
            let is_empty = parts.target.is_none() && parts.others.is_empty();
            let is_due = is_empty && !parts.is_away(self.policy.order)
                || is_changed && (!is_aside || self.comes_up(parts));
            down += u32::from(is_due && !parts.is_healthy());
            let has_two = parts.target.is_some() || parts.others.len() > 1;
            self.relocating += u32::from(parts.leaver().is_some() && has_two);
        }
        let parallel = self.policy.parallel.max(1);
        self.step.spare = parallel.saturating_sub(down);
        // A lost node must not turn an update into an outage that the declaration avoids. A rollback can't wait.
        let keeps_one = parts.len() > parallel as usize && !self.is_move && !self.rollout.goes_back;
        self.floor = match self.policy.order {
            Order::StartFirst => reachable,
            Order::StopFirst => reachable.saturating_sub(parallel).max(keeps_one.into()),
        };
        if reachable < self.floor && self.rollout.is_updating() && self.rollout.from.is_some() {
            // All slots are away. If the update ended now, a version that fails later would not be rolled back.
            self.is_complete = false;
            let what = WaitFor::Floor { healthy: self.healthy, floor: self.floor };
            self.wait(what, self.now, self.now.plus(self.policy.healthy_within_ms));
        }
        self.parts = parts;
    }

    /// Whether a slot has no part in the moves that are under way, so that they do not wait for it.
    fn is_aside(&self, parts: &Parts<'_>) -> bool {
        let is_unseen = parts.target.is_none() && !self.rollout.is_begun(parts.slot);
        self.is_move
            && parts.others.is_empty()
            && !self.rollout.memory.interrupted.contains(&parts.slot)
            && !parts.ending.iter().any(|ending| ending.leaves && ending.node_ready)
            && !(self.policy.order == Order::StopFirst && (is_unseen || self.comes_up(parts)))
    }

    /// Whether a slot's replica is new and has not failed. It may be the successor of one that was stopped first: a new
    /// leader does not know.
    fn comes_up(&self, parts: &Parts<'_>) -> bool {
        parts.target.is_some_and(|target| {
            !matches!(target.stage, Stage::Unhealthy { .. })
                && self.now.since(target.placed) <= self.policy.healthy_within_ms
        })
    }

    /// Go through all slots; return what follows, and whether all that can be reached is as the target wants it.
    pub(super) fn run(mut self) -> (Step, bool) {
        let mut parts = std::mem::take(&mut self.parts);
        let blocked_since = self.rollout.memory.floor_since.take();
        // Slots that serve nothing lose nothing. Those that met a node's fault keep no other one waiting.
        let unlucky = &self.rollout.memory.unlucky;
        parts.sort_by_key(|parts| (parts.is_healthy(), unlucky.contains(&parts.slot), parts.slot));
        for parts in &parts {
            self.end(parts);
            match parts.target {
                Some(target) => self.follow(parts, target),
                None if parts.others.is_empty() => self.fill(parts),
                None => self.begin(parts, blocked_since),
            }
        }
        match self.rollout.phase {
            Phase::Held(why) => {
                let since = self.rollout.memory.phase_since.unwrap_or(self.now);
                let what = WaitFor::Decision(why);
                self.step.waits.push(Wait { what, since, deadline: None });
            }
            _ if self.rollout.paused && !self.is_complete => {
                let since = self.rollout.memory.phase_since.unwrap_or(self.now);
                self.step.waits.push(Wait { what: WaitFor::Resume, since, deadline: None });
            }
            _ => {}
        }
        (self.step, self.is_complete)
    }

    /// Take in the ends of replicas that were told to stop.
    fn end(&mut self, parts: &Parts<'_>) {
        for replica in &parts.ending {
            if !replica.node_ready {
                continue;
            }
            self.is_complete = false;
            // One that failed is told to by this very step.
            let Some(since) = replica.stopping_since() else { continue };
            let killed_at = since.plus(self.policy.stop_within_ms);
            let deadline = killed_at.plus(KILLED_WITHIN_MS);
            if self.now > killed_at && self.rollout.memory.killed.insert(replica.fence) {
                let (slot, fence) = (parts.slot, replica.fence);
                self.step.actions.push(Action::Kill { slot, fence });
            }
            if self.now > deadline && self.rollout.is_active() {
                self.rollout.enter(Phase::Held(HoldReason::StopOverdue));
                self.rollout.memory.phase_since = Some(self.now);
            }
            self.wait(WaitFor::Stop { slot: parts.slot, node: replica.node }, since, deadline);
        }
    }

    /// A slot has a replica of the target: see it healthy, then stop what was before.
    fn follow(&mut self, parts: &Parts<'_>, target: &ReplicaView) {
        if !target.node_ready {
            return;
        }
        let (slot, node) = (parts.slot, target.node);
        if self.policy.order == Order::StopFirst {
            // Two replicas of one slot may not run together: the highest fence stays.
            for other in &parts.others {
                self.stop(slot, other);
            }
        }
        if self.is_settled(target) {
            self.rollout.memory.settled.insert(target.fence);
            self.rollout.memory.interrupted.remove(&slot);
            self.rollout.memory.unlucky.remove(&slot);
            if self.policy.order == Order::StopFirst {
                return;
            }
            for other in &parts.others {
                self.is_complete = false;
                // A hold leaves all as it is, except what has to leave its node.
                if self.rollout.is_active() || other.leaves {
                    self.stop(slot, other);
                }
            }
            return;
        }
        self.is_complete = false;
        if let Stage::Healthy { since } = target.stage {
            let deadline = since.plus(self.policy.healthy_for_ms);
            self.wait(WaitFor::Settled { slot, node }, since, deadline);
        } else {
            let since = self.rollout.unhealthy_since(target);
            let deadline = since.plus(self.policy.healthy_within_ms);
            self.wait(WaitFor::Health { slot, node }, since, deadline);
        }
        for other in parts.others.iter().filter(|other| other.stage == Stage::Failed) {
            self.stop(slot, other);
        }
    }

    /// A slot has replicas, and none of the target.
    fn begin(&mut self, parts: &Parts<'_>, blocked_since: Option<MonoMs>) {
        if parts.is_away(self.policy.order) {
            return;
        }
        self.is_complete = false;
        let is_begun = self.rollout.is_begun(parts.slot);
        if !self.rollout.is_active() || self.rollout.paused && !is_begun {
            return self.relocate(parts);
        }
        if !is_begun && !self.may_begin() {
            return;
        }
        if self.policy.order == Order::StartFirst {
            self.stop_superseded(parts);
            return self.start_target(parts.slot);
        }
        if let Some(old) = parts.others.iter().find(|old| old.successor != Preparation::Ready) {
            self.rollout.defer(parts.slot, self.now);
            let what = WaitFor::Preparation { slot: parts.slot, node: old.node };
            let since = self.rollout.memory.phase_since.unwrap_or(self.now);
            return self.step.waits.push(Wait { what, since, deadline: None });
        }
        if parts.is_healthy() {
            if self.healthy <= self.floor {
                // Slots on their way have deadlines of their own: while there are any, this one has its turn later.
                let since = blocked_since.filter(|_| self.in_flight == 0).unwrap_or(self.now);
                self.rollout.memory.floor_since = Some(since);
                let what = WaitFor::Floor { healthy: self.healthy, floor: self.floor };
                return self.wait(what, since, since.plus(self.policy.healthy_within_ms));
            }
            self.healthy -= 1;
            self.rollout.interrupt(parts.slot);
        }
        self.mark_begun(parts.slot);
        for other in &parts.others {
            self.stop(parts.slot, other);
        }
    }

    /// Move a replica in the version that it has, while the rollout is paused or held.
    fn relocate(&mut self, parts: &Parts<'_>) {
        let slot = parts.slot;
        // What is stopped first could come back in a version that nobody has decided on.
        let leaver = parts.leaver().filter(|_| self.policy.order == Order::StartFirst);
        let Some(leaver) = leaver else { return };
        let Some(next) = parts.others.iter().find(|other| other.fence != leaver.fence) else {
            if self.relocating < self.policy.parallel.max(1) {
                self.relocating += 1;
                self.step.actions.push(Action::Start { slot, version: leaver.version });
            }
            return;
        };
        let (node, deadline) = (next.node, next.placed.plus(self.policy.healthy_within_ms));
        match next.stage {
            _ if !next.node_ready => {}
            _ if next.leaves => self.stop(slot, next),
            _ if self.is_settled(next) => self.stop(slot, leaver),
            Stage::Healthy { since } => {
                let deadline = since.plus(self.policy.healthy_for_ms);
                self.wait(WaitFor::Settled { slot, node }, since, deadline);
            }
            Stage::Failed => self.stop(slot, next),
            _ if self.now > deadline => self.stop(slot, next),
            _ => self.wait(WaitFor::Health { slot, node }, next.placed, deadline),
        }
    }

    /// Stop all but the best replica of a slot without one of the target.
    ///
    /// An update that came during another one leaves two, and the slot has no room for a third.
    fn stop_superseded(&mut self, parts: &Parts<'_>) {
        let former = self.rollout.from;
        let best = parts.others.iter().max_by_key(|other| {
            (other.is_healthy(), !other.leaves, Some(other.version) == former, Reverse(other.fence))
        });
        let best = best.map(|best| best.fence);
        for other in parts.others.iter().filter(|other| Some(other.fence) != best) {
            self.stop(parts.slot, other);
        }
    }

    /// A slot has no replica but such as end.
    fn fill(&mut self, parts: &Parts<'_>) {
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
        if self.is_aside(parts) {
            // It takes no move's turn.
            self.rollout.memory.begun.entry(parts.slot).or_insert(self.now);
        }
        let unproven = match self.rollout.phase {
            Phase::Held(_) => !self.rollout.goes_back,
            Phase::Rolling => !is_begun && !self.may_begin(),
            Phase::Done | Phase::RollingBack | Phase::RolledBack => false,
        };
        match self.rollout.from {
            Some(former) if unproven => {
                // The slot serves meanwhile, and has its turn later.
                self.step.actions.push(Action::Start { slot: parts.slot, version: former });
            }
            None if matches!(self.rollout.phase, Phase::Held(_)) => {}
            _ => self.start_target(parts.slot),
        }
    }

    fn start_target(&mut self, slot: u32) {
        // Paused after too many failures: whoever resumes decides.
        if self.rollout.failures > self.policy.max_failures {
            return;
        }
        let since = self.mark_begun(slot);
        self.step.actions.push(Action::Start { slot, version: self.rollout.target() });
        self.wait(WaitFor::Place { slot }, since, since.plus(self.policy.healthy_within_ms));
    }

    fn mark_begun(&mut self, slot: u32) -> MonoMs {
        let begun = &mut self.rollout.memory.begun;
        if !begun.contains_key(&slot) {
            self.in_flight += 1;
        }
        *begun.entry(slot).or_insert(self.now)
    }

    fn stop(&mut self, slot: u32, replica: &ReplicaView) {
        self.step.actions.push(Action::Stop { slot, fence: replica.fence });
    }

    fn wait(&mut self, what: WaitFor, since: MonoMs, deadline: MonoMs) {
        self.step.waits.push(Wait { what, since, deadline: Some(deadline) });
    }

    /// Whether one more slot may be changed. A service's first version has nothing to protect.
    fn may_begin(&self) -> bool {
        let is_first = self.rollout.from.is_none() && self.rollout.phase == Phase::Rolling;
        !self.rollout.paused && (is_first || self.in_flight < self.policy.parallel.max(1))
    }

    /// Whether a replica of the target has been healthy for long enough. On the way back: at once.
    fn is_settled(&self, target: &ReplicaView) -> bool {
        match target.stage {
            Stage::Healthy { since } => {
                self.rollout.goes_back || self.now.since(since) >= self.policy.healthy_for_ms
            }
            _ => false,
        }
    }
}
