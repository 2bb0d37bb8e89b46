//! Tests of single tasks of a run: cancelling them, requeuing them, depending on them through
//! `needs`, and their restart counts.

use proptest::prelude::*;
use zlayer_core::command::Command;
use zlayer_core::job::{JobSpec, JobVerb, NeededEnd, REQUEUES_MAX, RunState, TaskEnd};
use zlayer_core::project::ProjectRecord;
use zlayer_core::service::{ServiceVerb, Spec, StopCause};

use super::rig::{Rig, TICK, array, gang, job};

fn cancel(tasks: &[[u32; 2]]) -> JobVerb {
    JobVerb::CancelTasks { run: None, tasks: tasks.to_vec(), now: false }
}

fn requeue(task: u32) -> JobVerb {
    JobVerb::Requeue { run: None, tasks: Some(vec![[task, task]]) }
}

/// Start the job `a`, whose tasks take a core and a second each.
fn running(cores: &[u32], tasks: JobSpec) -> Rig {
    let mut rig = Rig::new(cores, 1_000);
    rig.apply("a", job(1, tasks));
    rig.pass(200);
    rig
}

/// Return the count of restarts that each start of a task has seen.
fn restarts(rig: &Rig, task: u32) -> Vec<u32> {
    rig.starts.iter().filter(|start| start.task == task).map(|start| start.restarts).collect()
}

fn after_tasks(tasks: [u32; 2], end: Option<NeededEnd>) -> Spec {
    let needs_end = end.map(|end| ("a".to_owned(), end)).into_iter().collect();
    let job_spec =
        JobSpec { needs_tasks: [("a".into(), vec![tasks])].into(), needs_end, ..array(1) };
    Spec { needs: vec!["a".into()], ..job(0, job_spec) }
}

#[test]
fn task_can_be_cancelled_while_running_prefetched_or_pending() {
    for task in [0, 1, 3] {
        let mut rig = running(&[1], array(5));
        rig.request_job("a", cancel(&[[task, task]])).unwrap();
        rig.fail_over(true);
        let run = rig.finish("a", 8_000);
        assert_eq!((run.state(), run.succeeded), (RunState::Cancelled, 4));
        assert_eq!(run.failures[0].tasks.ranges(), [(task, task)]);
        assert_eq!(run.timeline.unwrap().restarts, 0);
        let expected: Vec<u32> = (0..5).filter(|other| *other != task || task == 0).collect();
        assert_eq!(rig.started("a"), expected);
        rig.request_job("a", JobVerb::Retry { run: None }).unwrap();
        assert_eq!(rig.finish("a", 2_000).state(), RunState::Succeeded);
    }
}

#[test]
fn a_cancelled_task_hides_no_failure_and_undoes_no_success() {
    let mut rig = running(&[1], array(4));
    rig.program = Box::new(|_| (1_000, TaskEnd::Exit(1)));
    rig.pass(1_000);
    rig.request_job("a", cancel(&[[0, 0], [3, 3]])).unwrap();
    let run = rig.finish("a", 4_000);
    assert_eq!((run.state(), run.succeeded, run.failures.len()), (RunState::Failed, 1, 2));
}

#[test]
fn only_the_lane_of_a_killed_task_is_killed() {
    let mut rig = running(&[2], array(4));
    let tasks = vec![[1, 3]];
    rig.request_job("a", JobVerb::CancelTasks { run: None, tasks, now: true }).unwrap();
    let lanes = rig.state.service("a").unwrap().lanes();
    let stops: Vec<_> = lanes.map(|(_, replica, lane)| (replica.stop_cause, lane.kill)).collect();
    assert_eq!(stops, [(None, false), (Some(StopCause::Cancelled), true)]);
}

#[test]
fn verbs_on_tasks_are_refused_with_their_reason() {
    for (tasks, verb, reason) in [
        (array(9), cancel(&[[9, 9]]), "there is no task 9"),
        (array(9), cancel(&[[3, 2]]), "backwards"),
        (array(9), cancel(&[]), "got 0"),
        (gang(2), cancel(&[[1, 1]]), "only run together"),
        (array(9), requeue(8), "none of these tasks"),
    ] {
        let error = running(&[2], tasks).request_job("a", verb).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn task_verbs_need_the_owner() {
    for verb in [cancel(&[[0, 0]]), requeue(0)] {
        let mut rig = Rig::at_level(9, &[1], 9_000);
        let project = Box::new(ProjectRecord::new("lab"));
        rig.commit(Command::PutProject { project, if_revision: None });
        rig.apply("lab..a", job(1, array(2)));
        rig.pass(100);
        rig.caller = ("bob", false);
        assert!(rig.request_job("lab..a", verb.clone()).unwrap_err().contains("ada"));
        rig.caller = ("ada", false);
        rig.request_job("lab..a", verb).unwrap();
    }
}

#[test]
fn only_a_task_that_had_started_counts_a_restart() {
    let interruptions: [fn(&mut Rig); 3] = [
        |rig| rig.request_job("a", requeue(0)).unwrap(),
        |rig| rig.drain(1_000, true, true),
        |rig| rig.lose(1_000),
    ];
    for interrupt in interruptions {
        let mut rig = running(&[1], JobSpec { parallel: 1, ..array(3) });
        rig.add_node(1, Some(7));
        interrupt(&mut rig);
        assert_eq!(rig.finish("a", 9_000).timeline.unwrap().restarts, 1);
        assert_eq!((restarts(&rig, 0), restarts(&rig, 1)), (vec![0, 1], vec![0]));

        let mut rig = running(&[1, 1, 1], gang(2));
        interrupt(&mut rig);
        assert_eq!(rig.finish("a", 9_000).timeline.unwrap().restarts, 1);
        assert_eq!((restarts(&rig, 0), restarts(&rig, 1)), (vec![0, 1], vec![0, 1]));
    }
}

#[test]
fn an_exit_code_requeues_a_task_or_its_gang_after_a_growing_delay() {
    for (tasks, of_other) in [(array(2), vec![0]), (gang(2), vec![0, 1, 2])] {
        let mut rig = Rig::new(&[2], 0);
        rig.program = Box::new(|start| match (start.task, start.restarts) {
            (1, 0 | 1) => (20, TaskEnd::Exit(75)),
            _ => (200, TaskEnd::Succeeded),
        });
        let mut spec = job(1, JobSpec { requeue_on: vec![75], ..tasks });
        spec.restart.delay_ms = 1_000;
        assert_eq!(spec.for_workers().min_level(), 4);
        rig.apply("a", spec);
        let run = rig.finish("a", 5_000);
        assert_eq!((run.state(), run.retried), (RunState::Succeeded, 0));
        assert!(run.ended_ms.unwrap().0 - run.started_ms.unwrap().0 > 3_000);
        assert_eq!((restarts(&rig, 1), restarts(&rig, 0)), (vec![0, 1, 2], of_other));
        rig.assert_fences_rise();
    }
}

#[test]
fn a_gang_that_runs_out_of_memory_fails_whichever_member_ends_first() {
    for (asks_ms, dies_ms) in [(100, 100 + TICK), (100 + TICK, 100), (100, 100)] {
        for dying in [0, 1] {
            let mut rig = Rig::new(&[1, 1], 0);
            rig.program = Box::new(move |start| {
                let dies = (dies_ms, TaskEnd::OutOfMemory);
                if start.task == dying { dies } else { (asks_ms, TaskEnd::Exit(75)) }
            });
            rig.apply("a", job(1, JobSpec { requeue_on: vec![75], ..gang(2) }));
            let run = rig.finish("a", 5_000);
            assert_eq!((run.state(), rig.starts.len()), (RunState::Failed, 2));
            assert_eq!(run.failures[0].first.end, TaskEnd::OutOfMemory);
        }
    }
}

#[test]
fn cancelled_task_stays_cancelled_when_its_run_is_revived() {
    let mut rig = Rig::new(&[1], 0);
    rig.program = Box::new(|_| (500, TaskEnd::Exit(1)));
    rig.apply("a", job(1, array(1)));
    rig.apply("next", Spec { needs: vec!["a".into()], ..job(1, array(3)) });
    rig.pass(200);
    rig.request_job("next", cancel(&[[1, 1]])).unwrap();
    assert_eq!(rig.finish("next", 3_000).state(), RunState::Cancelled);
    rig.program = Box::new(|_| (100, TaskEnd::Succeeded));
    rig.request_job("a", JobVerb::Retry { run: None }).unwrap();
    rig.pass(3_000);
    assert_eq!(rig.started("next"), [0, 2]);
    assert_eq!((rig.run("next").state(), rig.run("next").succeeded), (RunState::Cancelled, 2));
}

#[test]
fn task_that_always_requeues_fails_at_the_limit() {
    let mut rig = Rig::new(&[1], 0);
    rig.checks_state = false;
    rig.program = Box::new(|_| (0, TaskEnd::Exit(75)));
    let mut spec = job(1, JobSpec { requeue_on: vec![75], ..array(1) });
    spec.restart.max_delay_ms = spec.restart.delay_ms;
    rig.apply("a", spec);
    assert_eq!(rig.finish("a", 400_000).failures[0].first.end, TaskEnd::Exit(75));
    assert_eq!(rig.starts.len() as u32, REQUEUES_MAX + 1);
}

#[test]
fn task_times_are_kept_only_for_the_newest_run_if_it_is_small() {
    let mut rig = running(&[1], array(2));
    let timeline = rig.finish("a", 3_000).timeline.unwrap();
    let [first, second] = timeline.within(0, 1) else { panic!("{timeline:?}") };
    assert_eq!(first.ended_ms.unwrap().0 - first.started_ms.0, 1_000);
    assert!(second.started_ms > first.started_ms);
    rig.program = Box::new(|_| (0, TaskEnd::Succeeded));
    rig.apply("a", job(1, array(1_002)));
    rig.finish("a", 9_000);
    for run in rig.job("a").runs.values() {
        assert_eq!(run.timeline.as_ref().unwrap().within(0, 2_000), []);
    }
}

#[test]
fn a_run_waits_only_for_the_tasks_that_it_needs() {
    use RunState::{Cancelled, Queued, Succeeded};
    for (tasks, end, expected) in [
        ([0, 0], None, Succeeded),
        ([0, 1], None, Cancelled),
        ([0, 1], Some(NeededEnd::Any), Succeeded),
        ([0, 1], Some(NeededEnd::Failure), Succeeded),
        ([0, 0], Some(NeededEnd::Failure), Cancelled),
        ([1, 2], Some(NeededEnd::Any), Queued),
        ([3, 3], None, Cancelled),
    ] {
        let mut rig = Rig::new(&[], 0);
        rig.add_node(3, Some(6));
        rig.program = Box::new(|start| match start.task {
            0 => (500, TaskEnd::Succeeded),
            1 => (500, TaskEnd::Exit(1)),
            _ => (60_000, TaskEnd::Succeeded),
        });
        rig.apply("a", job(1, array(3)));
        rig.apply("next", after_tasks(tasks, end));
        rig.pass(400);
        assert!(rig.starts_of("next").is_empty());
        rig.pass(1_200);
        assert_eq!(rig.run("next").state(), expected, "{tasks:?} {end:?}");
    }
}

#[test]
fn a_failure_that_may_be_excused_does_not_decide_a_need() {
    let mut rig = Rig::new(&[2], 0);
    rig.program = Box::new(|start| (if start.task == 0 { 0 } else { 2_000 }, TaskEnd::Exit(1)));
    rig.apply("a", job(1, JobSpec { retries: 1, ..array(2) }));
    rig.apply("next", after_tasks([0, 0], None));
    rig.pass(1_000);
    assert_eq!((rig.run("a").failed(), rig.run("next").state()), (1, RunState::Queued));
    assert_eq!(rig.finish("next", 6_000).state(), RunState::Cancelled);
}

#[test]
fn a_job_can_need_a_thousand_others() {
    let mut rig = Rig::new(&[1], 0);
    rig.checks_state = false;
    let mut needs: Vec<String> = (0..1_000).map(|number| number.to_string()).collect();
    for name in &needs {
        rig.apply(name, job(0, array(1)));
    }
    rig.apply("last", Spec { needs: needs.clone(), ..job(0, array(1)) });
    assert_eq!(rig.finish("last", 1_000).state(), RunState::Succeeded);
    assert_eq!(rig.starts[1_000].job, "last");
    needs.push("last".into());
    let spec = Box::new(Spec { needs, ..job(0, array(1)) });
    let error = rig.request("more", ServiceVerb::Apply { replicas: None, spec }).unwrap_err();
    assert!(error.starts_with("needs: at most 1000 names"), "{error}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// The rig checks after each entry that every task is in exactly one place.
    #[test]
    fn every_task_succeeds_unless_it_is_cancelled_whatever_happens_between(
        actions in prop::collection::vec((0..5u8, 0..27u32, 0..4u32, 0..200u64), 1..10),
    ) {
        let mut rig = Rig::new(&[2, 2], 0);
        rig.program = Box::new(|start| match (start.task % 7, start.attempt, start.restarts) {
            (1, 1, _) => (40, TaskEnd::Exit(1)),
            (2, _, 0) => (40, TaskEnd::Exit(75)),
            _ => (100, TaskEnd::Succeeded),
        });
        rig.apply("a", job(1, JobSpec { retries: 1, requeue_on: vec![75], ..array(30) }));
        let mut cancelled = Vec::new();
        for (action, first, more, pause_ms) in actions {
            rig.pass(40 + pause_ms);
            match action {
                0 | 1 => {
                    rig.request_job("a", cancel(&[[first, first + more]])).unwrap();
                    cancelled.push((first..=first + more, rig.starts.len()));
                }
                2 => drop(rig.request_job("a", JobVerb::Requeue { run: None, tasks: None })),
                3 => rig.fail_over(more > 1),
                _ => {
                    rig.lose(1_000);
                    rig.pass(400);
                    rig.revive(1_000);
                }
            }
        }
        let run = rig.finish("a", 60_000);
        prop_assert_eq!(run.succeeded + run.failed(), 30);
        for task in (0..30).filter(|task| run.failures.iter().any(|group| group.tasks.contains(*task))) {
            prop_assert!(cancelled.iter().any(|(tasks, _)| tasks.contains(&task)));
        }
        for (tasks, starts) in cancelled {
            prop_assert!(!rig.starts[starts..].iter().any(|start| tasks.contains(&start.task)));
        }
        rig.assert_fences_rise();
    }
}
