//! Tests of shared volumes: all their users run on one node, or not at all.

use std::collections::BTreeSet;

use zlayer_core::command::{Command, Outcome};
use zlayer_core::job::RunState;
use zlayer_core::record::secret::SealedSecret;
use zlayer_core::record::{NodeId, Value};
use zlayer_core::resources::PortDemand;
use zlayer_core::service::{Kind, Run, ServiceVerb, SlotCopies, Spec, Volume, VolumeChange};
use zlayer_core::state::VolumeUse;
use zlayer_core::time::MonoMs;

use super::rig::{Rig, array, job};
use crate::scheduling::Announced;

/// Three nodes, 1000 to 1002, with the labels `n=0` to `n=2`.
fn cluster(task_ms: u64) -> Rig {
    with_three_nodes(Rig::new(&[], task_ms))
}

fn with_three_nodes(mut rig: Rig) -> Rig {
    for number in 0..3 {
        let node_id = rig.add_node(4, Some(6));
        let set = [("n".to_owned(), number.to_string())].into();
        let labels = Command::SetLabels { node_id, set, unset: Vec::new() };
        assert!(!matches!(rig.commit(labels), Outcome::Refused { .. }));
    }
    rig.tick();
    rig
}

fn sharing(mut spec: Spec, select: &str, volumes: &[&str]) -> Spec {
    let volume = Volume { shared: true, ..Volume::default() };
    spec.volumes.extend(volumes.iter().map(|name| ((*name).to_owned(), volume.clone())));
    spec.place.selector = select.parse().unwrap();
    spec.update.healthy_for_ms = 0;
    spec
}

fn service(select: &str, volumes: &[&str]) -> Spec {
    sharing(Spec::new(Run::Exec(vec!["serve".into()])), select, volumes)
}

fn apply(replicas: u32, spec: Spec) -> ServiceVerb {
    ServiceVerb::Apply { replicas: Some(replicas), spec: Box::new(spec) }
}

/// Return the node of each replica of a service or job, once things have settled.
fn settled(rig: &mut Rig) -> Vec<NodeId> {
    rig.pass(3_000);
    let replicas = rig.state.services_after("").flat_map(|service| service.replicas());
    replicas.map(|(_, replica)| replica.grant.node).collect()
}

fn change(rig: &mut Rig, key: &str, change: VolumeChange) {
    let command = Command::ChangeVolumes { service: key.into(), slot: 0, token: 1, change };
    assert_eq!(rig.commit(command), Outcome::Done);
}

#[test]
fn concurrently_placed_users_share_one_node_and_the_volume_outlives_them() {
    let mut rig = cluster(60_000);
    rig.propose("web", apply(3, service("n in (1,2)", &["media"]))).unwrap();
    rig.propose("cron", apply(0, sharing(job(1, array(2)), "", &["media"]))).unwrap();
    assert_eq!(settled(&mut rig), [1_001; 5]);
    assert_eq!(rig.state.volumes_holding(1_001), ["media"]);
    rig.fail_over(true);
    rig.pass(100);
    rig.request("web", ServiceVerb::Remove).unwrap();
    assert_eq!(settled(&mut rig), [1_001; 2]);
    assert_eq!(rig.state.volume_use("_media", 0, "media"), VolumeUse::InUse);
    rig.request_job("cron", zlayer_core::job::JobVerb::Remove).unwrap();
    assert_eq!(settled(&mut rig), Vec::<NodeId>::new());
    assert_eq!(rig.state.volume_use("_media", 0, "media"), VolumeUse::Unused);
    let refused = rig.commit(Command::RemoveNode { node_id: 1_001, force: false });
    assert!(format!("{refused:?}").contains("has the volumes media:"), "{refused:?}");
    rig.request("other", apply(2, service("", &["media"]))).unwrap();
    assert_eq!(settled(&mut rig), [1_001; 2]);
}

#[test]
fn the_log_refuses_a_second_node_for_a_new_volume() {
    let mut rig = cluster(0);
    rig.propose("a", apply(1, service("n=0", &["media"]))).unwrap();
    rig.propose("b", apply(1, service("n=1", &["media"]))).unwrap();
    assert_eq!(settled(&mut rig), [1_000]);
    assert!(rig.state.service("b").is_none());
}

#[test]
fn an_update_starts_first_and_a_drain_waits() {
    let mut rig = cluster(0);
    rig.request("web", apply(2, service("", &["media"]))).unwrap();
    let node = settled(&mut rig)[0];
    rig.request("web", ServiceVerb::Restart).unwrap();
    assert_eq!(
        rig.state
            .service("web")
            .unwrap()
            .replicas()
            .filter(|(_, replica)| !replica.stopping)
            .count(),
        3
    );
    assert_eq!(settled(&mut rig), [node; 2]);
    rig.drain(node, true, false);
    assert_eq!(settled(&mut rig), [node; 2]);
    rig.drain(node, true, true);
    assert_eq!(settled(&mut rig), Vec::<NodeId>::new());
}

#[test]
fn users_that_cannot_be_on_one_node_are_refused() {
    let mut rig = cluster(0);
    let port = |mut spec: Spec| {
        spec.place.ports.push(PortDemand { name: "http".into(), port: 80 });
        spec
    };
    let user = |name: &str, spec: Spec| Spec { user: Some(name.into()), ..spec };
    let with_own_volume = |mut spec: Spec| {
        spec.volumes.insert("data".into(), Volume::default());
        spec
    };
    rig.request("a", apply(1, user("ada", port(service("n=0", &["media"]))))).unwrap();
    rig.request("b", apply(1, service("n=1", &["static"]))).unwrap();
    rig.request("db", apply(1, with_own_volume(service("n=2", &[])))).unwrap();
    rig.request("idle", apply(0, service("role=x", &["new"]))).unwrap();
    let before = settled(&mut rig);
    for (name, replicas, spec, expected) in [
        ("c", 1, service("n=1", &["media"]), "which c does not select"),
        ("c", 1, service("", &["media", "static"]), "run `zlayerd volume move static --to 1000"),
        ("db", 1, with_own_volume(service("", &["media"])), "volume db.0.data on node"),
        ("c", 1, service("role=y", &["new"]), "c, idle share volumes"),
        ("c", 1, port(service("", &["media"])), "a runs on the same node, and has port 80"),
        ("c", 2, port(service("", &["static"])), "a fixed port can't be used twice"),
        ("c", 1, user("bob", service("", &["media"])), "a has it as the account ada"),
        ("c", 0, Spec { kind: Kind::PerNode, ..service("", &["media"]) }, "per_node"),
    ] {
        let refusal = rig.request(name, apply(replicas, spec)).unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
    assert_eq!(settled(&mut rig), before);
}

#[test]
fn a_new_volume_goes_where_its_announced_users_can_run() {
    let mut rig = cluster(0);
    let announce = |rig: &mut Rig, selectors: [&str; 2]| {
        let all = ["a", "b"].into_iter().zip(selectors).map(|(name, select)| Announced {
            name: name.into(),
            replicas: 1,
            spec: service(select, &["media"]),
        });
        rig.planner.plan_shared_volumes(&rig.state, all.collect(), MonoMs(rig.now))
    };
    assert!(announce(&mut rig, ["n=0", "n=2"]).unwrap_err().contains("none suits them all"));
    announce(&mut rig, ["", "n=2"]).unwrap();
    rig.request("a", apply(1, service("", &["media"]))).unwrap();
    assert_eq!(settled(&mut rig), [1_002]);
}

#[test]
fn a_move_stops_all_users_and_switches_all_tied_volumes_or_none() {
    let mut rig = cluster(10_000);
    rig.request("web", apply(2, service("", &["media", "static"]))).unwrap();
    rig.request("proxy", apply(1, service("n!=1", &["static"]))).unwrap();
    rig.apply("cron", sharing(job(1, array(1)), "", &["media"]));
    assert_eq!(settled(&mut rig), [1_000; 4]);
    let plan = |to| rig.planner.fleet().shared_move(&rig.state, ("_media", 0), to).unwrap();
    assert_eq!(plan(None).slots, BTreeSet::from([("_media".into(), 0), ("_static".into(), 0)]));
    assert_eq!(plan(None).target, Ok(1_002));
    assert!(plan(Some(1_001)).target.unwrap_err().contains("for proxy"));
    let slots = ["media", "static"].map(|name| SlotCopies {
        service: format!("_{name}"),
        slot: 0,
        token: 1,
        ids: [(name.to_owned(), 7)].into(),
    });
    let switch = || Command::SwitchVolumes { node_id: 1_002, slots: slots.to_vec() };
    change(&mut rig, "_media", VolumeChange::Hold);
    assert_eq!(settled(&mut rig), [1_000]);
    assert_ne!(rig.commit(switch()), Outcome::Done);
    assert!(rig.state.volumes().slots().all(|(.., record)| record.node == 1_000));
    change(&mut rig, "_static", VolumeChange::Hold);
    assert_eq!(settled(&mut rig), Vec::<NodeId>::new());
    assert_eq!([rig.commit(switch()), rig.commit(switch())], [Outcome::Done, Outcome::Done]);
    assert_eq!(settled(&mut rig), [1_002; 4]);
    assert_eq!(rig.finish("cron", 20_000).state(), RunState::Succeeded);
}

#[test]
fn job_resumes_when_a_hold_is_not_renewed() {
    let mut rig = cluster(5_000);
    rig.apply("cron", sharing(job(1, array(1)), "", &["media"]));
    rig.pass(200);
    change(&mut rig, "_media", VolumeChange::Hold);
    assert_eq!(settled(&mut rig), Vec::<NodeId>::new());
    assert_eq!(rig.finish("cron", 25_000).state(), RunState::Succeeded);
    assert_eq!(rig.state.volumes().of_slot("_media", 0).unwrap().hold, None);
}

#[test]
fn old_worker_gets_no_user_of_a_shared_volume() {
    let mut rig = Rig::new(&[4], 0);
    rig.tick();
    assert_eq!(service("", &["media"]).min_level(), 6);
    rig.request("web", apply(1, service("", &["media"]))).unwrap();
    assert_eq!(settled(&mut rig), Vec::<NodeId>::new());
    let node = rig.add_node(4, Some(6));
    assert_eq!(settled(&mut rig), [node]);
}

#[test]
fn service_stops_using_a_volume_once_new_secrets_push_out_that_version() {
    let put = |rig: &mut Rig, number: u8| {
        let id = format!("{number:032x}");
        let key_id = "0".repeat(32);
        let sealed = Value(vec![number]);
        let value = SealedSecret { id, key_id, is_text: true, for_job: false, sealed };
        rig.commit(Command::PutSecret { name: "db".into(), value });
    };
    // From level 10, a new secret makes no version.
    let mut rig = with_three_nodes(Rig::at_level(9, &[], 0));
    put(&mut rig, 1);
    let env_from_secret = [("PASSWORD".to_owned(), "db".to_owned())].into();
    let last = Spec { env_from_secret, ..service("", &[]) };
    for spec in [service("", &["media"]), service("", &[]), last] {
        rig.request("web", apply(1, spec)).unwrap();
        rig.pass(1_000);
    }
    assert_eq!(rig.state.users_of("_media").count(), 1);
    (2..20).for_each(|number| put(&mut rig, number));
    assert_eq!(rig.state.users_of("_media").count(), 0);
}

#[test]
fn service_stops_using_a_volume_once_that_versions_node_is_removed() {
    let mut rig = cluster(0);
    rig.request("web", apply(1, service("n=0", &["media"]))).unwrap();
    // No worker reports meanwhile, so the first replica stays.
    for number in 10..30 {
        rig.request("web", apply(1, service(&format!("n={number}"), &[]))).unwrap();
    }
    assert_eq!(rig.state.users_of("_media").count(), 1);
    rig.lose(1_000);
    assert_eq!(rig.commit(Command::RemoveNode { node_id: 1_000, force: true }), Outcome::Done);
    assert_eq!(rig.state.users_of("_media").count(), 0);
}
