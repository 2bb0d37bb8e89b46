//! Runs a round: counts failures, decides whether to roll back or hold, and then processes the
//! slots.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use zlayer_core::rollout::{
    Cause, HoldReason, OnFailure, Order, Phase, Preparation, Stage, Wait, WaitFor,
};
use zlayer_core::service::ReplacementStep;
use zlayer_core::time::MonoMs;

use super::blame::{Blame, Evidence};
use super::round::{Actions, Round};
use super::slot::{ReplicaView, SlotView};
use super::stops::{HeldStop, StopReason};

/// Time for which a worker may wait for a transient fault before another node is tried,
/// milliseconds.
const TRANSIENT_FAULT_WAIT_MS: u64 = 30_000;

/// The failures that one step finds.
#[derive(Default)]
struct Failed {
    /// A replica of the service's first version is failing, and its worker keeps restarting it.
    is_first_failing: bool,
    /// A replica fails on a node that its slot can't leave, though the version works elsewhere.
    is_stuck: bool,
}

impl Round<'_> {
    /// Decide the next actions from the current state of the slots. The caller must apply them
    /// before the next round.
    pub(crate) fn run(mut self) -> Actions {
        // A failed first version is reported as held, but its replicas are still restarted. So
        // process the slots as if the rollout were still rolling.
        let keeps_trying = self.rollout.keeps_trying();
        if keeps_trying {
            self.rollout.phase = Phase::Rolling;
            self.rollout.failures = 0;
        }
        self.rollout.memory.phase_since.get_or_insert(self.now);
        let failed = self.count_failures(keeps_trying);
        self.count_unprepared();
        if self.rollout.is_active() {
            self.count_overdue();
        }
        if self.rollout.failures > self.policy.max_failures && !self.rollout.paused {
            self.stops.has_new_target = true;
            self.give_up(if failed.is_stuck { OnFailure::Hold } else { self.policy.on_failure });
            self.rollout.memory.phase_since.get_or_insert(self.now);
        }
        let is_complete = self.advance_slots();
        self.finish_phase(is_complete);
        let need = self.stops.order.needs.first().map(|name| WaitFor::Need { name: name.clone() });
        self.actions.waits.extend(need.map(|what| Wait { what, since: self.now, deadline: None }));
        if self.rollout.phase == Phase::Rolling && (keeps_trying || failed.is_first_failing) {
            self.rollout.phase = Phase::Held(HoldReason::NoFormerVersion);
            self.rollout.failures = 1;
        }
        self.actions
    }

    /// Request the stop of each replica that has failed, and count each failure of an update once.
    fn count_failures(&mut self, keeps_trying: bool) -> Failed {
        let Self { now, policy, slots, .. } = *self;
        let mut failed = Failed::default();
        let target = self.rollout.target();
        let is_first = self.rollout.from.is_none() && self.rollout.phase == Phase::Rolling;
        let evidence = LazyCell::new(|| Evidence::gather(slots));
        let has_outdated = LazyCell::new(|| {
            let mut replicas = slots.iter().flat_map(|view| &view.replicas);
            replicas.any(|replica| replica.version != target && replica.serves())
        });
        for view @ SlotView { slot, step, repaired_version, replicas } in slots {
            // Outside an update, a replica that has to be replaced has failed by itself. That does
            // not count against the version, but the replica's node is avoided for a while.
            // A slot whose node was lost during the rollout is updated when the node returns. A
            // failure then still counts against the version.
            let is_changing = self.rollout.is_updating()
                || replicas.iter().any(|other| other.version != target)
                || step.has_turn() && *has_outdated;
            let is_awaited = is_changing
                || step.has_turn()
                || replicas.iter().any(|other| other.leaves || other.serves());
            for replica in replicas.iter().filter(|replica| !replica.is_outgoing()) {
                // The successor of a move that can be undone says nothing about its version.
                if *step != ReplacementStep::Idle
                    && replica.fails_trial(policy, now)
                    && self.seats.can_return(*slot, replica)
                {
                    continue;
                }
                let is_rolled_out = self.rolls_out(replica);
                let is_update = is_changing && is_rolled_out && *repaired_version != Some(target);
                let evidence = || &evidence[&replica.version];
                let is_young = now.since(replica.placed) <= policy.healthy_within_ms;
                let has_ended = replica.stage == Stage::Failed;
                let has_exits = replica.exits.is_some() && replica.cause == Cause::Version;
                let should_move =
                    |round: &Self| has_exits && round.should_move(*slot, replica, evidence());
                let is_lost = !replica.node_ready && !has_ended;
                let cause = match replica.stage {
                    Stage::Stopping { .. } => continue,
                    Stage::Failed if is_rolled_out => replica.cause,
                    _ if !is_update && !is_lost && !has_ended && should_move(self) => replica.cause,
                    _ if !is_rolled_out => continue,
                    _ if is_lost && is_young && is_update && self.rollout.from.is_some() => {
                        self.cause_of_loss(replica)
                    }
                    _ if is_lost => continue,
                    Stage::Starting | Stage::Unhealthy { .. }
                        if self.is_late(replica, is_awaited) =>
                    {
                        replica.cause
                    }
                    _ if is_update && has_exits && self.has_crashed(replica, evidence()) => {
                        Cause::Version
                    }
                    _ => continue,
                };
                let is_program_fault = cause == Cause::Version && !is_lost;
                let mut blame = match cause {
                    _ if is_lost && cause != Cause::Version => Blame::Node,
                    Cause::Node | Cause::Passing => self.blame_for_retries(*slot),
                    _ if is_program_fault && is_update => self.blame(view, replica, evidence()),
                    _ if is_program_fault && !has_ended && should_move(self) => Blame::Node,
                    Cause::Version => Blame::Version,
                };
                // A replica that failed before an operator resumed is replaced, and not counted
                // again.
                let is_in_this_phase = keeps_trying
                    || self
                        .rollout
                        .memory
                        .phase_since
                        .is_none_or(|phase_start| replica.placed >= phase_start);
                let is_counted = self.rollout.memory.counted_failures.contains(&replica.fence);
                if blame != Blame::Node && is_update && is_in_this_phase && !is_counted {
                    self.actions.culprit = self.actions.culprit.or(Some(replica.fence));
                    if is_first && !has_ended {
                        failed.is_first_failing = true;
                        if !should_move(self) {
                            continue;
                        }
                        blame = Blame::Node;
                    } else {
                        self.rollout.failures += 1;
                        self.rollout.memory.counted_failures.insert(replica.fence);
                        failed.is_stuck |= blame == Blame::Stuck;
                    }
                }
                if !self.stops.request(*slot, replica, StopReason::Failed) {
                    continue;
                }
                self.rollout.memory.counted_failures.remove(&replica.fence);
                self.actions.timed_out.extend((!has_ended && !is_lost).then_some(replica.node));
                if blame == Blame::Node {
                    self.rollout.memory.failed_by_node.entry(*slot).or_insert(now);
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
    fn count_unprepared(&mut self) {
        let Self { policy, slots, .. } = *self;
        let is_waiting =
            |view: &&SlotView| policy.order == Order::StopFirst || self.rollout.is_begun(view.slot);
        let replicas = slots.iter().filter(is_waiting).flat_map(|view| &view.replicas);
        let failed = replicas.filter(|replica| replica.successor == Preparation::Failed);
        let is_repair = |replica: &ReplicaView| {
            !self.rollout.is_active()
                || self.rolls_out(replica)
                || self.rollout.paused && replica.is_stale
        };
        let failed: Vec<_> = failed.map(|replica| (replica.fence, is_repair(replica))).collect();
        let known = std::mem::take(&mut self.rollout.memory.unprepared);
        for (fence, is_repair) in failed {
            self.rollout.memory.unprepared.insert(fence);
            self.rollout.failures += u32::from(!is_repair && !known.contains(&fence));
        }
    }

    /// Whether a replica that is not healthy has exceeded its deadline.
    fn is_late(&self, replica: &ReplicaView, is_awaited: bool) -> bool {
        let Self { now, policy, .. } = *self;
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
        let first = *self.rollout.memory.first_lost.get_or_insert(replica.node);
        if first == replica.node { Cause::Node } else { Cause::Version }
    }

    /// Add a failure for each slot whose new replica has found no node within `healthy_within`. Add
    /// one more if the update has been unable to stop an old replica for that long, because too few
    /// other replicas serve.
    fn count_overdue(&mut self) {
        let Self { now, policy, slots, .. } = *self;
        let overdue = |since: &MonoMs| now.since(*since) > policy.healthy_within_ms;
        let leavers: BTreeMap<u32, &ReplicaView> = slots
            .iter()
            .filter_map(|view| {
                Some((view.slot, view.replicas.iter().find(|replica| replica.leaves)?))
            })
            .collect();
        // The new version is not to blame if the old one could not move either.
        let mut is_stranded = |slot: u32| {
            leavers.get(&slot).is_some_and(|old| {
                self.seats.find(slot, old.node, old.version) == Err(HeldStop::NoPlace)
            })
        };
        let mut unplaced = 0;
        for (slot, since) in
            self.rollout.memory.begun.iter_mut().filter(|(_, since)| overdue(since))
        {
            *since = now;
            unplaced += u32::from(
                !is_stranded(*slot) && !self.rollout.memory.failed_by_node.contains_key(slot),
            );
        }
        let is_blocked =
            self.rollout.memory.blocked_since.take_if(|since| overdue(since)).is_some();
        // Without a version to return to, keep waiting for capacity.
        if self.rollout.is_updating() && self.rollout.from.is_some() {
            self.rollout.failures += unplaced + u32::from(is_blocked);
        }
    }

    fn give_up(&mut self, on_failure: OnFailure) {
        // The version that the rollback reverses serves, or served until the rollback stopped it.
        let has_served = |view: &SlotView| {
            let is_reversed = |replica: &ReplicaView| replica.version != self.rollout.target();
            view.step.has_turn()
                || view.replicas.iter().any(|replica| is_reversed(replica) && replica.serves())
        };
        let has_working_fallback =
            self.rollout.memory.reverses_completed_update && self.slots.iter().any(has_served);
        match self.rollout.phase {
            Phase::Held(_) => {}
            Phase::RollingBack if has_working_fallback && on_failure == OnFailure::Rollback => {
                let failed_version = self.rollout.target();
                self.rollout.from = Some(self.rollout.to);
                self.rollout.to = failed_version;
                self.rollout.begin_rollback();
            }
            Phase::RollingBack | Phase::RolledBack => {
                self.rollout.enter(Phase::Held(HoldReason::RollbackFailed));
            }
            Phase::Done => self.rollout.enter(Phase::Held(HoldReason::FailedLater)),
            Phase::Rolling if self.rollout.from.is_none() => {
                self.rollout.enter(Phase::Held(HoldReason::NoFormerVersion));
            }
            Phase::Rolling => match on_failure {
                OnFailure::Rollback => self.rollout.begin_rollback(),
                OnFailure::Hold => self.rollout.enter(Phase::Held(HoldReason::Policy)),
            },
        }
    }

    /// End the phase if every reachable slot is at the target, or else report what the rollout as a
    /// whole waits for.
    fn finish_phase(&mut self, is_complete: bool) {
        // An update must not end before some replica of the new version is proven. Otherwise a
        // version that fails when it first runs would not be rolled back.
        let has_run = !self.rollout.memory.proven.is_empty() || self.stops.policy.replicas == 0;
        let what = match self.rollout.phase {
            Phase::Held(reason) => WaitFor::Decision(reason),
            Phase::Rolling if is_complete && !has_run => WaitFor::FirstRun,
            Phase::Rolling if is_complete => return self.rollout.enter(Phase::Done),
            Phase::RollingBack if is_complete => return self.rollout.enter(Phase::RolledBack),
            _ if self.rollout.paused && !is_complete => WaitFor::Resume,
            _ => return,
        };
        let since = *self.rollout.memory.phase_since.get_or_insert(self.now);
        self.actions.waits.push(Wait { what, since, deadline: None });
    }
}
