//! Tests that an interrupted task never counts as succeeded, and restarts under a higher fence.

use serde_json::Value;
use zlayer_core::command::Command;
use zlayer_core::events::record::EventKind;
use zlayer_core::job::{JobSpec, JobVerb, RunRecord, RunState, TaskEnd};
use zlayer_core::schedule::{Overlap, Schedule};
use zlayer_core::time::UnixMs;

use super::rig::{Rig, array, gang, job};

/// Make a cluster of three nodes whose workers report a task that they stop as succeeded, as those
/// of level 4 may.
fn with_old_workers(task_ms: u64) -> Rig {
    let mut rig = Rig::new(&[], task_ms);
    for _ in 0..3 {
        let node = rig.add_node(1, Some(4));
        rig.workers.get_mut(&node).unwrap().takes_stop_for_success = true;
    }
    rig
}

#[test]
fn interrupted_task_restarts_without_using_a_retry() {
    type End = fn(&mut Rig);
    let ways: [(&str, End); 4] = [
        ("forced drain", |rig| rig.drain(1_000, true, true)),
        ("lost node", |rig| rig.lose(1_000)),
        ("removed node", |rig| {
            rig.workers.remove(&1_000);
            rig.commit(Command::RemoveNode { node_id: 1_000, force: true });
        }),
        ("restore", |rig| {
            rig.fail_over(false);
            rig.state = rig.state.clone().resumed(1, UnixMs(rig.now)).unwrap();
            rig.entries = rig.state.applied_index();
        }),
    ];
    for (way, end) in ways {
        for spec in [array(2), gang(2)] {
            for mut rig in [Rig::new(&[1, 1, 1], 1_000), with_old_workers(1_000)] {
                rig.apply("fit", job(1, spec.clone()));
                rig.pass(100);
                end(&mut rig);
                let run = rig.finish("fit", 5_000);
                assert_eq!((run.state(), run.retried), (RunState::Succeeded, 0), "{way}");
                let starts = rig.starts.iter().filter(|start| start.task == 0).count();
                assert_eq!(starts, 2, "{way}: {spec:?}");
                rig.assert_fences_rise();
            }
        }
    }
}

#[test]
fn cancel_remove_and_replace_record_no_success() {
    let schedule = Some(Schedule { overlap: Overlap::Replace, ..Schedule::new("* * * * * *") });
    for spec in [array(2), gang(2)] {
        let mut rig = with_old_workers(60_000);
        rig.apply("fit", job(1, spec.clone()));
        rig.pass(100);
        rig.request_job("fit", JobVerb::Cancel { run: None }).unwrap();
        let run = rig.finish("fit", 500);
        assert_eq!((run.state(), run.succeeded), (RunState::Cancelled, 0));
        rig.apply("fit", job(1, JobSpec { schedule: schedule.clone(), ..spec }));
        rig.pass(3_000);
        assert!(rig.job("fit").totals.cancelled >= 3);
        assert!(rig.job("fit").runs.values().all(|run| run.succeeded == 0));
        rig.request_job("fit", JobVerb::Remove).unwrap();
        rig.pass(500);
        assert!(!rig.events("fit").contains(&EventKind::RunSucceeded));
        rig.assert_fences_rise();
    }
}

#[test]
fn a_success_that_an_old_worker_reported_before_the_stop_counts() {
    let mut rig = with_old_workers(100);
    rig.apply("fit", job(1, JobSpec { parallel: 1, ..array(2) }));
    rig.pass(100);
    rig.now += 100;
    rig.tick_workers();
    rig.drain(1_000, true, true);
    assert_eq!(rig.finish("fit", 1_000).state(), RunState::Succeeded);
    assert_eq!(rig.started("fit"), [0, 1, 1]);
}

#[test]
fn a_cancelled_run_is_cancelled_though_its_task_had_just_succeeded() {
    let mut rig = Rig::new(&[1], 100);
    rig.apply("fit", job(1, array(1)));
    rig.pass(40);
    rig.now += 100;
    rig.request_job("fit", JobVerb::Cancel { run: None }).unwrap();
    let run = rig.finish("fit", 500);
    assert_eq!((run.state(), run.succeeded), (RunState::Cancelled, 1));
    let without_history = RunRecord { history: None, ..run };
    assert_eq!(without_history.state(), RunState::Succeeded, "as the totals of level 4 counted it");
}

/// Remove a key from all objects in a document, and return whether any had it.
fn remove_key(document: &mut Value, key: &str) -> bool {
    let (had_key, children): (bool, Vec<&mut Value>) = match document {
        Value::Object(fields) => (fields.remove(key).is_some(), fields.values_mut().collect()),
        Value::Array(items) => (false, items.iter_mut().collect()),
        _ => return false,
    };
    children.into_iter().fold(had_key, |found, child| remove_key(child, key) || found)
}

#[test]
fn a_run_from_before_histories_is_finished() {
    let mut rig = Rig::new(&[1, 1], 100);
    rig.program = Box::new(|start| {
        (100, if start.attempt == 1 { TaskEnd::Exit(1) } else { TaskEnd::Succeeded })
    });
    rig.apply("work", job(1, JobSpec { retries: 1, ..array(20) }));
    rig.pass(1_000);
    assert!(rig.run("work").retried > 0);
    // Releases before level 5 stored runs without their histories.
    let mut stored = serde_json::to_value(&rig.state).unwrap();
    assert!(remove_key(&mut stored, "history"));
    rig.state = serde_json::from_value(stored).unwrap();
    rig.fail_over(true);
    assert_eq!(rig.finish("work", 20_000).state(), RunState::Succeeded);
    assert_eq!(rig.starts.len(), 40);
}

#[test]
fn an_interactive_task_that_is_interrupted_is_cancelled() {
    let mut rig = Rig::new(&[1, 1], 0);
    rig.program = Box::new(|_| (200, TaskEnd::Interrupted));
    rig.apply("shell", job(1, JobSpec { interactive: true, ..array(1) }));
    assert_eq!((rig.finish("shell", 5_000).state(), rig.starts.len()), (RunState::Cancelled, 1));
}

#[test]
fn an_interactive_task_is_cancelled_with_the_loss_of_its_node() {
    for is_removed in [false, true] {
        let mut rig = Rig::new(&[1, 1], 60_000);
        rig.apply("shell", job(1, JobSpec { interactive: true, ..array(1) }));
        rig.pass(100);
        let node_id = rig.starts[0].node;
        if is_removed {
            rig.workers.remove(&node_id);
            rig.commit(Command::RemoveNode { node_id, force: true });
        } else {
            rig.lose(node_id);
        }
        let state = rig.finish("shell", 5_000).state();
        assert_eq!((state, rig.starts.len()), (RunState::Cancelled, 1));
    }
}

#[test]
fn the_task_of_a_lost_lane_does_not_wait_for_the_end_of_an_older_one() {
    let mut rig = Rig::new(&[1, 1], 500);
    rig.apply("work", job(1, array(1_000)));
    rig.pass(100);
    let lost = rig.starts.iter().max_by_key(|start| start.fence).unwrap().clone();
    rig.lose(lost.node);
    rig.pass(3_000);
    assert_eq!(rig.starts.iter().filter(|start| start.task == lost.task).count(), 2);
    rig.assert_fences_rise();
}

#[test]
fn many_retries_of_short_tasks_take_few_lanes_and_entries() {
    let mut rig = Rig::new(&[4], 0);
    rig.program = Box::new(|start| {
        let fails = start.task % 50 == 0 && start.attempt < 3;
        (0, if fails { TaskEnd::Exit(1) } else { TaskEnd::Succeeded })
    });
    rig.apply("many", job(0, JobSpec { parallel: 4, retries: 2, ..array(20_000) }));
    let before = rig.entries;
    let run = rig.finish("many", 5_000);
    assert_eq!((run.state(), rig.starts.len()), (RunState::Succeeded, 20_800));
    let entries = rig.entries - before;
    let lanes = run.traces.len();
    assert!(entries < 100 && lanes < 25, "{entries} entries, {lanes} lanes");
    assert!(serde_json::to_vec(&run.history).unwrap().len() < 100);
    rig.assert_fences_rise();
}
