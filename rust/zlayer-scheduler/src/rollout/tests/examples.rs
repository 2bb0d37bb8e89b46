//! One example for each rule of a rollout.

use zlayer_core::record::node_names::NodeNames;
use zlayer_core::rollout::{
    Cause, HoldReason, OnFailure, Order, Override, Phase, Preparation, Rollout, Stage, Standing,
    UpdatePolicy, Wait, WaitFor,
};
use zlayer_core::service::ReplacementStep::Idle;
use zlayer_core::time::MonoMs;

use super::{Action, Advance, Outcome};
use crate::rollout::{Eviction, Mobility, ReplicaView, SlotView};

const NOW: MonoMs = MonoMs(1_000_000);

fn policy(order: Order) -> UpdatePolicy {
    UpdatePolicy { order, ..UpdatePolicy::default() }
}

fn replica(fence: u64, version: u64, stage: Stage) -> ReplicaView {
    let placed = if version == 1 { MonoMs(0) } else { NOW };
    let node = 1_000 + fence;
    let cause = Cause::Version;
    ReplicaView {
        fence,
        version,
        node,
        node_ready: true,
        placed,
        stage,
        leaves: false,
        is_stale: false,
        standing: Standing::Down,
        start_allowance_ms: 0,
        eviction: Eviction::Waits,
        cause,
        successor: Preparation::Ready,
        exits: None,
        mobility: Mobility::NoRoom,
    }
}

fn old(fence: u64) -> ReplicaView {
    replica(fence, 1, Stage::Healthy { since: MonoMs(1) })
}

fn slots(replicas: Vec<Vec<ReplicaView>>) -> Vec<SlotView> {
    (0..)
        .zip(replicas)
        .map(|(slot, replicas)| SlotView { slot, step: Idle, repaired_version: None, replicas })
        .collect()
}

fn start(slot: u32, version: u64) -> Action {
    Action::Start { slot, version }
}

fn stop(slot: u32, fence: u64) -> Action {
    Action::Stop { slot, fence }
}

#[test]
fn start_first_stops_the_old_replica_once_the_new_one_has_been_healthy_for_long_enough() {
    let mut rollout = Rollout::new(Some(1), 2);
    let policy = policy(Order::StartFirst);
    let mut step =
        |now, new| rollout.advance(now, &policy, &slots(vec![vec![old(1), new], vec![old(2)]]));
    assert_eq!(step(NOW, replica(3, 2, Stage::Starting)).actions, []);
    let healthy = replica(3, 2, Stage::Healthy { since: NOW });
    let Outcome { actions, waits } = step(NOW.plus(9_999), healthy.clone());
    assert_eq!(actions, []);
    assert_eq!(
        waits[0].describe("web", &NodeNames::default(), NOW.plus(9_999)),
        "web.0 on node 1003 to stay healthy, 9 s of 10 s"
    );
    assert_eq!(step(NOW.plus(10_000), healthy).actions, [stop(0, 1)]);
}

#[test]
fn stop_first_keeps_a_replica_until_its_worker_has_prepared_the_new_version() {
    let mut rollout = Rollout::new(Some(1), 2);
    let policy = policy(Order::StopFirst);
    let slots_with = |successor| slots(vec![vec![ReplicaView { successor, ..old(1) }]]);
    assert_eq!(rollout.advance(NOW, &policy, &slots_with(Preparation::UnderWay)).actions, []);
    let later = NOW.plus(2 * policy.healthy_within_ms);
    let Outcome { actions, waits } =
        rollout.advance(later, &policy, &slots_with(Preparation::UnderWay));
    assert_eq!((actions, rollout.failures), (vec![], 0));
    assert_eq!(
        waits[0].describe("web", &NodeNames::default(), later),
        "node 1001 to prepare the new version of web.0, 600 s"
    );
    assert_eq!(
        rollout.advance(later, &policy, &slots_with(Preparation::Ready)).actions,
        [stop(0, 1)]
    );
}

#[test]
fn each_failed_preparation_counts_once_and_stops_nothing() {
    let policy = UpdatePolicy { max_failures: 1, ..policy(Order::StopFirst) };
    let mut rollout = Rollout::new(Some(1), 2);
    for (successor, phase) in [
        (Preparation::Failed, Phase::Rolling),
        (Preparation::Failed, Phase::Rolling),
        (Preparation::UnderWay, Phase::Rolling),
        (Preparation::Failed, Phase::RolledBack),
    ] {
        let step =
            rollout.advance(NOW, &policy, &slots(vec![vec![ReplicaView { successor, ..old(1) }]]));
        assert_eq!((step.actions, rollout.phase), (vec![], phase));
    }
}

#[test]
fn stop_first_keeps_the_last_healthy_slot_while_the_node_of_another_is_lost() {
    let lost = ReplicaView { node_ready: false, ..replica(3, 2, Stage::Stopping { since: NOW }) };
    let view = slots(vec![vec![lost], vec![old(2)]]);
    let mut rollout = Rollout::new(Some(1), 2);
    let policy = policy(Order::StopFirst);
    let step = rollout.advance(NOW, &policy, &view);
    assert_eq!(step.actions, []);
    assert_eq!(
        step.waits[0].what,
        WaitFor::OtherReplicas { slot: 1, serving: 1, insist: Override::Parallel(2) }
    );

    let replaced = replica(4, 2, Stage::Healthy { since: MonoMs(1) });
    let step = rollout.clone().advance(NOW, &policy, &slots(vec![vec![replaced], vec![old(2)]]));
    assert_eq!(step.actions, [stop(1, 2)]);

    let step = rollout.advance(NOW.plus(policy.healthy_within_ms + 1), &policy, &view);
    assert_eq!((step.actions, rollout.phase), (vec![], Phase::RolledBack));

    let both = UpdatePolicy { parallel: 2, ..policy };
    assert_eq!(Rollout::new(Some(1), 2).advance(NOW, &both, &view).actions, [stop(1, 2)]);
}

#[test]
fn stop_first_is_not_done_while_the_nodes_of_all_slots_are_lost() {
    let lost = |fence| vec![ReplicaView { node_ready: false, ..old(fence) }];
    let mut rollout = Rollout::new(Some(1), 2);
    let policy = policy(Order::StopFirst);
    for now in [NOW, NOW.plus(2 * policy.healthy_within_ms)] {
        rollout.advance(now, &policy, &slots(vec![lost(1), lost(2)]));
        assert_eq!(rollout.phase, Phase::Rolling);
    }
}

#[test]
fn stop_first_leaves_enough_slots_healthy() {
    let mut rollout = Rollout::new(Some(1), 2);
    let policy = policy(Order::StopFirst);
    let unhealthy = replica(2, 1, Stage::Unhealthy { since: NOW });
    let step =
        rollout.advance(NOW, &policy, &slots(vec![vec![old(1)], vec![unhealthy], vec![old(3)]]));
    assert_eq!(step.actions, [stop(1, 2)], "what serves nothing is changed first");
    let stopping = replica(2, 1, Stage::Stopping { since: NOW });
    let step =
        rollout.advance(NOW, &policy, &slots(vec![vec![old(1)], vec![stopping], vec![old(3)]]));
    assert_eq!(step.actions, []);
    let step = rollout.advance(NOW, &policy, &slots(vec![vec![old(1)], vec![], vec![old(3)]]));
    assert_eq!(step.actions, [start(1, 2)]);
}

#[test]
fn a_failed_version_is_rolled_back_without_stopping_healthy_replicas() {
    let mut rollout = Rollout::new(Some(1), 2);
    let policy = policy(Order::StartFirst);
    let failed = replica(3, 2, Stage::Failed);
    let step = rollout.advance(NOW, &policy, &slots(vec![vec![old(1), failed], vec![old(2)]]));
    assert_eq!(step.actions, [stop(0, 3)]);
    let gone = slots(vec![vec![old(1)], vec![old(2)]]);
    assert_eq!(rollout.advance(NOW, &policy, &gone), Outcome::default());
    assert_eq!(rollout.phase, Phase::RolledBack);
    assert_eq!(rollout.target(), 1);
}

#[test]
fn a_failed_rollback_is_held_and_can_be_resumed() {
    let mut rollout = Rollout::new(Some(1), 2);
    let policy = policy(Order::StopFirst);
    assert!(rollout.roll_back());
    let mut broken = replica(4, 1, Stage::Failed);
    broken.placed = NOW;
    let step = rollout.advance(NOW, &policy, &slots(vec![vec![broken]]));
    assert_eq!(rollout.phase, Phase::Held(HoldReason::RollbackFailed));
    let what = WaitFor::Decision(HoldReason::RollbackFailed);
    assert_eq!(step.waits, [Wait { what, since: NOW, deadline: None }]);
    rollout.resume();
    assert_eq!((rollout.phase, rollout.target()), (Phase::RollingBack, 1));
}

#[test]
fn a_failed_version_is_held_by_policy_or_without_a_former_version() {
    for (from, on_failure, reason) in [
        (Some(1), OnFailure::Hold, HoldReason::Policy),
        (None, OnFailure::Rollback, HoldReason::NoFormerVersion),
    ] {
        let policy = UpdatePolicy { on_failure, ..UpdatePolicy::default() };
        let mut rollout = Rollout::new(from, 2);
        rollout.advance(NOW, &policy, &slots(vec![vec![replica(3, 2, Stage::Failed)]]));
        assert_eq!(rollout.phase, Phase::Held(reason));
        assert_eq!(rollout.roll_back(), from.is_some());
    }
}

#[test]
fn a_replica_that_never_gets_healthy_fails_at_its_deadline() {
    let mut rollout = Rollout::new(Some(1), 2);
    let policy = policy(Order::StartFirst);
    let view = slots(vec![vec![old(1), replica(3, 2, Stage::Starting)]]);
    let step = rollout.advance(NOW, &policy, &view);
    assert_eq!(
        step.waits[0].describe("web", &NodeNames::default(), NOW.plus(41_000)),
        "health of web.0 on node 1003, 41 s of 300 s"
    );
    assert_eq!(rollout.advance(NOW.plus(300_000), &policy, &view).actions, []);
    assert_eq!(rollout.advance(NOW.plus(300_001), &policy, &view).actions, [stop(0, 3)]);
    assert_eq!(rollout.phase, Phase::RollingBack);
}

#[test]
fn nodes_lost_before_an_update_are_skipped_and_a_second_loss_during_it_is_a_failure() {
    let mut rollout = Rollout::new(Some(1), 2);
    let policy = policy(Order::StartFirst);
    let mut away = old(1);
    away.node_ready = false;
    let step = rollout.advance(NOW, &policy, &slots(vec![vec![away.clone()], vec![old(2)]]));
    assert_eq!(step.actions, [start(1, 2)]);
    let updated = replica(3, 2, Stage::Healthy { since: MonoMs(1) });
    rollout.advance(NOW, &policy, &slots(vec![vec![away], vec![updated.clone()]]));
    assert_eq!(rollout.phase, Phase::Done);
    let step = rollout.advance(NOW, &policy, &slots(vec![vec![old(1)], vec![updated.clone()]]));
    assert_eq!(step.actions, [start(0, 2)], "it is updated when it is back");

    let mut rollout = Rollout::new(Some(1), 2);
    let mut lost = updated;
    lost.node_ready = false;
    let step = rollout.advance(NOW, &policy, &slots(vec![vec![old(1), lost.clone()]]));
    assert_eq!(step.actions, [stop(0, 3), start(0, 2)], "one lost node is not the version's fault");
    let second = ReplicaView { fence: 4, node: 1_004, ..lost };
    let step = rollout.advance(NOW, &policy, &slots(vec![vec![old(1), second]]));
    assert_eq!(step.actions, [stop(0, 4)]);
    assert_eq!(rollout.phase, Phase::RolledBack);
}

#[test]
fn a_paused_rollout_finishes_started_slots_and_starts_no_others() {
    let mut rollout = Rollout::new(Some(1), 2);
    let policy = policy(Order::StartFirst);
    rollout.pause();
    let settled = replica(3, 2, Stage::Healthy { since: MonoMs(1) });
    let view = slots(vec![vec![old(1), settled], vec![old(2)]]);
    let step = rollout.advance(NOW, &policy, &view);
    assert_eq!(step.actions, [stop(0, 1)]);
    assert_eq!(
        step.waits.last().unwrap().describe("web", &NodeNames::default(), NOW),
        "an operator to resume web, 0 s"
    );
    rollout.resume();
    let settled = replica(3, 2, Stage::Healthy { since: MonoMs(1) });
    let step = rollout.advance(NOW, &policy, &slots(vec![vec![settled], vec![old(2)]]));
    assert_eq!(step.actions, [start(1, 2)]);
}

#[test]
fn an_old_replica_that_ends_is_replaced_while_the_update_is_paused_or_held() {
    let stalls = [Rollout::pause, |rollout: &mut Rollout| {
        rollout.phase = Phase::Held(HoldReason::StopOverdue);
    }];
    for stall in stalls {
        for order in [Order::StartFirst, Order::StopFirst] {
            let mut rollout = Rollout::new(Some(1), 2);
            stall(&mut rollout);
            let policy = policy(order);
            let ended = ReplicaView { stage: Stage::Failed, placed: NOW, ..old(1) };
            let view = slots(vec![vec![ended], vec![old(2)]]);
            let step = rollout.advance(NOW, &policy, &view);
            assert_eq!(step.actions, [], "a version that ends at once must not loop quickly");
            let deadline = step.waits[0].deadline.unwrap();
            assert_eq!(rollout.advance(deadline, &policy, &view).actions, [stop(0, 1)]);
            let view = slots(vec![vec![], vec![old(2)]]);
            assert_eq!(rollout.advance(deadline, &policy, &view).actions, [start(0, 1)]);
        }
    }
}

#[test]
fn a_slot_that_is_not_placed_by_its_deadline_fails_the_update() {
    let mut rollout = Rollout::new(Some(1), 2);
    let policy = policy(Order::StartFirst);
    let view = slots(vec![vec![old(1)]]);
    let step = rollout.advance(NOW, &policy, &view);
    assert_eq!(
        step.waits[0].describe("web", &NodeNames::default(), NOW),
        "a node for web.0, 0 s of 300 s"
    );
    assert_eq!(rollout.advance(NOW.plus(300_000), &policy, &view).actions, [start(0, 2)]);
    rollout.advance(NOW.plus(300_001), &policy, &view);
    assert_eq!(rollout.phase, Phase::RolledBack);
}

#[test]
fn a_replica_that_does_not_exit_after_its_kill_holds_the_rollout() {
    let mut rollout = Rollout::new(Some(1), 2);
    let policy = policy(Order::StopFirst);
    let view = slots(vec![vec![replica(1, 1, Stage::Stopping { since: NOW })]]);
    assert_eq!(rollout.advance(NOW.plus(90_000), &policy, &view).actions, []);
    assert_eq!(rollout.phase, Phase::Rolling);
    rollout.advance(NOW.plus(90_001), &policy, &view);
    assert_eq!(rollout.phase, Phase::Held(HoldReason::StopOverdue));
}

#[test]
fn the_first_version_starts_in_all_slots_at_once() {
    let mut rollout = Rollout::new(None, 1);
    let policy = policy(Order::StartFirst);
    let step = rollout.advance(NOW, &policy, &slots(vec![vec![], vec![], vec![]]));
    assert_eq!(step.actions, [start(0, 1), start(1, 1), start(2, 1)]);
}

#[test]
fn stop_first_keeps_only_the_replica_with_the_highest_fence() {
    let mut rollout = Rollout::new(Some(1), 2);
    let policy = policy(Order::StopFirst);
    let step =
        rollout.advance(NOW, &policy, &slots(vec![vec![old(1), replica(2, 2, Stage::Starting)]]));
    assert_eq!(step.actions, [stop(0, 1)]);
}

#[test]
fn a_second_update_stops_the_replica_that_the_first_was_still_starting() {
    let mut rollout = Rollout::new(Some(1), 3);
    let policy = policy(Order::StartFirst);
    let superseded = replica(2, 2, Stage::Starting);
    let step = rollout.advance(NOW, &policy, &slots(vec![vec![old(1), superseded]]));
    assert_eq!(step.actions, [stop(0, 2), start(0, 3)]);
}
