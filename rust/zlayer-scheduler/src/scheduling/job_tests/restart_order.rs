//! Tests that restarts for a secret or an address follow `needs` and respect holds at feature level
//! 9, where they are versions.

use zlayer_core::command::Command;
use zlayer_core::record::Value;
use zlayer_core::record::secret::SealedSecret;
use zlayer_core::resources::PortDemand;
use zlayer_core::rollout::{OnFailure, Phase};
use zlayer_core::service::{REPLACEMENTS_LEVEL, ServiceVerb, Spec};
use zlayer_core::time::MonoMs;

use super::rig::{Rig, quick_service};
use crate::verdict::{ServiceFacts, Verdict};

const HEALTHY_WITHIN_MS: u64 = 5_000;

pub(super) fn put_password(rig: &mut Rig, number: u64) {
    let id = format!("{number:032x}");
    let key_id = "0".repeat(32);
    let value = SealedSecret { id, key_id, is_text: true, for_job: false, sealed: Value(vec![0]) };
    rig.commit_proposed();
    rig.commit(Command::PutSecret { name: "password".into(), value });
}

pub(super) fn server(needs: &[&str]) -> Spec {
    let mut spec = quick_service(0);
    spec.needs = needs.iter().map(|name| (*name).to_owned()).collect();
    spec.env_from_secret.insert("PASSWORD".into(), "password".into());
    spec.place.ports.push(PortDemand { name: "sql".into(), port: 0 });
    spec.update.healthy_for_ms = 500;
    spec.update.healthy_within_ms = HEALTHY_WITHIN_MS;
    spec.update.on_failure = OnFailure::Hold;
    spec
}

/// Make a cluster in which two replicas of `web` need `db`, and share a password with it.
fn cluster(db: Spec) -> Rig {
    let mut rig = Rig::at_level(REPLACEMENTS_LEVEL, &[4, 4], 200);
    rig.tick();
    put_password(&mut rig, 1);
    rig.roll_out("db", 1, db);
    rig.roll_out("web", 2, server(&["db"]));
    rig.pass(3_000);
    rig
}

pub(super) fn versions(rig: &Rig, name: &str) -> Vec<u64> {
    let replicas = rig.state.service(name).unwrap().replicas();
    replicas.filter(|(_, replica)| !replica.stopping).map(|(_, replica)| replica.version).collect()
}

pub(super) fn verdict(rig: &Rig, name: &str) -> Verdict {
    let service = rig.state.service(name).unwrap();
    ServiceFacts::gather(&rig.planner, service, MonoMs(rig.now)).verdict()
}

#[test]
fn a_dependant_restarts_after_its_need_through_an_election_at_any_moment() {
    for election in (0..120).step_by(7) {
        let mut rig = cluster(Spec { singleton: true, ..server(&[]) });
        put_password(&mut rig, 2);
        for tick in 0..250 {
            if tick == election {
                rig.fail_over(election % 2 == 0);
            }
            rig.tick();
            let is_db_done = rig.state.service("db").unwrap().rollout.phase == Phase::Done;
            assert!(is_db_done || versions(&rig, "web") == [1, 1], "election at tick {election}");
        }
        assert!(!versions(&rig, "web").contains(&1), "election at tick {election}");
    }
}

#[test]
fn a_need_and_its_dependant_do_not_wait_for_each_other() {
    let mut rig = cluster(server(&[]));
    put_password(&mut rig, 2);
    for _ in 0..200 {
        rig.tick();
        assert!(versions(&rig, "db").contains(&1) || !versions(&rig, "web").contains(&1));
    }
    assert_eq!(versions(&rig, "db"), [2]);
    assert!(!verdict(&rig, "db").alarm && !verdict(&rig, "web").alarm);
}

#[test]
fn the_wait_for_a_dependant_ends_with_an_alarm_that_lasts_until_it_has_caught_up() {
    let mut rig = cluster(server(&[]));
    rig.request("web", ServiceVerb::Pause).unwrap();
    rig.request("db", ServiceVerb::Restart).unwrap();
    rig.pass(HEALTHY_WITHIN_MS);
    assert_eq!(versions(&rig, "db"), [1, 2]);
    rig.pass(2_000);
    assert_eq!(versions(&rig, "db"), [2]);
    assert!(verdict(&rig, "db").alarm);
    rig.request("web", ServiceVerb::Resume).unwrap();
    rig.pass(5_000);
    assert!(!verdict(&rig, "db").alarm);
}

#[test]
fn the_wait_for_a_need_ends_with_an_alarm() {
    let mut rig = cluster(server(&[]));
    rig.request("db", ServiceVerb::Pause).unwrap();
    put_password(&mut rig, 2);
    rig.pass(HEALTHY_WITHIN_MS - 200);
    assert_eq!(versions(&rig, "web"), [1, 1]);
    rig.pass(600);
    assert!(versions(&rig, "web").contains(&2) && verdict(&rig, "web").alarm);
}

#[test]
fn neither_a_secret_nor_an_address_ends_a_hold() {
    let mut rig = cluster(Spec { singleton: true, ..server(&[]) });
    let mut broken = server(&["db"]);
    broken.env.insert("TAG".into(), "broken".into());
    rig.roll_out("web", 2, broken);
    rig.pass(2_000);
    let highest_fence = rig.state.service("web").unwrap().highest_fence;
    put_password(&mut rig, 2);
    rig.pass(3_000);
    let web = rig.state.service("web").unwrap();
    assert!(web.rollout.holds_update() && web.highest_fence == highest_fence);

    rig.request("web", ServiceVerb::RollBack { to: None }).unwrap();
    rig.pass(3_000);
    let (_, db) = rig.state.service("db").unwrap().replicas().next().unwrap();
    assert_eq!(rig.state.service("web").unwrap().addresses["db"].ports["sql"], db.grant.ports[0]);
    assert!(!versions(&rig, "web").contains(&1));
}
