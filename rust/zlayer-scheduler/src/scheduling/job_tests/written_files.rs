//! Tests of the data that replicas write outside declared volumes: no replacement abandons it.

use zlayer_core::record::NodeId;
use zlayer_core::service::{
    Artifact, DiskVolume, Image, KEPT_PATHS_LEVEL, Keep, ServiceVerb, Spec, Volume,
};
use zlayer_core::state::VolumeUse;

use super::rig::{Rig, quick_service};
use crate::scheduling::WrittenFiles;

const DATABASE: &str = "db.sqlite3";

fn cluster() -> Rig {
    let mut rig = Rig::at_level(KEPT_PATHS_LEVEL, &[], 1_000);
    for _ in 0..3 {
        rig.add_node(4, Some(KEPT_PATHS_LEVEL));
    }
    rig.tick();
    rig
}

/// Declare a service with an artifact. Each `edit` gives another version.
fn site(edit: &str) -> Spec {
    let mut spec = quick_service(1);
    let (sha256, name) = ("ab".repeat(32), "site.tar".into());
    spec.artifact = Some(Artifact { sha256, size: 0, name, url: Some("https://a.test".into()) });
    spec.env.insert("EDIT".into(), edit.into());
    spec
}

fn keeping(mut spec: Spec) -> Spec {
    let volume = "web-kept".to_owned();
    spec.volumes.insert(volume.clone(), Volume { shared: true, ..Volume::default() });
    spec.keep =
        Some(Box::new(Keep { service: "web".into(), volume, paths: vec![DATABASE.into()] }));
    spec
}

fn apply(spec: Spec) -> ServiceVerb {
    ServiceVerb::Apply { replicas: Some(1), spec: Box::new(spec) }
}

/// Return the node and the version of each replica.
fn replicas(rig: &Rig) -> Vec<(NodeId, u64)> {
    let replicas = rig.state.service("web").unwrap().replicas();
    replicas.map(|(_, replica)| (replica.grant.node, replica.version)).collect()
}

/// Have the service's replica write a database, and return its node.
fn write_database(rig: &mut Rig) -> NodeId {
    let (slot, replica) = rig.state.service("web").unwrap().replicas().next().unwrap();
    let (node, fence) = (replica.grant.node, replica.fence);
    let databases = vec![DATABASE.into()];
    let files =
        WrittenFiles { service: "web".into(), slot, fence, databases, ..WrittenFiles::default() };
    rig.workers.get_mut(&node).unwrap().written = vec![files];
    rig.tick();
    node
}

#[test]
fn a_replica_with_a_database_is_replaced_only_once_the_path_is_kept_or_disposable() {
    let mut rig = cluster();
    rig.roll_out("web", 1, site("1"));
    let node = write_database(&mut rig);
    for verb in [apply(site("2")), ServiceVerb::Restart, ServiceVerb::Rebalance { max_moves: 1 }] {
        let refusal = rig.request("web", verb).unwrap_err();
        assert!(refusal.contains("`keep: [db.sqlite3]`"), "{refusal}");
    }
    let refusal = rig.planner.fleet().check_drain(&rig.state, node).unwrap_err().to_string();
    assert!(refusal.contains("web has written SQLite data to db.sqlite3"), "{refusal}");
    rig.request("web", apply(site("1"))).unwrap();
    rig.request("web", apply(Spec { disposable: vec![".".into()], ..site("2") })).unwrap();
}

#[test]
fn a_rollback_stops_a_replica_with_a_database_first_and_stays_on_its_node() {
    let mut rig = cluster();
    rig.roll_out("web", 1, site("1"));
    rig.roll_out("web", 1, site("2"));
    let node = write_database(&mut rig);
    rig.request("web", ServiceVerb::RollBack { to: None }).unwrap();
    for _ in 0..50 {
        assert!(replicas(&rig).len() <= 1);
        rig.tick();
    }
    assert_eq!(replicas(&rig), [(node, 1)]);
}

#[test]
fn a_kept_path_stays_on_its_node_and_in_use_through_a_rollback() {
    let mut rig = cluster();
    rig.drain(1_000, true, false);
    rig.roll_out("web", 1, site("1"));
    rig.drain(1_000, false, false);
    let node = write_database(&mut rig);
    rig.roll_out("web", 1, keeping(site("2")));
    assert_eq!(replicas(&rig), [(node, 2)]);
    rig.workers.get_mut(&node).unwrap().written.clear();
    rig.request("web", ServiceVerb::RollBack { to: None }).unwrap();
    rig.pass(1_000);
    assert_eq!(replicas(&rig), [(node, 1)]);
    assert_eq!(rig.state.volume_use("_web-kept", 0, "web-kept"), VolumeUse::InUse);
    let refusal = rig.request("web", apply(site("3"))).unwrap_err();
    assert!(refusal.contains("an earlier version keeps db.sqlite3"), "{refusal}");
    rig.request("web", ServiceVerb::Restart).unwrap();
    assert!(rig.state.service("web").unwrap().spec(3).unwrap().keeps(DATABASE));
}

#[test]
fn the_volume_of_an_image_is_recorded_and_holds_its_slot_like_a_declared_one() {
    let mut rig = cluster();
    for node_id in 1_000..1_003 {
        let mut inventory = rig.state.node(node_id).unwrap().inventory.clone().unwrap();
        inventory.containers = zlayer_core::node::container_support::ContainerSupport::Images;
        let inventory = Some(inventory);
        rig.commit(zlayer_core::command::Command::NoteInventory { node_id, inventory });
    }
    let mut spec = quick_service(1);
    spec.image = Some(Box::new(Image {
        reference: format!("db@sha256:{}", "ab".repeat(32)),
        digests: [].into(),
        secret: None,
        keeps_entrypoint: true,
        resolves_user: false,
    }));
    rig.roll_out("web", 1, spec.clone());
    let (node, name) = (replicas(&rig)[0].0, "image--var-db");
    rig.workers.get_mut(&node).unwrap().volumes = vec![DiskVolume {
        service: "web".into(),
        slot: 0,
        name: name.into(),
        id: 7,
        superseded_at: None,
        is_staged: false,
    }];
    rig.pass(200);
    assert_eq!(rig.state.volume_use("web", 0, name), VolumeUse::InUse);
    rig.drain(node, true, false);
    rig.pass(1_000);
    assert_eq!(replicas(&rig), [(node, 1)]);
    assert_eq!(rig.state.volumes_holding(node), ["web.0.image--var-db"]);
    rig.drain(node, false, false);
    let mut declared = spec.clone();
    let volume = Volume { at: Some("/var/db".into()), ..Volume::default() };
    declared.volumes.insert("data".into(), volume);
    let refusal = rig.request("web", apply(declared)).unwrap_err();
    assert!(refusal.contains("name this volume image--var-db"), "{refusal}");
    rig.roll_out("web", 1, Spec { disposable: vec!["/var".into()], ..spec });
    assert_eq!(rig.state.volume_use("web", 0, name), VolumeUse::Unused);
}
