//! Tests of nodes on which a run's tasks fail, while they succeed on other nodes.

use zlayer_core::job::{JobSpec, JobVerb, RunState, TaskEnd};
use zlayer_core::record::{Liveness, NodeId, Reason};
use zlayer_core::service::Spec;

use super::rig::{Rig, array, gang, job};
use super::worker::status;
use crate::scheduling::ReplicaState;

const FAILED: TaskEnd = TaskEnd::Exit(1);

fn missing() -> TaskEnd {
    TaskEnd::NotStarted("no such program".into())
}

/// Create nodes with one core each. Tasks end with `end` immediately on the `broken` nodes, and
/// succeed after `task_ms` on the others.
fn fleet(nodes: usize, broken: &[NodeId], end: TaskEnd, task_ms: u64) -> Rig {
    let mut rig = Rig::new(&vec![1; nodes], 0);
    let broken = broken.to_vec();
    rig.program = Box::new(move |start| {
        if broken.contains(&start.node) { (0, end.clone()) } else { (task_ms, TaskEnd::Succeeded) }
    });
    rig
}

fn retrying(retries: u32, spec: JobSpec) -> JobSpec {
    JobSpec { retries, ..spec }
}

fn avoided(rig: &Rig) -> Vec<NodeId> {
    rig.planner.memory("work").unwrap().avoided.values().flatten().copied().collect()
}

#[test]
fn one_retry_is_enough_to_avoid_a_broken_node() {
    for spec in [array(1), array(2), array(3), array(8), array(60), gang(2)] {
        for broken in [1_000, 1_001] {
            let mut rig = fleet(if spec.gang { 3 } else { 2 }, &[broken], FAILED, 300);
            rig.apply("work", job(1, retrying(1, spec.clone())));
            let run = rig.finish("work", 30_000);
            assert_eq!(run.state(), RunState::Succeeded, "{spec:?} beside {broken}");
            rig.assert_fences_rise();
        }
    }
}

#[test]
fn a_retry_does_not_wait_long_for_another_node() {
    for (name, count, within_ms) in [("other", 1, 500), ("work", 2, 16_000)] {
        let mut rig = Rig::new(&[1, 1], 0);
        rig.program = Box::new(|start| match (start.node, start.attempt) {
            (1_000, _) => (3_600_000, TaskEnd::Succeeded),
            (_, 1) => (0, FAILED),
            _ => (0, TaskEnd::Succeeded),
        });
        rig.apply(name, job(1, retrying(1, array(count))));
        rig.apply("work", job(1, retrying(1, array(count))));
        rig.pass(within_ms);
        assert_eq!(rig.run("work").succeeded, 1, "while {name} has the other node");
    }
}

#[test]
fn retries_are_refunded_when_the_nodes_are_blamed() {
    let mut rig = fleet(3, &[1_001, 1_002], FAILED, 40_000);
    rig.apply("work", job(1, retrying(1, array(8))));
    rig.pass(39_000);
    assert!(rig.run("work").failed() >= 6 && avoided(&rig).is_empty());
    rig.fail_over(true);
    rig.pass(2_000);
    assert_eq!((rig.run("work").failed(), avoided(&rig)), (0, vec![1_001, 1_002]));
    let before = rig.starts.len();
    assert_eq!(rig.finish("work", 300_000).state(), RunState::Succeeded);
    assert!(rig.starts[before..].iter().all(|start| start.node == 1_000));
    rig.assert_fences_rise();
}

#[test]
fn without_retries_a_broken_node_is_avoided_but_failed_tasks_are_not_rerun() {
    let mut rig = fleet(2, &[1_001], FAILED, 200);
    rig.apply("work", job(1, array(50)));
    let run = rig.finish("work", 20_000);
    assert_eq!(rig.started("work"), (0..50).collect::<Vec<_>>());
    assert!((3..15).contains(&run.failed()), "{} failed", run.failed());
    rig.request_job("work", JobVerb::Retry { run: None }).unwrap();
    assert_eq!(rig.finish("work", 20_000).state(), RunState::Succeeded);
    rig.assert_fences_rise();
}

#[test]
fn the_last_node_is_used_and_its_failures_count() {
    let mut rig = fleet(2, &[1_001], FAILED, 200);
    rig.apply("work", job(1, retrying(1, array(30))));
    rig.pass(1_000);
    rig.set_liveness(1_000, Liveness::Suspect, Reason::LeaseExpired);
    rig.pass(500);
    assert_eq!(avoided(&rig), [1_001], "the other node may be back in a moment");
    rig.lose(1_000);
    let run = rig.finish("work", 20_000);
    assert_eq!((run.state(), run.succeeded + run.failed()), (RunState::Failed, 30));
}

#[test]
fn tasks_that_fail_everywhere_get_their_retries_and_no_more() {
    let mut rig = fleet(3, &[1_000, 1_001, 1_002], FAILED, 0);
    rig.apply("work", job(1, retrying(2, array(20))));
    assert_eq!((rig.finish("work", 5_000).failed(), rig.starts.len()), (20, 60));
    rig.assert_fences_rise();
}

#[test]
fn avoided_node_stays_available_to_other_jobs() {
    let mut rig = fleet(2, &[1_001], FAILED, 200);
    rig.apply("work", job(1, retrying(1, array(100))));
    rig.pass(1_000);
    rig.apply("later", job(1, array(1)));
    rig.finish("later", 500);
}

#[test]
fn a_node_that_lacks_the_program_fails_no_task_of_a_run_that_works_elsewhere() {
    for spec in [array(1), array(2), array(40), gang(2)] {
        for is_lane_refused in [false, true] {
            let mut rig = fleet(4, &[1_000, 1_001], missing(), 1_000);
            let refusal = is_lane_refused.then(|| status(ReplicaState::Ended, "no such wheel"));
            rig.workers.get_mut(&1_000).unwrap().refusal = refusal;
            rig.apply("work", job(1, spec.clone()));
            assert_eq!(rig.finish("work", 30_000).state(), RunState::Succeeded, "{spec:?}");
            rig.assert_fences_rise();
        }
    }
}

#[test]
fn missing_program_fails_the_run_after_a_few_nodes() {
    for (nodes, spec) in [(2, array(1)), (2, array(100_000)), (3, gang(2)), (40, array(1))] {
        let all: Vec<NodeId> = (1_000..).take(nodes).collect();
        let mut rig = fleet(nodes, &all, missing(), 0);
        rig.apply("work", job(1, spec));
        let run = rig.finish("work", 5_000);
        assert_eq!((run.state(), &run.failures[0].first.end), (RunState::Failed, &missing()));
        assert!(rig.starts.len() < 100 && run.traces.len() <= 21, "{run:?}");
    }
}

#[test]
fn the_record_of_a_large_run_stays_small_beside_a_broken_node() {
    let mut rig = fleet(2, &[1_001], FAILED, 0);
    rig.apply("work", job(1, retrying(1, array(1_000_000))));
    rig.pass(1_000);
    assert!(rig.run("work").succeeded > 5_000);
    assert!(serde_json::to_vec(rig.state.service("work").unwrap()).unwrap().len() < 4_096);
}

/// Make a node that is busy for a minute, and a free one on which nothing can start.
fn busy_beside_broken(holder: Spec) -> Rig {
    let mut rig = Rig::new(&[2, 2], 0);
    rig.program = Box::new(|start| match (start.node, start.job.as_str()) {
        (1_001, _) | (_, "misspelt") => (0, missing()),
        (_, "holder") => (60_000, TaskEnd::Succeeded),
        _ => (100, TaskEnd::Succeeded),
    });
    rig.apply("holder", holder);
    rig
}

#[test]
fn tasks_that_could_not_start_keep_their_queue_position() {
    let mut rig = busy_beside_broken(job(2, array(1)));
    let queue = [("one", job(2, array(1))), ("many", job(2, array(50))), ("gang", job(1, gang(2)))];
    for (name, spec) in queue.clone() {
        rig.apply(name, spec);
    }
    rig.apply("misspelt", job(2, array(1)));
    rig.pass(20_000);
    rig.fail_over(true);
    for (name, _) in queue {
        assert_eq!(rig.finish(name, 60_000).state(), RunState::Succeeded, "{name}");
    }
    assert_eq!(rig.finish("misspelt", 5_000).state(), RunState::Failed);
    let on_sound_node = rig.starts.iter().filter(|start| start.node == 1_000);
    let mut order: Vec<_> = on_sound_node.map(|start| start.job.as_str()).collect();
    order.dedup();
    assert_eq!(order, ["holder", "one", "many", "gang", "misspelt"]);
    rig.assert_fences_rise();
}

#[test]
fn task_that_could_not_start_fails_if_no_other_node_will_become_free() {
    let mut rig = busy_beside_broken(Spec { job: None, ..job(2, array(1)) });
    rig.apply("work", job(1, array(1)));
    assert_eq!(rig.finish("work", 1_000).state(), RunState::Failed, "a service fills the node");

    let mut rig = busy_beside_broken(job(2, array(1)));
    rig.apply("work", job(1, array(1)));
    rig.pass(1_000);
    assert_eq!(avoided(&rig), [1_001]);
    rig.drain(1_000, true, false);
    assert_eq!(rig.finish("work", 15_000).state(), RunState::Failed, "the node is drained");
}
