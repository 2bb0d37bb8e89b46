//! Tests that replicas with a stale address or secret are replaced in their own versions, and of
//! the drains and outcomes that depend on that.

use zlayer_core::command::Command;
use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Order, Phase};
use zlayer_core::service::{Kind, REPAIRS_LEVEL, ServiceRecord, ServiceVerb, Spec, Volume};
use zlayer_core::time::MonoMs;

use super::replacements::drain_keep_serving;
use super::restart_order::{put_password, server, verdict, versions};
use super::rig::{Rig, array, job, quick_service};
use crate::scheduling::Trial;
use crate::verdict::{HealthState, ServiceFacts};

/// A password with which no replica starts.
const BAD: u64 = 0xbad;

fn empty_cluster(level: u32) -> Rig {
    let mut rig = Rig::at_level(level, &[], 200);
    rig.add_node(4, Some(REPAIRS_LEVEL));
    rig.add_node(4, Some(REPAIRS_LEVEL));
    rig.tick();
    put_password(&mut rig, 1);
    rig
}

/// Make a cluster in which two replicas of `web` need a singleton `db`, and share its password.
fn cluster(level: u32) -> Rig {
    let mut rig = empty_cluster(level);
    rig.roll_out("db", 1, Spec { singleton: true, ..server(&[]) });
    rig.roll_out("web", 2, server(&["db"]));
    rig.pass(3_000);
    rig
}

fn service<'a>(rig: &'a Rig, name: &str) -> &'a ServiceRecord {
    rig.state.service(name).unwrap()
}

fn facts(rig: &Rig, name: &str) -> ServiceFacts {
    ServiceFacts::gather(&rig.planner, service(rig, name), MonoMs(rig.now))
}

fn node_of(rig: &Rig, name: &str) -> NodeId {
    service(rig, name).last_node(0).unwrap()
}

fn tagged(mut spec: Spec, tag: &str) -> Spec {
    spec.env.insert("TAG".into(), tag.into());
    spec
}

#[test]
fn a_secret_reaches_a_service_after_what_it_needs_through_a_job_and_any_election() {
    for election in (0..120).step_by(11) {
        let mut rig = empty_cluster(REPAIRS_LEVEL);
        rig.roll_out("db", 1, Spec { singleton: true, ..server(&[]) });
        rig.apply("migrate", Spec { needs: vec!["db".into()], ..job(1, array(1)) });
        rig.roll_out("web", 2, server(&["migrate"]));
        rig.pass(3_000);
        let highest_fence = service(&rig, "web").highest_fence;
        put_password(&mut rig, 2);
        for tick in 0..250 {
            if tick == election {
                rig.fail_over(election % 2 == 0);
            }
            rig.tick();
            let has_begun = service(&rig, "web").highest_fence > highest_fence;
            assert!(!has_begun || facts(&rig, "db").repairing == 0, "election at {election}");
        }
        assert_eq!((versions(&rig, "web"), facts(&rig, "web").done_in_ms), (vec![1, 1], Some(0)));
        assert!(rig.state.secret("password").unwrap().earlier.is_empty());
    }
}

#[test]
fn neither_a_hold_nor_a_pause_keeps_a_replica_stale() {
    for (tag, expected) in [("broken", [1, 1]), ("good", [2, 1])] {
        let mut rig = cluster(REPAIRS_LEVEL);
        rig.roll_out("web", 2, tagged(server(&["db"]), tag));
        rig.request("web", ServiceVerb::Pause).unwrap();
        rig.pass(2_000);
        let rollout = service(&rig, "web").rollout.clone();
        put_password(&mut rig, 2);
        assert_eq!(service(&rig, "web").stale.len(), 2);
        rig.pass(5_000);
        let web = service(&rig, "web");
        assert_eq!((versions(&rig, "web"), &web.rollout), (expected.to_vec(), &rollout));
        assert!(web.stale.is_empty());
        let ports = &service(&rig, "db").slots[&0].replicas[0].grant.ports;
        assert_eq!(web.addresses["db"].ports["sql"], ports[0]);
    }
}

#[test]
fn a_bad_secret_takes_down_one_replica_at_most_and_the_old_value_restarts_no_other() {
    for (order, serving) in [(Order::StartFirst, 3), (Order::StopFirst, 2)] {
        let mut rig = empty_cluster(REPAIRS_LEVEL);
        let mut spec = server(&[]);
        spec.update.order = order;
        rig.roll_out("web", 3, spec);
        rig.pass(2_000);
        let untouched = service(&rig, "web").slots[&2].clone();
        put_password(&mut rig, BAD);
        rig.pass(8_000);
        let failing = facts(&rig, "web");
        assert_eq!((failing.serving, failing.phase), (serving, Phase::Done));
        assert!(failing.verdict().alarm && failing.done_in_ms.is_none());
        assert!(failing.repair_failure.is_some_and(|text| text.ends_with("exit code 1")));

        put_password(&mut rig, 1);
        assert_eq!(facts(&rig, "web").repair_failure, None);
        rig.pass(3_000);
        assert_eq!(verdict(&rig, "web").health, HealthState::Ok);
        assert_eq!(service(&rig, "web").slots[&2], untouched);
    }
}

#[test]
fn a_first_version_that_has_failed_starts_again_with_a_new_secret() {
    let mut rig = empty_cluster(REPAIRS_LEVEL);
    put_password(&mut rig, BAD);
    rig.roll_out("web", 1, server(&[]));
    assert!(matches!(service(&rig, "web").rollout.phase, Phase::Held(_)));
    put_password(&mut rig, 2);
    rig.pass(2_000);
    assert_eq!(verdict(&rig, "web").health, HealthState::Ok);
}

#[test]
fn a_drain_ends_only_when_no_client_has_the_old_address() {
    let mut rig = cluster(REPAIRS_LEVEL);
    let node = node_of(&rig, "db");
    drain_keep_serving(&mut rig, node);
    for _ in 0..400 {
        rig.tick();
        assert!(
            rig.state.replicas_left_on(node) > 0
                || service(&rig, "web").replicas().all(|(_, replica)| {
                    replica.stopping || !service(&rig, "web").stale.contains_key(&replica.fence)
                })
        );
    }
    assert_eq!((rig.state.replicas_left_on(node), service(&rig, "web").newest()), (0, 1));
}

#[test]
fn a_per_node_service_leaves_a_draining_node_last() {
    let mut rig = cluster(REPAIRS_LEVEL);
    rig.apply("logs", Spec { kind: Kind::PerNode, ..quick_service(0) });
    rig.pass(500);
    let node = node_of(&rig, "db");
    drain_keep_serving(&mut rig, node);
    for _ in 0..400 {
        rig.tick();
        assert!(versions(&rig, "logs").len() == 2 || !rig.state.has_movable_work(node));
    }
    assert_eq!(rig.state.replicas_left_on(node), 0);
}

#[test]
fn an_update_a_restart_and_a_drain_of_the_level_before_are_finished() {
    for ticks in [0, 10, 40, 80] {
        let mut rig = cluster(REPAIRS_LEVEL - 1);
        rig.roll_out("web", 2, tagged(server(&["db"]), "new"));
        put_password(&mut rig, 2);
        let node = node_of(&rig, "db");
        drain_keep_serving(&mut rig, node);
        for _ in 0..ticks {
            rig.tick();
            assert!(service(&rig, "web").stale.is_empty() && service(&rig, "db").stale.is_empty());
        }
        rig.fail_over(true);
        rig.commit(Command::RaiseFeatureLevel { to: REPAIRS_LEVEL });
        rig.pass(10_000);
        for name in ["db", "web"] {
            assert_eq!(verdict(&rig, name).health, HealthState::Ok, "{name} after {ticks}");
        }
        assert_eq!(rig.state.replicas_left_on(node), 0);
        assert!(rig.state.secret("password").unwrap().earlier.is_empty());
    }
}

#[test]
fn the_volume_of_a_held_version_does_not_pin_the_old_replicas() {
    let mut rig = empty_cluster(REPAIRS_LEVEL);
    rig.roll_out("web", 2, server(&[]));
    rig.pass(2_000);
    let volumes = [("data".into(), Volume::default())].into();
    rig.roll_out("web", 2, Spec { volumes, ..tagged(server(&[]), "broken") });
    rig.pass(3_000);
    assert!(service(&rig, "web").rollout.holds_update());
    let node = node_of(&rig, "web");
    rig.drain(node, true, false);
    for _ in 0..200 {
        rig.tick();
        assert_eq!(facts(&rig, "web").serving, 2);
    }
    assert_eq!(rig.state.replicas_left_on(node), 0);
}

#[test]
fn a_version_stays_known_to_have_worked_after_a_rollback() {
    let mut rig = cluster(REPAIRS_LEVEL);
    rig.roll_out("web", 2, tagged(server(&["db"]), "new"));
    rig.pass(3_000);
    rig.request("web", ServiceVerb::RollBack { to: Some(1) }).unwrap();
    rig.pass(3_000);
    let web = service(&rig, "web");
    assert_eq!((web.proven_versions(), web.versions[&2].has_worked), (vec![1], true));
}

#[test]
fn a_replica_passes_its_trial_only_after_healthy_for() {
    let mut rig = empty_cluster(REPAIRS_LEVEL);
    let trial = |rig: &Rig| {
        let (slot, replica) = service(rig, "web").replicas().next().unwrap();
        rig.planner.fleet().trial(service(rig, "web"), slot, replica, MonoMs(rig.now))
    };
    rig.roll_out("web", 1, server(&[]));
    assert_eq!(trial(&rig), Trial::Pending);
    rig.pass(2_400);
    assert_eq!(trial(&rig), Trial::Passed);
}
