//! Slots with named volumes: they run where their data is, alone, or not at all.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::rig::Rig;
use crate::command::{Command, Outcome, Refusal};
use crate::record::NodeId;
use crate::service::{Run, ServiceVerb, Spec, Volume};

fn apply(program: &str, replicas: u32) -> ServiceVerb {
    let mut spec = Spec::new(Run::Exec(vec![program.into()]));
    spec.volumes.insert("data".into(), Volume::default());
    (spec.disconnect.lost_after_ms, spec.update.healthy_for_ms) = (100, 0);
    ServiceVerb::Apply { replicas: Some(replicas), spec: Box::new(spec) }
}

/// Return the node and version of each replica, once things have settled.
fn settled(rig: &mut Rig) -> Vec<(NodeId, u64)> {
    rig.pass(3_000);
    let replicas = rig.state.service("db").into_iter().flat_map(|db| db.replicas());
    replicas.map(|(_, one)| (one.grant.node, one.version)).collect()
}

fn running() -> (Rig, NodeId) {
    let mut rig = Rig::new(&[1; 3], 0);
    rig.tick();
    rig.ask("db", apply("one", 1)).unwrap();
    let node = settled(&mut rig)[0].0;
    (rig, node)
}

#[test]
fn a_volume_holds_up_a_drain_and_an_update_that_could_not_start() {
    let (mut rig, node) = running();
    rig.drain(node, true, false);
    rig.ask("db", apply("two", 1)).unwrap();
    assert_eq!(settled(&mut rig), [(node, 1)]);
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
    rig.commit(Command::RemoveNode { node_id: node, force: false });
    assert_eq!(settled(&mut rig), []);
    assert_eq!(rig.commit(remove()), Outcome::Done);
    assert_ne!(settled(&mut rig)[0].0, node);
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
        for (what, number, ticks) in steps {
            let node = nodes[number as usize];
            match what {
                // A service that is being removed refuses.
                0 | 1 => drop(rig.ask("db", apply(&ticks.to_string(), number + 1))),
                2 => drop(rig.ask("db", ServiceVerb::Remove)),
                3 => drop(rig.ask("db", ServiceVerb::Rebalance { max_moves: 3 })),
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
        rig.ask("db", apply("last", 3)).unwrap();
        let last = settled(&mut rig);
        prop_assert_eq!(last.len(), 3);
        prop_assert!(homes.iter().all(|(slot, node)| last[*slot as usize].0 == *node));
    }
}
