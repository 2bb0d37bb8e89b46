//! Tests of which replicas count as serving.

use zlayer_core::record::{Liveness, Reason};
use zlayer_core::rollout::{Order, Phase};
use zlayer_core::service::{ServiceRecord, ServiceVerb};

use super::rig::{Rig, quick_service};
use crate::scheduling::{NodeReport, ReplicaCause, ReplicaState, ReplicaStatus};
use crate::verdict::{HealthState, ServiceFacts};

fn facts(rig: &mut Rig) -> ServiceFacts {
    let now = rig.follow();
    ServiceFacts::gather(&rig.planner, rig.state.service("web").unwrap(), now)
}

#[test]
fn a_replica_out_of_contact_serves_only_through_an_announced_restart() {
    for restarting in [false, true] {
        let mut rig = Rig::new(&[1], 0);
        rig.roll_out("web", 1, quick_service(1));
        let report = NodeReport { restarting, ..rig.report_of(1_000) };
        let now = rig.follow();
        rig.planner.take_reports(&rig.state, now, &[(1_000, report)]);
        rig.set_liveness(1_000, Liveness::Suspect, Reason::ConnectionLost);
        let silent = facts(&mut rig);
        assert_eq!(silent.all_serving(), usize::from(restarting));
        assert_eq!(silent.verdict().alarm, !restarting);
        assert_eq!(silent.done_in_ms.is_some(), restarting);
        rig.lose(1_000);
        assert_eq!(facts(&mut rig).all_serving(), 0);
    }
}

#[test]
fn new_leader_does_not_mistake_a_restart_after_a_reboot_for_a_first_start() {
    // With the longer time, the first rollout has not ended.
    for healthy_for_ms in [0, 10_000] {
        let mut rig = Rig::new(&[1], 0);
        let mut spec = Box::new(quick_service(1));
        spec.update.healthy_for_ms = healthy_for_ms;
        rig.request("web", ServiceVerb::Apply { replicas: Some(1), spec }).unwrap();
        rig.pass(400);
        assert_eq!(facts(&mut rig).serving, 1);
        rig.set_liveness(1_000, Liveness::Suspect, Reason::ConnectionLost);
        rig.set_liveness_with_incarnation(1_000, Liveness::Ready, Reason::SessionOpened, 2);
        rig.fail_over(true);
        let fence = rig.state.last_fence();
        let status =
            ReplicaStatus { state: ReplicaState::Starting, ..ReplicaStatus::healthy(fence) };
        let report = NodeReport { replicas: vec![status], ..rig.report_of(1_000) };
        let now = rig.follow();
        rig.planner.take_reports(&rig.state, now, &[(1_000, report)]);
        let verdict = facts(&mut rig).verdict();
        assert_eq!((verdict.health, verdict.alarm), (HealthState::Down, true));
    }
}

#[test]
fn surplus_replica_serves_but_its_service_is_degraded_and_not_done() {
    let mut rig = Rig::new(&[1, 1], 0);
    rig.roll_out("web", 2, quick_service(1));
    let scaled =
        ServiceRecord { wanted: 1, ..ServiceRecord::clone(rig.state.service("web").unwrap()) };
    rig.lose(scaled.last_node(0).unwrap());
    let now = rig.follow();
    let facts = ServiceFacts::gather(&rig.planner, &scaled, now);
    assert_eq!((facts.verdict().health, facts.done_in_ms), (HealthState::Degraded, None));
    assert_eq!(facts.verdict().reason, "1 of 1 ready, 1 of them kept after scaling down");
    let fleet = rig.planner.fleet();
    assert_eq!(
        fleet.reachability.endpoints(&scaled, &fleet.view),
        [scaled.slots[&1].replicas[0].fence].into()
    );
}

/// Pass time while `edit` changes the worker's reports on the replica with this fence. Its second
/// argument is the time.
fn pass_with_status(rig: &mut Rig, fence: u64, seconds: u32, edit: fn(&mut ReplicaStatus, u64)) {
    let mut worker = rig.workers.remove(&1_000).unwrap();
    for _ in 0..seconds * 10 {
        let mut report = worker.tick((&rig.state, 1_000, rig.now), &rig.program, &mut rig.starts);
        for status in report.replicas.iter_mut().filter(|status| status.fence == fence) {
            edit(status, rig.now);
        }
        let now = rig.follow();
        rig.planner.take_reports(&rig.state, now, &[(1_000, report)]);
        rig.pass(100);
    }
    rig.workers.insert(1_000, worker);
}

/// Pass time while the replica with this fence is reported as healthy, and restarts every two
/// seconds.
fn crash_loop(rig: &mut Rig, fence: u64, seconds: u32) {
    pass_with_status(rig, fence, seconds, |status, now| status.restarts = (now / 2_000) as u32);
}

#[test]
fn a_new_replica_is_not_proven_while_its_last_probe_has_failed() {
    let mut rig = Rig::at_level(9, &[2], 0);
    let mut spec = Box::new(quick_service(1));
    spec.update.healthy_for_ms = 3_000;
    rig.roll_out("web", 1, *spec.clone());
    rig.pass(4_000);
    spec.env.insert("TAG".into(), "second".into());
    rig.request("web", ServiceVerb::Apply { replicas: None, spec }).unwrap();
    rig.pass(1_000);
    let versions = |rig: &Rig| -> Vec<u64> {
        rig.state.service("web").unwrap().replicas().map(|(_, replica)| replica.version).collect()
    };
    let successor = rig.state.last_fence();
    pass_with_status(&mut rig, successor, 10, |status, _| status.cause = Some(ReplicaCause::Probe));
    assert_eq!(versions(&rig), [1, 2]);
    rig.pass(1_000);
    assert_eq!(versions(&rig), [2], "a probe that fails once must not begin the trial again");
}

#[test]
fn a_crash_looping_replica_does_not_justify_the_stop_of_the_only_serving_one() {
    let mut rig = Rig::new(&[2], 0);
    rig.roll_out("web", 2, quick_service(1));
    let looping = rig.state.service("web").unwrap().slots[&0].replicas[0].fence;
    crash_loop(&mut rig, looping, 6);
    assert_eq!(facts(&mut rig).serving, 1);
    rig.request("web", ServiceVerb::Scale { replicas: 1 }).unwrap();
    crash_loop(&mut rig, looping, 20);
    assert_eq!(facts(&mut rig).surplus, 1);
}

#[test]
fn a_new_leader_tells_a_first_start_from_a_start_after_a_reboot() {
    for has_rebooted in [false, true] {
        let mut rig = Rig::new(&[1], 0);
        let spec = Box::new(quick_service(1));
        rig.request("web", ServiceVerb::Apply { replicas: Some(1), spec }).unwrap();
        rig.fail_over(true);
        rig.follow();
        if has_rebooted {
            rig.set_liveness_with_incarnation(1_000, Liveness::Ready, Reason::SessionOpened, 2);
        }
        let fence = rig.state.last_fence();
        let status =
            ReplicaStatus { state: ReplicaState::Starting, ..ReplicaStatus::healthy(fence) };
        let report = NodeReport { replicas: vec![status], ..rig.report_of(1_000) };
        let now = rig.follow();
        rig.planner.take_reports(&rig.state, now, &[(1_000, report)]);
        assert_eq!(facts(&mut rig).verdict().alarm, has_rebooted);
    }
}

#[test]
fn a_manual_rollback_to_a_version_that_crashes_returns_to_the_serving_version() {
    for order in [Order::StartFirst, Order::StopFirst] {
        let mut rig = Rig::new(&[4], 0);
        for tag in ["first", "second"] {
            let mut spec = quick_service(1);
            spec.update.order = order;
            spec.update.healthy_for_ms = 3_000;
            spec.env.insert("TAG".into(), tag.into());
            rig.roll_out("web", 2, spec);
            rig.pass(8_000);
        }
        rig.request("web", ServiceVerb::RollBack { to: None }).unwrap();
        rig.pass(1_000);
        let newest = rig.state.last_fence();
        crash_loop(&mut rig, newest, 30);
        let service = rig.state.service("web").unwrap();
        let versions: Vec<u64> = service.replicas().map(|(_, replica)| replica.version).collect();
        assert_eq!((service.rollout.phase, versions), (Phase::RolledBack, vec![2, 2]), "{order:?}");
    }
}
