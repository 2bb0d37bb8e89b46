//! Tests of `requeue: false`, with which an interruption is a failed attempt.

use zlayer_core::job::{JobSpec, JobVerb, RunState, TaskEnd};

use super::rig::{Rig, array, gang, job};

fn running(tasks: JobSpec) -> Rig {
    let mut rig = Rig::new(&[1, 1], 1_000);
    rig.apply("a", job(1, JobSpec { requeue: false, ..tasks }));
    rig.pass(200);
    rig
}

#[test]
fn an_interrupted_task_fails_and_no_task_starts_twice() {
    for (tasks, failed) in [(array(1), 1), (array(6), 1), (gang(2), 2)] {
        for is_lost in [false, true] {
            let mut rig = running(tasks.clone());
            let node = rig.starts[0].node;
            if is_lost {
                rig.lose(node);
            } else {
                rig.drain(node, true, true);
            }
            rig.fail_over(true);
            let run = rig.finish("a", 10_000);
            assert_eq!((run.state(), run.failed()), (RunState::Failed, failed));
            assert_eq!(run.failures[0].first.end, TaskEnd::Interrupted);
            assert_eq!(run.timeline.unwrap().restarts, 0);
            assert_eq!(rig.started("a"), (0..tasks.count).collect::<Vec<_>>());
        }
    }
}

#[test]
fn an_interruption_uses_a_retry() {
    let mut rig = running(JobSpec { retries: 1, ..array(1) });
    rig.lose(rig.starts[0].node);
    assert_eq!(rig.finish("a", 5_000).state(), RunState::Succeeded);
    assert_eq!(rig.starts[1].attempt, 2);
    rig.assert_fences_rise();
}

#[test]
fn a_requeue_is_rejected_and_a_cancellation_is_no_failure() {
    let one_task = JobVerb::CancelTasks { run: None, tasks: vec![[0, 0]], now: false };
    for cancel in [JobVerb::Cancel { run: None }, one_task] {
        let mut rig = running(array(1));
        let refusal = rig.request_job("a", JobVerb::Requeue { run: None, tasks: None });
        assert!(refusal.unwrap_err().contains("requeue: false"));
        rig.request_job("a", cancel).unwrap();
        let run = rig.finish("a", 1_000);
        assert_eq!(run.state(), RunState::Cancelled);
        assert!(run.failures.iter().all(|group| group.first.end == TaskEnd::Cancelled));
    }
}
