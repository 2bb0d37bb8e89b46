//! Tests of array jobs, whose tasks are independent: assignment, retries, lost nodes and drains.

use zlayer_core::events::record::EventKind;
use zlayer_core::job::{COUNT_MAX, Halt, JobSpec, JobVerb, RunState, TaskEnd};

use super::rig::{Rig, array, job};
use super::worker::status;
use crate::scheduling::{ReplicaCause, ReplicaState, ReplicaStatus};

fn all(count: u32) -> Vec<u32> {
    (0..count).collect()
}

#[test]
fn short_tasks_run_once_each_in_a_few_entries() {
    let mut rig = Rig::new(&[4], 0);
    rig.apply("many", job(0, JobSpec { parallel: 4, ..array(20_000) }));
    let before = rig.entries;
    assert_eq!(rig.finish("many", 5_000).state(), RunState::Succeeded);
    assert_eq!(rig.started("many"), all(20_000));
    assert!(rig.entries - before < 40, "{} entries", rig.entries - before);
    let events = [EventKind::ServiceChanged, EventKind::RunStarted, EventKind::RunSucceeded];
    assert_eq!(rig.events("many"), events);
}

#[test]
fn the_record_of_the_largest_run_is_small() {
    let mut rig = Rig::new(&[4], 0);
    rig.apply("many", job(1, array(COUNT_MAX)));
    rig.pass(500);
    assert!(rig.run("many").succeeded > 10_000);
    assert!(serde_json::to_vec(rig.state.service("many").unwrap()).unwrap().len() < 4_096);
}

#[test]
fn outcomes_that_do_not_fit_into_one_entry_go_into_the_next() {
    let mut rig = Rig::new(&[30], 0);
    rig.apply("wide", job(1, array(12_000)));
    rig.pass(100);
    let before = rig.run("wide").succeeded;
    rig.tick();
    assert!((1..3_000).contains(&(rig.run("wide").succeeded - before)));
    assert_eq!(rig.finish("wide", 2_000).state(), RunState::Succeeded);
    assert_eq!(rig.started("wide"), all(12_000));
}

#[test]
fn default_parallelism_is_one_task_per_core() {
    let mut rig = Rig::new(&[2, 3], 10_000);
    rig.apply("sleep", job(0, array(50)));
    rig.pass(200);
    assert_eq!(rig.started("sleep"), all(5));
}

#[test]
fn tasks_do_not_wait_behind_a_long_one_while_a_lane_is_idle() {
    let mut rig = Rig::new(&[2], 0);
    rig.program =
        Box::new(|start| (if start.task == 100 { 60_000 } else { 0 }, TaskEnd::Succeeded));
    rig.apply("mixed", job(1, array(400)));
    rig.pass(1_000);
    assert_eq!((rig.run("mixed").succeeded, rig.started("mixed")), (399, all(400)));
    assert_eq!(rig.state.service("mixed").unwrap().slots.len(), 1, "the idle lane is stopped");
}

#[test]
fn failed_tasks_back_off_and_a_retry_reruns_only_them() {
    let mut rig = Rig::new(&[2], 0);
    rig.program = Box::new(|start| match (start.task, start.attempt) {
        (3, 1) | (5 | 6, 1..=3) => (0, TaskEnd::Exit(1)),
        (8, 1..=3) => (0, TaskEnd::TimedOut),
        _ => (0, TaskEnd::Succeeded),
    });
    rig.apply("flaky", job(1, JobSpec { retries: 2, ..array(10) }));
    let run = rig.finish("flaky", 3_000);
    assert_eq!((run.state(), run.succeeded, run.retried), (RunState::Failed, 7, 7));
    let ranges =
        |end| run.failures.iter().find(|group| group.first.end == end).unwrap().tasks.ranges();
    assert_eq!(
        (ranges(TaskEnd::Exit(1)), ranges(TaskEnd::TimedOut)),
        (&[(5, 6)][..], &[(8, 8)][..])
    );
    let times: Vec<u64> =
        rig.starts.iter().filter(|start| start.task == 8).map(|start| start.at).collect();
    assert!(times[1] - times[0] >= 100 && times[2] - times[1] >= 200, "{times:?}");
    rig.starts.clear();
    rig.request_job("flaky", JobVerb::Retry { run: None }).unwrap();
    assert_eq!(rig.finish("flaky", 1_000).state(), RunState::Succeeded);
    assert_eq!(rig.started("flaky"), [5, 6, 8]);
    assert!(rig.starts.iter().all(|start| (start.run, start.attempt) == (1, 4)));
}

#[test]
fn a_task_of_a_lost_node_starts_again_under_a_higher_fence_and_costs_no_retry() {
    let mut rig = Rig::new(&[1, 1], 1_000);
    rig.apply("one", job(1, array(1)));
    rig.pass(100);
    rig.lose(rig.starts[0].node);
    assert_eq!(rig.finish("one", 2_000).state(), RunState::Succeeded);
    let [first, second] = &rig.starts[..] else { panic!("{:?}", rig.starts) };
    assert!(second.fence > first.fence && second.node != first.node && second.attempt == 1);
    assert!(second.at >= first.at + 200, "not before `lost_after`");
}

#[test]
fn a_drain_waits_for_the_running_task_and_a_forced_one_does_not() {
    for (force, starts) in [(false, 6), (true, 7)] {
        let mut rig = Rig::new(&[1, 1], 500);
        rig.apply("work", job(1, array(6)));
        rig.pass(100);
        rig.drain(1_000, true, force);
        assert_eq!(rig.finish("work", 5_000).state(), RunState::Succeeded);
        assert_eq!(rig.starts.len(), starts);
        assert_eq!(rig.starts.iter().filter(|start| start.node == 1_000).count(), 1);
    }
}

#[test]
fn a_run_whose_lanes_cannot_start_gives_up() {
    let mut rig = Rig::new(&[4], 0);
    let detail = "no matching distribution";
    rig.workers.get_mut(&1_000).unwrap().refusal = Some(status(ReplicaState::Ended, detail));
    rig.apply("typo", job(1, array(1_000_000)));
    let run = rig.finish("typo", 2_000);
    assert_eq!((run.state(), run.halt), (RunState::Failed, Some(Halt::CannotStart(detail.into()))));
}

#[test]
fn the_fault_of_a_node_moves_the_task_and_costs_no_retry() {
    let mut rig = Rig::new(&[1, 1], 0);
    let full = status(ReplicaState::Ended, "no space left");
    let full = ReplicaStatus { cause: Some(ReplicaCause::Node), ..full };
    rig.workers.get_mut(&1_000).unwrap().refusal = Some(full);
    rig.apply("work", job(1, array(2)));
    assert_eq!(rig.finish("work", 2_000).state(), RunState::Succeeded);
}

#[test]
fn a_run_with_too_many_scattered_failures_gives_up() {
    let mut rig = Rig::new(&[4], 0);
    rig.program = Box::new(|start| {
        (0, if start.task % 2 == 0 { TaskEnd::Exit(1) } else { TaskEnd::Succeeded })
    });
    rig.apply("half", job(1, array(1_000_000)));
    assert_eq!(rig.finish("half", 5_000).halt, Some(Halt::TooManyFailures));
}

#[test]
fn a_worker_that_is_too_old_gets_no_task() {
    let mut rig = Rig::new(&[], 0);
    rig.add_node(8, None);
    rig.apply("work", job(1, array(3)));
    rig.pass(200);
    assert_eq!(rig.run("work").state(), RunState::Queued);
    let new = rig.add_node(1, Some(4));
    assert_eq!(rig.finish("work", 500).state(), RunState::Succeeded);
    assert!(rig.starts.iter().all(|start| start.node == new));
}

#[test]
fn retries_end_on_a_worker_that_is_slower_than_the_leader() {
    let mut rig = Rig::new(&[1], 0);
    let mut spec = job(1, JobSpec { retries: 2, ..array(6) });
    // All tasks fail in the run's first replica. The second replica must then close so that some
    // retries can run, although it could still run other retries.
    spec.restart.delay_ms = 2_000;
    rig.program = Box::new(|start| match start.attempt {
        1 => (0, TaskEnd::Exit(1)),
        2 => (5_000, TaskEnd::Exit(1)),
        _ => (0, TaskEnd::Succeeded),
    });
    for _ in 0..600 {
        let workers = std::mem::take(&mut rig.workers);
        // Any request makes the leader reconcile the job again.
        rig.apply("work", spec.clone());
        rig.pass(100);
        rig.workers = workers;
        rig.tick();
    }
    assert_eq!(rig.run("work").succeeded, 6);
    rig.assert_fences_rise();
}
