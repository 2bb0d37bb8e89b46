//! Tests that the preview of a drain agrees with what the drain then does.

use zlayer_core::command::{Command, Outcome};
use zlayer_core::record::NodeId;
use zlayer_core::resources::Affinity;
use zlayer_core::rollout::Order;
use zlayer_core::service::{Spec, StopCause};

use super::rig::{Rig, quick_service};
use crate::scheduling::DrainQuery;

fn singleton() -> Spec {
    Spec { singleton: true, ..quick_service(1) }
}

fn plain(nodes: &[NodeId]) -> DrainQuery {
    DrainQuery { nodes: nodes.to_vec(), ..DrainQuery::default() }
}

/// Return the replicas that the preview lists as down, or with `down` false, as blocking the drain.
fn listed(rig: &mut Rig, query: &DrainQuery, down: bool) -> Vec<String> {
    let now = rig.follow();
    let items = rig.planner.preview_drain(&rig.state, query, now).unwrap().items.into_iter();
    items
        .filter(|item| item.down == down)
        .map(|item| format!("{}.{}", item.service, item.slot))
        .collect()
}

fn drain(rig: &mut Rig, force: bool, keep_serving: bool) -> Outcome {
    rig.commit(Command::SetDraining {
        node_id: 1_000,
        draining: true,
        force,
        keep_serving,
        reason: String::new(),
    })
}

/// Return the slots without a replica.
fn empty_slots(rig: &Rig) -> Vec<String> {
    let slots = rig
        .state
        .services_after("")
        .flat_map(|service| (0..service.wanted).map(move |slot| (service, slot)));
    slots
        .filter(|(service, slot)| !service.slots.contains_key(slot))
        .map(|(service, slot)| format!("{}.{slot}", service.name))
        .collect()
}

#[test]
fn preview_lists_exactly_the_replicas_that_go_down() {
    for (force, keep_serving, has_room, down) in [
        (false, false, false, &["first.0", "pinned.0", "single.0"][..]),
        (false, false, true, &["pinned.0"]),
        (true, false, false, &["first.0", "pinned.0", "plain.0", "single.0"]),
        (true, false, true, &["pinned.0"]),
        (false, true, false, &[]),
        (false, true, true, &[]),
    ] {
        let mut rig = Rig::new(&[8], 0);
        let mut first = quick_service(1);
        let mut pinned = quick_service(1);
        first.update.order = Order::StopFirst;
        pinned.place.affinity = Affinity::Pin;
        rig.roll_out("first", 1, first);
        rig.roll_out("pinned", 1, pinned);
        rig.roll_out("plain", 1, quick_service(1));
        rig.roll_out("single", 1, singleton());
        if has_room {
            rig.add_node(8, Some(7));
        }
        let query = DrainQuery { nodes: vec![1_000], force, keep_serving };
        assert_eq!(listed(&mut rig, &query, true), down);
        let awaited = listed(&mut rig, &query, false);
        drain(&mut rig, force, keep_serving);
        rig.pass(1_000);
        assert_eq!(empty_slots(&rig), down);
        assert_eq!(listed(&mut rig, &query, true), down);
        assert_eq!(rig.state.assignments(1_000).unwrap().fences().len(), awaited.len());
    }
}

#[test]
fn nodes_that_are_drained_together_share_the_room_that_is_left() {
    // The singleton is on node 1000. It gets the free node only if its own node is drained first.
    for (nodes, down) in [([1_000, 1_001], &[][..]), ([1_001, 1_000], &["single.0"])] {
        let mut rig = Rig::new(&[1, 1], 0);
        rig.roll_out("single", 1, singleton());
        rig.roll_out("web", 1, quick_service(1));
        rig.add_node(1, Some(7));
        for node in [1_000, 1_001] {
            assert!(listed(&mut rig, &plain(&[node]), true).is_empty());
        }
        assert_eq!(listed(&mut rig, &plain(&[1_000, 1_001]), true), ["single.0"]);
        for node in nodes {
            rig.drain(node, true, false);
            rig.tick();
        }
        rig.pass(1_000);
        assert_eq!(empty_slots(&rig), down);
    }
}

#[test]
fn latest_drain_sets_keep_serving_unless_an_earlier_one_was_forced() {
    let mut rig = Rig::new(&[1], 0);
    for keep_serving in [false, true, false] {
        assert_eq!(drain(&mut rig, false, keep_serving), Outcome::Done);
        rig.follow();
        assert_eq!(rig.planner.fleet().view.keep_serving.contains(&1_000), keep_serving);
    }
    drain(&mut rig, true, false);
    assert!(matches!(drain(&mut rig, false, true), Outcome::Refused { .. }));
}

#[test]
fn a_replica_that_was_kept_after_scaling_down_is_listed() {
    let mut rig = Rig::new(&[8, 8, 8], 0);
    rig.roll_out("web", 2, quick_service(1));
    rig.lose(1_000);
    rig.roll_out("web", 1, quick_service(1));
    assert_eq!(listed(&mut rig, &plain(&[1_001]), false), ["web.1"]);
    let forced = DrainQuery { force: true, ..plain(&[1_001]) };
    assert_eq!(listed(&mut rig, &forced, true), ["web.1"]);
    rig.drain(1_001, true, true);
    rig.pass(400);
    let former = &rig.state.service("web").unwrap().former[0];
    assert_eq!((former.slot, former.stop_cause), (1, Some(StopCause::ForcedDrain)));
}
