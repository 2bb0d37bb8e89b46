//! Which replicas count as ready.

use zlayer_core::record::{Liveness, Reason};
use zlayer_core::service::{ServiceRecord, ServiceVerb};

use super::rig::{Rig, quick_service};
use crate::scheduling::{NodeReport, ReplicaState, ReplicaStatus};
use crate::verdict::{HealthState, ServiceFacts};

fn facts(rig: &mut Rig) -> ServiceFacts {
    let now = rig.follow();
    ServiceFacts::of(&rig.planner, rig.state.service("web").unwrap(), now)
}

#[test]
fn a_replica_out_of_contact_serves_only_through_an_announced_restart() {
    for restarting in [false, true] {
        let mut rig = Rig::at_level(7, &[1], 0);
        rig.roll_out("web", 1, quick_service(1));
        let (report, now) = (NodeReport { restarting, ..rig.report_of(1_000) }, rig.follow());
        rig.planner.take_reports(&rig.state, now, &[(1_000, report)]);
        rig.shift(1_000, Liveness::Suspect, Reason::ConnectionLost);
        let silent = facts(&mut rig);
        assert_eq!(silent.all_serving(), usize::from(restarting));
        assert_eq!(silent.verdict().alarm, !restarting);
        assert_eq!(silent.done_in_ms.is_some(), restarting);
        rig.lose(1_000);
        assert_eq!(facts(&mut rig).all_serving(), 0);
    }
}

#[test]
fn a_new_leader_does_not_take_a_start_after_a_reboot_for_the_first() {
    // With the longer time, the first rollout has not ended.
    for healthy_for_ms in [0, 10_000] {
        let mut rig = Rig::at_level(7, &[1], 0);
        let mut spec = Box::new(quick_service(1));
        spec.update.healthy_for_ms = healthy_for_ms;
        rig.ask("web", ServiceVerb::Apply { replicas: Some(1), spec }).unwrap();
        rig.pass(400);
        assert_eq!(facts(&mut rig).serving, 1);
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
fn a_surplus_replica_serves_but_makes_its_service_neither_well_nor_done() {
    let mut rig = Rig::at_level(7, &[1, 1], 0);
    rig.roll_out("web", 2, quick_service(1));
    let scaled =
        ServiceRecord { wanted: 1, ..ServiceRecord::clone(rig.state.service("web").unwrap()) };
    rig.lose(scaled.last_node(0).unwrap());
    let now = rig.follow();
    let facts = ServiceFacts::of(&rig.planner, &scaled, now);
    assert_eq!((facts.verdict().health, facts.done_in_ms), (HealthState::Degraded, None));
    assert_eq!(facts.verdict().reason, "1 of 1 ready, 1 of them kept after scaling down");
    let fleet = rig.planner.fleet();
    assert_eq!(
        fleet.reachability.endpoints(&scaled, &fleet.view),
        [scaled.slots[&1].replicas[0].fence].into()
    );
}
