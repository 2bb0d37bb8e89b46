//! Tests that gangs start, fail and succeed as a whole.

use zlayer_core::assignment::{Desired, Update};
use zlayer_core::command::Command;
use zlayer_core::job::{JobSpec, RunState, TaskEnd};
use zlayer_core::record::{Device, Inventory, NodeId};
use zlayer_core::resources::DeviceDemand;

use super::reasons::shortage;
use super::rig::{Rig, gang, job};

#[test]
fn gang_starts_only_when_all_members_fit_and_assigns_ranks() {
    let mut rig = Rig::new(&[2], 100);
    rig.apply("train", job(1, gang(3)));
    rig.pass(200);
    assert!(rig.starts.is_empty());
    assert_eq!(shortage(&rig, "train"), "the nodes could hold only 2, even if they were empty");
    rig.add_node(1, Some(4));
    assert_eq!(rig.finish("train", 1_000).state(), RunState::Succeeded);
    let places = rig.starts.iter().map(|start| {
        let member = start.gang.as_ref().unwrap();
        assert_eq!((member.rank, member.node_count), (start.task, 2));
        assert_eq!(member.master_addr, "10.0.0.1");
        assert_eq!(member.master_port, rig.starts[0].gang.as_ref().unwrap().master_port);
        assert!(member.master_port >= 20_000);
        (member.rank, member.node_rank, member.local_rank, member.local_count)
    });
    assert_eq!(places.collect::<Vec<_>>(), [(0, 0, 0, 2), (1, 0, 1, 2), (2, 1, 0, 1)]);
}

#[test]
fn one_failure_restarts_the_whole_gang_until_no_retry_is_left() {
    for (retries, state, succeeded) in [(1, RunState::Failed, 0), (2, RunState::Succeeded, 3)] {
        let mut rig = Rig::new(&[3], 0);
        rig.program = Box::new(|start| match (start.task, start.attempt) {
            (0, _) => (0, TaskEnd::Succeeded),
            (1, 1 | 2) => (100, TaskEnd::Exit(7)),
            _ => (1_000, TaskEnd::Succeeded),
        });
        rig.apply("train", job(1, JobSpec { retries, ..gang(3) }));
        let run = rig.finish("train", 5_000);
        assert_eq!((run.state(), run.succeeded), (state, succeeded));
        assert_eq!(rig.starts.len() as u32, 3 * (retries + 1));
        assert!(run.failures.iter().all(|group| (group.first.task, group.tasks.count()) == (1, 3)));
    }
}

#[test]
fn first_member_to_fail_is_blamed_when_failures_are_reported_together() {
    let mut rig = Rig::new(&[3], 0);
    rig.program = Box::new(|start| match start.task {
        2 => (101, TaskEnd::Exit(7)),
        _ => (110, TaskEnd::Exit(1)),
    });
    rig.apply("train", job(1, gang(3)));
    let first = rig.finish("train", 1_000).failures.remove(0).first;
    assert_eq!((first.task, first.end), (2, TaskEnd::Exit(7)));
}

#[test]
fn a_lost_node_costs_no_retry_though_the_other_members_fail_first() {
    let mut rig = Rig::new(&[1, 1, 1], 0);
    rig.program = Box::new(|start| match start.fence {
        1 => (200, TaskEnd::Exit(1)),
        _ => (1_000, TaskEnd::Succeeded),
    });
    rig.apply("train", job(1, gang(2)));
    rig.pass(100);
    let silent = rig.starts[1].node;
    rig.workers.remove(&silent);
    rig.pass(500);
    assert_eq!(rig.run("train").state(), RunState::Running);
    rig.lose(silent);
    assert_eq!(rig.finish("train", 3_000).state(), RunState::Succeeded);
    assert!(rig.starts.len() == 4 && rig.starts.iter().all(|start| start.attempt == 1));
}

/// Change a node's inventory.
fn change_inventory(rig: &mut Rig, node_id: NodeId, change: impl FnOnce(&mut Inventory)) {
    let mut inventory = rig.state.node(node_id).unwrap().inventory.clone();
    change(inventory.as_mut().unwrap());
    rig.commit(Command::NoteInventory { node_id, inventory });
}

#[test]
fn rank_0_avoids_a_node_with_a_loopback_address() {
    let mut rig = Rig::new(&[1, 1], 100);
    change_inventory(&mut rig, 1_000, |inventory| inventory.address = "127.0.0.1".into());
    rig.apply("train", job(1, gang(2)));
    rig.finish("train", 1_000);
    let masters = rig.starts.iter().map(|start| &start.gang.as_ref().unwrap().master_addr);
    assert_eq!(masters.collect::<Vec<_>>(), ["10.0.0.2", "10.0.0.2"]);
}

#[test]
fn members_on_a_node_keep_all_their_devices_until_the_last_has_ended() {
    let mut rig = Rig::new(&[3], 0);
    let gpu = |id: &str| Device { kind: "gpu".into(), id: id.into() };
    change_inventory(&mut rig, 1_000, |inventory| {
        inventory.devices = ["a", "b", "c"].map(gpu).into();
    });
    rig.program = Box::new(|start| (u64::from(start.task) * 1_000, TaskEnd::Succeeded));
    let mut spec = job(1, gang(3));
    spec.place.devices = vec![DeviceDemand { kind: "gpu".into(), thousandths: 1_000 }];
    rig.apply("train", spec);
    rig.pass(1_500);
    let set: Vec<_> = rig.state.assignments(1_000).unwrap().items().cloned().collect();
    let mut desired = Desired::default();
    desired.apply(Update::Snapshot { to: 1, set: set.clone() }).unwrap();
    let others = |item| desired.gang_devices(item).iter().map(|gpu| gpu.id.as_str()).collect();
    assert_eq!(set.iter().map(others).collect::<Vec<String>>(), ["bc", "ac", "ab"]);
    assert_eq!(rig.finish("train", 2_000).state(), RunState::Succeeded);
}
