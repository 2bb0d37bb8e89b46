//! Tests of named volumes: a slot runs only on the node that has its data, and never twice.

use std::collections::BTreeMap;

use proptest::prelude::*;
use zlayer_core::command::{Command, Outcome, Refusal};
use zlayer_core::record::NodeId;
use zlayer_core::service::{Run, ServiceVerb, Spec, Volume, VolumeChange};

use super::rig::Rig;

fn apply(program: &str, replicas: u32) -> ServiceVerb {
    let mut spec = Spec::new(Run::Exec(vec![program.into()]));
    spec.volumes.insert("data".into(), Volume::default());
    spec.disconnect.lost_after_ms = 100;
    spec.update.healthy_for_ms = 0;
    ServiceVerb::Apply { replicas: Some(replicas), spec: Box::new(spec) }
}

/// Return the node and version of each replica, once things have settled.
fn settled(rig: &mut Rig) -> Vec<(NodeId, u64)> {
    rig.pass(3_000);
    let replicas = rig.state.service("db").into_iter().flat_map(|db| db.replicas());
    replicas.map(|(_, replica)| (replica.grant.node, replica.version)).collect()
}

fn running() -> (Rig, NodeId) {
    let mut rig = Rig::new(&[1; 3], 0);
    rig.tick();
    rig.request("db", apply("one", 1)).unwrap();
    let node = settled(&mut rig)[0].0;
    (rig, node)
}

#[test]
fn a_volume_blocks_a_drain_but_not_an_update() {
    let (mut rig, node) = running();
    rig.drain(node, true, false);
    rig.request("db", apply("two", 1)).unwrap();
    assert_eq!(settled(&mut rig), [(node, 2)]);
    assert_eq!(rig.state.volumes_holding(node), ["db.0.data"]);
    rig.drain(node, true, true);
    assert_eq!(settled(&mut rig), []);
    rig.drain(node, false, false);
    assert_eq!(settled(&mut rig), [(node, 2)]);
}

#[test]
fn a_slot_waits_for_a_removed_node_until_its_volume_is_removed() {
    let (mut rig, node) = running();
    let remove = || Command::RemoveVolume { service: "db".into(), slot: 0, name: "data".into() };
    rig.lose(node);
    assert_eq!(settled(&mut rig), [(node, 1)]);
    let refusal = Refusal::VolumeInUse { name: "db.0.data".into() };
    assert_eq!(rig.commit(remove()), Outcome::Refused { refusal });
    rig.commit(Command::RemoveNode { node_id: node, force: true });
    assert_eq!(settled(&mut rig), []);
    assert_eq!(rig.commit(remove()), Outcome::Done);
    assert_ne!(settled(&mut rig)[0].0, node);
}

/// Create a cluster whose worker predates volume identities.
fn upgraded() -> (Rig, NodeId) {
    let (mut rig, node) = running();
    rig.request("db", apply("one", 1)).unwrap();
    settled(&mut rig);
    (rig, node)
}

fn change(rig: &mut Rig, token: u64, change: VolumeChange) -> bool {
    rig.commit(Command::ChangeVolumes { service: "db".into(), slot: 0, token, change })
        == Outcome::Done
}

#[test]
fn a_volume_from_before_the_upgrade_is_recorded_as_made_and_keeps_its_node_in_the_cluster() {
    let (mut rig, node) = upgraded();
    let identity = rig.state.volumes().of_slot("db", 0).unwrap().identities["data"];
    assert_eq!((identity.id, identity.made), (0, true));
    let Outcome::Refused { refusal } =
        rig.commit(Command::RemoveNode { node_id: node, force: false })
    else {
        panic!("removed");
    };
    assert!(refusal.to_string().contains("has the volumes db.0.data"), "{refusal}");
    assert_eq!(rig.commit(Command::RemoveNode { node_id: node, force: true }), Outcome::Done);
}

#[test]
fn a_hold_stops_the_slot_and_lets_only_its_holder_switch() {
    let (mut rig, node) = upgraded();
    let other = *rig.workers.keys().find(|id| **id != node).unwrap();
    let switch = || VolumeChange::Switch { node_id: other, ids: [("data".into(), 7)].into() };
    assert!(change(&mut rig, 1, VolumeChange::Hold) && !change(&mut rig, 2, VolumeChange::Hold));
    assert!(!change(&mut rig, 1, switch()), "its replica still runs");
    assert_eq!(settled(&mut rig), []);
    assert!(!change(&mut rig, 2, switch()));
    assert!(change(&mut rig, 1, switch()) && change(&mut rig, 1, switch()));
    assert_eq!(settled(&mut rig), [(other, 1)]);
}

#[test]
fn expired_hold_counts_as_a_failed_move_but_a_restore_does_not() {
    let (mut rig, node) = upgraded();
    assert!(change(&mut rig, 1, VolumeChange::Hold) && change(&mut rig, 1, VolumeChange::HandOver));
    rig.pass(9_000);
    assert_eq!(settled(&mut rig), []);
    let restored = rig.state.clone().resumed(1, rig.state.stamp()).unwrap();
    let record = restored.volumes().of_slot("db", 0).unwrap();
    assert_eq!((record.hold, record.failed_moves), (None, 0));
    rig.pass(3_000);
    assert_eq!(settled(&mut rig), [(node, 1)]);
    assert!(!change(&mut rig, 1, VolumeChange::Renew));
    assert_eq!(rig.state.volumes().of_slot("db", 0).unwrap().failed_moves, 1);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_slot_never_runs_twice_or_elsewhere(
        steps in prop::collection::vec((0..8u8, 0..3u32, 1..15u8), 30),
    ) {
        let (mut rig, first) = running();
        let nodes: Vec<NodeId> = rig.workers.keys().copied().collect();
        let mut homes = BTreeMap::from([(0, first)]);
        for (action, number, ticks) in steps {
            let node = nodes[number as usize];
            match action {
                // The request may be refused, because the service may be in the middle of its
                // removal.
                0 | 1 => drop(rig.request("db", apply(&ticks.to_string(), number + 1))),
                2 => drop(rig.request("db", ServiceVerb::Remove)),
                3 => drop(rig.request("db", ServiceVerb::Rebalance { max_moves: 3 })),
                4 if rig.workers.contains_key(&node) => rig.lose(node),
                4 => rig.revive(node),
                5 => rig.drain(node, true, ticks % 2 == 0),
                6 => rig.drain(node, false, false),
                _ => rig.fail_over(ticks % 2 == 0),
            }
            for _ in 0..ticks {
                rig.tick();
                for (slot, record) in rig.state.service("db").iter().flat_map(|db| &db.slots) {
                    let node = record.replicas[0].grant.node;
                    prop_assert_eq!(record.replicas.len(), 1);
                    prop_assert_eq!(node, *homes.entry(*slot).or_insert(node));
                }
            }
        }
        for node in nodes {
            rig.drain(node, false, false);
            if !rig.workers.contains_key(&node) {
                rig.revive(node);
            }
        }
        settled(&mut rig);
        rig.request("db", apply("last", 3)).unwrap();
        let last = settled(&mut rig);
        prop_assert_eq!(last.len(), 3);
        prop_assert!(homes.iter().all(|(slot, node)| last[*slot as usize].0 == *node));
    }
}
