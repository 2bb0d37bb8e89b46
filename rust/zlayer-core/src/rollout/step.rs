//! One step of a rollout: counts failures, decides whether to roll back or hold, and then processes
//! the slots.

use std::cell::LazyCell;

use zlayer_collections::{SortedMap, SortedSet};

use crate::time::MonoMs;

use super::action::Step;
use super::blame::{Blame, Evidence};
use super::policy::{OnFailure, Order, UpdatePolicy};
use super::record::{HoldReason, Phase, Rollout};
use super::round::{RoomFor, Round};
use super::serving::{Serving, Stage};
use super::slot::{Cause, Preparation, ReplicaView, SlotView};
use super::stops::{Room, StopReason, Stops};
use super::wait::{Wait, WaitFor};

/// Time for which a worker may wait for a transient fault before another node is tried,
/// milliseconds.
const TRANSIENT_FAULT_WAIT_MS: u64 = 30_000;

/// The failures that one step finds.
#[derive(Default)]
struct Failed {
    /// Fences of the failed replicas that are stopped.
    fences: SortedSet<u64>,
    /// A replica of the service's first version is failing, and its worker keeps restarting it.
    is_first_failing: bool,
    /// A replica fails on a node that its slot can't leave, though the version works elsewhere.
    is_stuck: bool,
}

impl Rollout {
    /// Decide the next actions from the current state of the slots. The caller must apply them
    /// before the next step.
    pub fn step(
        &mut self,
        now: MonoMs,
        policy: &UpdatePolicy,
        slots: &[SlotView],
        stops: &mut Stops,
        room_for: &mut RoomFor<'_>,
    ) -> Step {
        let mut step = Step::default();
        // A failed first version is reported as held, but its replicas are still restarted. So
        // process the slots as if the rollout were still rolling.
        let keeps_trying = self.keeps_trying();
        if keeps_trying {
            self.phase = Phase::Rolling;
            self.failures = 0;
        }
        self.memory.phase_since.get_or_insert(now);
        let failed = self.count_failures(now, policy, slots, keeps_trying, stops, &mut step);
        if self.is_active() {
            self.count_unprepared(policy, slots);
            self.count_overdue(now, policy, slots, room_for);
        }
        if self.failures > policy.max_failures && !self.paused {
            stops.has_new_target = true;
            self.give_up(if failed.is_stuck { OnFailure::Hold } else { policy.on_failure }, slots);
            self.memory.phase_since.get_or_insert(now);
        }
        self.memory.is_rollback_checked = self.goes_back
            && (self.replaces_serving(slots, Serving::Unknown) || self.moves_serving(slots));
        let (step, is_complete) =
            Round::new(self, now, policy, slots, &failed.fences, stops, step).run(room_for);
        self.finish_phase(is_complete);
        if self.phase == Phase::Rolling && (keeps_trying || failed.is_first_failing) {
            self.phase = Phase::Held(HoldReason::NoFormerVersion);
            self.failures = 1;
        }
        step
    }

    /// Return what each stop that was held back is waiting for. Call this after the step has
    /// requested all of its stops.
    ///
    /// Such a wait has a deadline only in an update, and only while no slot is down: a slot that is
    /// down has its own deadline.
    pub fn wait_for_stops(
        &mut self,
        stops: &mut Stops,
        now: MonoMs,
        policy: &UpdatePolicy,
    ) -> Vec<Wait> {
        let are_all_up = stops.slots_down == 0 && stops.doubtful.is_empty();
        let can_fail = self.phase == Phase::Rolling && self.from.is_some() && are_all_up;
        let is_blocked =
            |wait_for: &WaitFor| can_fail && matches!(wait_for, WaitFor::OtherReplicas { .. });
        let held_since = self.memory.held_since.unwrap_or(now);
        let blocked_since = self.memory.blocked_since.unwrap_or(now);
        self.memory.held_since = (!stops.waits.is_empty()).then_some(held_since);
        self.memory.blocked_since = stops.waits.iter().any(is_blocked).then_some(blocked_since);
        let deadline = Some(blocked_since.plus(policy.healthy_within_ms));
        let wait = |wait_for| {
            if is_blocked(&wait_for) {
                Wait { what: wait_for, since: blocked_since, deadline }
            } else {
                Wait { what: wait_for, since: held_since, deadline: None }
            }
        };
        stops.waits.drain(..).map(wait).collect()
    }

    /// Count each failure of a replica of the target once, and request the replica's stop.
    fn count_failures(
        &mut self,
        now: MonoMs,
        policy: &UpdatePolicy,
        slots: &[SlotView],
        keeps_trying: bool,
        stops: &mut Stops,
        step: &mut Step,
    ) -> Failed {
        let mut failed = Failed::default();
        if !self.is_active() {
            return failed;
        }
        let target = self.target();
        let is_first = self.from.is_none() && self.phase == Phase::Rolling;
        let evidence = LazyCell::new(|| Evidence::gather(slots, target));
        let has_outdated = LazyCell::new(|| {
            let mut replicas = slots.iter().flat_map(|view| &view.replicas);
            replicas.any(|replica| replica.version != target && replica.serves())
        });
        for view @ SlotView { slot, replicas } in slots {
            // Outside an update, a replica that has to be replaced has failed by itself. That does
            // not count against the version, but the replica's node is avoided for a while.
            // A slot whose node was lost during the rollout is updated when the node returns. A
            // failure then still counts against the version.
            let is_update = self.is_updating()
                || replicas.iter().any(|other| other.version != target)
                || self.memory.interrupted.contains(slot) && *has_outdated;
            let is_awaited = is_update
                || self.memory.interrupted.contains(slot)
                || replicas.iter().any(|other| other.leaves || other.serves());
            for replica in
                replicas.iter().filter(|replica| replica.version == target && !replica.leaves)
            {
                let is_young = now.since(replica.placed) <= policy.healthy_within_ms;
                let has_ended = replica.stage == Stage::Failed;
                let has_exits = replica.exits.is_some() && replica.cause == Cause::Version;
                let should_move = |rollout: &Self| {
                    has_exits && rollout.should_move(*slot, replica, &evidence, now)
                };
                let is_lost = !replica.node_ready && !has_ended;
                let cause = match replica.stage {
                    Stage::Failed => replica.cause,
                    Stage::Stopping { .. } => continue,
                    _ if is_lost && is_young && is_update && self.from.is_some() => {
                        self.cause_of_loss(replica)
                    }
                    _ if is_lost => continue,
                    Stage::Starting | Stage::Unhealthy { .. }
                        if self.is_late(now, policy, replica, is_awaited) =>
                    {
                        replica.cause
                    }
                    _ if is_update && has_exits && self.has_crashed(replica, &evidence, now) => {
                        Cause::Version
                    }
                    _ if !is_update && should_move(self) => Cause::Version,
                    _ => continue,
                };
                let is_program_fault = cause == Cause::Version && !is_lost;
                let mut blame = match cause {
                    Cause::Node | Cause::Passing => Blame::Node,
                    _ if is_program_fault && is_update => self.blame(view, replica, &evidence, now),
                    _ if is_program_fault && !has_ended && should_move(self) => Blame::Node,
                    Cause::Version => Blame::Version,
                };
                // A replica that failed before an operator resumed is replaced, and not counted
                // again.
                let is_in_this_phase = keeps_trying
                    || self
                        .memory
                        .phase_since
                        .is_none_or(|phase_start| replica.placed >= phase_start);
                let is_counted = self.memory.counted.contains(&replica.fence);
                if blame != Blame::Node && is_update && is_in_this_phase && !is_counted {
                    step.culprit = step.culprit.or(Some(replica.fence));
                    if is_first && !has_ended {
                        failed.is_first_failing = true;
                        if !should_move(self) {
                            continue;
                        }
                        blame = Blame::Node;
                    } else {
                        self.failures += 1;
                        self.memory.counted.insert(replica.fence);
                        failed.is_stuck |= blame == Blame::Stuck;
                    }
                }
                if !stops.request(*slot, replica, StopReason::Failed) {
                    continue;
                }
                self.memory.counted.remove(&replica.fence);
                failed.fences.insert(replica.fence);
                step.timed_out.extend((!has_ended && !is_lost).then_some(replica.node));
                if blame == Blame::Node {
                    self.memory.unlucky.insert(*slot);
                    if is_program_fault {
                        self.record_move(*slot, replica.node);
                    }
                }
            }
        }
        failed
    }

    /// Count it as a failure when a worker can't fetch or install the target version for a slot
    /// that is waiting for that. Each failed attempt counts once.
    fn count_unprepared(&mut self, policy: &UpdatePolicy, slots: &[SlotView]) {
        let is_waiting =
            |view: &&SlotView| policy.order == Order::StopFirst || self.is_begun(view.slot);
        let replicas = slots.iter().filter(is_waiting).flat_map(|view| &view.replicas);
        let failed = replicas.filter(|replica| replica.successor == Preparation::Failed);
        let failed: SortedSet<u64> = failed.map(|replica| replica.fence).collect();
        self.failures += failed.difference(&self.memory.unprepared).count() as u32;
        self.memory.unprepared = failed;
    }

    /// Whether a replica that is not healthy has exceeded its deadline.
    fn is_late(
        &self,
        now: MonoMs,
        policy: &UpdatePolicy,
        replica: &ReplicaView,
        is_awaited: bool,
    ) -> bool {
        let waited = now.since(self.unhealthy_since(replica));
        match replica.cause {
            Cause::Version => is_awaited && waited > replica.healthy_within_ms(policy),
            Cause::Node | Cause::Passing => {
                waited > TRANSIENT_FAULT_WAIT_MS.min(policy.healthy_within_ms)
            }
        }
    }

    /// Decide what is to blame for a node that was lost soon after it got the version. The first
    /// loss counts as chance; from the second on, the version may be taking machines down.
    fn cause_of_loss(&mut self, replica: &ReplicaView) -> Cause {
        let first = *self.memory.first_lost.get_or_insert(replica.node);
        if first == replica.node { Cause::Node } else { Cause::Version }
    }

    /// Add a failure for each slot whose new replica has found no node within `healthy_within`. Add
    /// one more if the update has been unable to stop an old replica for that long, because too few
    /// other replicas serve.
    fn count_overdue(
        &mut self,
        now: MonoMs,
        policy: &UpdatePolicy,
        slots: &[SlotView],
        room_for: &mut RoomFor<'_>,
    ) {
        let overdue = |since: &MonoMs| now.since(*since) > policy.healthy_within_ms;
        let leavers: SortedMap<u32, &ReplicaView> = slots
            .iter()
            .filter_map(|view| {
                Some((view.slot, view.replicas.iter().find(|replica| replica.leaves)?))
            })
            .collect();
        // The new version is not to blame if the old one could not move either.
        let mut is_stranded = |slot: u32| {
            leavers
                .get(&slot)
                .is_some_and(|old| room_for(slot, old.node, old.version) == Room::Nowhere)
        };
        let mut unplaced = 0;
        for (slot, since) in self.memory.begun.iter_mut().filter(|(_, since)| overdue(since)) {
            *since = now;
            unplaced += u32::from(!is_stranded(*slot) && !self.memory.unlucky.contains(slot));
        }
        let is_blocked = self.memory.blocked_since.take_if(|since| overdue(since)).is_some();
        // Without a version to return to, keep waiting for capacity.
        if self.is_updating() && self.from.is_some() {
            self.failures += unplaced + u32::from(is_blocked);
        }
    }

    /// Whether a replica of another version than the target serves, or served until this rollout
    /// stopped it. With `at_least` set to [`Serving::Unknown`], it is enough that it may serve.
    fn replaces_serving(&self, slots: &[SlotView], at_least: Serving) -> bool {
        let mut replicas = slots.iter().flat_map(|view| &view.replicas);
        self.phase == Phase::RollingBack && self.has_interrupted_slots()
            || replicas
                .any(|replica| replica.version != self.target() && replica.serving() >= at_least)
    }

    /// Whether a replica that may be serving is being replaced, possibly by the same version. That is
    /// so if the replica has to leave its node, if its slot has a second such replica, or if it has
    /// already been stopped for its successor.
    fn moves_serving(&self, slots: &[SlotView]) -> bool {
        let has_move = |view: &SlotView| {
            let mut serving = view.replicas.iter().filter(|other| other.serving() != Serving::No);
            serving.next().is_some_and(|first| first.leaves || serving.next().is_some())
        };
        self.has_interrupted_slots() || slots.iter().any(has_move)
    }

    fn give_up(&mut self, on_failure: OnFailure, slots: &[SlotView]) {
        let has_working_fallback =
            self.memory.reverses_completed_update && self.replaces_serving(slots, Serving::Yes);
        match self.phase {
            Phase::Held(_) => {}
            Phase::RollingBack if has_working_fallback && on_failure == OnFailure::Rollback => {
                let failed_version = self.target();
                self.from = Some(self.to);
                self.to = failed_version;
                self.begin_rollback();
            }
            Phase::RollingBack | Phase::RolledBack => {
                self.enter(Phase::Held(HoldReason::RollbackFailed));
            }
            Phase::Done => self.enter(Phase::Held(HoldReason::FailedLater)),
            Phase::Rolling if self.from.is_none() => {
                self.enter(Phase::Held(HoldReason::NoFormerVersion));
            }
            Phase::Rolling => match on_failure {
                OnFailure::Rollback => self.begin_rollback(),
                OnFailure::Hold => self.enter(Phase::Held(HoldReason::Policy)),
            },
        }
    }

    fn finish_phase(&mut self, is_complete: bool) {
        match self.phase {
            Phase::Rolling if is_complete => self.enter(Phase::Done),
            Phase::RollingBack if is_complete => self.enter(Phase::RolledBack),
            _ => {}
        }
    }
}
