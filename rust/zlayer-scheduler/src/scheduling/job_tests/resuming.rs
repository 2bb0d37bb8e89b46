//! Tests of resuming work: checkpoints, runs of only some tasks, and retries through a pipeline.

use zlayer_core::job::{JobSpec, JobVerb, Only, RESUME_LEVEL, RunState, TaskEnd};
use zlayer_core::record::NodeId;
use zlayer_core::service::{ServiceVerb, Spec};

use super::rig::{Rig, array, gang, job};
use crate::scheduling::cancelled_for;

const RETRY: JobVerb = JobVerb::Retry { run: None };

/// Make a cluster whose workers store outputs and checkpoints.
fn cluster(nodes: usize) -> Rig {
    let mut rig = Rig::new(&[], 200);
    for _ in 0..nodes {
        rig.add_node(4, Some(RESUME_LEVEL));
    }
    set_workers_store_outputs(&mut rig, true);
    rig.tick();
    rig
}

fn set_workers_store_outputs(rig: &mut Rig, stores: bool) {
    rig.workers.values_mut().for_each(|worker| worker.stores = stores);
}

/// Let the tasks of a job that have these indexes fail, and all others succeed.
fn fail(rig: &mut Rig, name: &'static str, tasks: &'static [u32]) {
    rig.program = Box::new(move |start| {
        let fails = start.job == name && tasks.contains(&start.task);
        (200, if fails { TaskEnd::Exit(1) } else { TaskEnd::Succeeded })
    });
}

fn saving(spec: JobSpec) -> Spec {
    job(1, JobSpec { checkpoint: vec!["ckpt".into()], ..spec })
}

/// For each start of a task, the position of the start whose checkpoint it got.
fn resumed_from(rig: &Rig, task: u32) -> Vec<Option<usize>> {
    let starts: Vec<_> = rig.starts.iter().filter(|start| start.task == task).collect();
    let source =
        |sha256: &str| starts.iter().position(|start| format!("{:064x}", start.fence) == sha256);
    let sources = starts.iter().map(|start| {
        let checkpoint = start.checkpoint.as_ref()?;
        assert_eq!(checkpoint.size, u64::from(task), "it is another task's");
        Some(source(&checkpoint.sha256).unwrap())
    });
    sources.collect()
}

fn last_node(rig: &Rig) -> NodeId {
    rig.starts.last().unwrap().node
}

fn refusal(rig: &mut Rig, name: &str, spec: Spec) -> String {
    rig.request(name, ServiceVerb::Apply { replicas: None, spec: Box::new(spec) }).unwrap_err()
}

#[test]
fn a_checkpoint_outlasts_a_drain_a_lost_node_and_an_attempt_that_stores_none() {
    let mut rig = cluster(3);
    rig.program = Box::new(|_| (1_000, TaskEnd::Exit(1)));
    rig.apply("train", saving(array(1)));
    rig.pass(200);
    rig.drain(last_node(&rig), true, true);
    rig.pass(300);
    rig.lose(last_node(&rig));
    rig.fail_over(true);
    set_workers_store_outputs(&mut rig, false);
    assert_eq!(rig.finish("train", 60_000).state(), RunState::Failed);
    assert_eq!(rig.state.service("train").unwrap().stored_artifacts().count(), 1);
    set_workers_store_outputs(&mut rig, true);
    rig.request_job("train", RETRY).unwrap();
    rig.finish("train", 60_000);
    fail(&mut rig, "", &[]);
    rig.request_job("train", RETRY).unwrap();
    let run = rig.finish("train", 60_000);
    assert_eq!(resumed_from(&rig, 0), [None, Some(0), Some(0), Some(0), Some(3)]);
    assert!(run.history.unwrap().checkpoints.is_empty());
}

#[test]
fn each_task_gets_its_own_checkpoint_and_a_new_run_gets_none() {
    let mut rig = cluster(2);
    fail(&mut rig, "sweep", &[3, 4]);
    rig.apply("sweep", saving(JobSpec { retries: 1, ..array(20) }));
    rig.finish("sweep", 60_000);
    rig.request_job("sweep", JobVerb::Trigger).unwrap();
    rig.finish("sweep", 60_000);
    for task in [3, 4] {
        assert_eq!(resumed_from(&rig, task), [None, Some(0), None, Some(2)]);
    }
    assert_eq!(resumed_from(&rig, 5), [None, None]);
}

#[test]
fn the_members_of_a_gang_keep_their_checkpoints_until_all_have_succeeded() {
    let mut rig = cluster(1);
    rig.program = Box::new(|start| match (start.attempt, start.task) {
        (1, 0) => (100, TaskEnd::Exit(1)),
        _ => (1_000, TaskEnd::Succeeded),
    });
    rig.apply("train", saving(JobSpec { retries: 1, ..gang(2) }));
    let run = rig.finish("train", 60_000);
    assert_eq!([resumed_from(&rig, 0), resumed_from(&rig, 1)], [[None, Some(0)]; 2]);
    assert!(run.history.unwrap().checkpoints.is_empty());
}

#[test]
fn checkpoint_needs_a_new_worker_and_excludes_workdir() {
    let mut rig = Rig::new(&[4], 200);
    rig.apply("train", saving(array(1)));
    rig.pass(1_000);
    assert!(rig.starts.is_empty());
    let shared = Spec { workdir: Some("/data".into()), ..saving(array(1)) };
    assert!(refusal(&mut rig, "other", shared).contains("can't be used with workdir"));
}

fn sweep(release: u32, only: Option<Only>) -> Spec {
    let mut spec = saving(JobSpec { only, keep_runs: 1, ..array(10) });
    spec.env.insert("RELEASE".into(), release.to_string());
    spec
}

fn step(needs: &[&str]) -> Spec {
    Spec { needs: needs.iter().map(|name| (*name).to_owned()).collect(), ..job(1, array(1)) }
}

fn started_in(rig: &Rig, run: u64) -> Vec<u32> {
    let starts = rig.starts_of("sweep").into_iter().filter(|start| start.run == run);
    let mut tasks: Vec<u32> = starts.map(|start| start.task).collect();
    tasks.sort_unstable();
    tasks
}

#[test]
fn only_some_tasks_run_and_the_results_of_the_others_outlive_their_run() {
    let mut rig = cluster(2);
    fail(&mut rig, "sweep", &[2, 6, 7]);
    rig.apply("sweep", sweep(1, None));
    let first = rig.finish("sweep", 10_000);
    fail(&mut rig, "", &[]);

    rig.apply("sweep", sweep(2, Some(Only::Tasks(vec![[6, 6], [0, 0], [6, 6]]))));
    let second = rig.finish("sweep", 10_000);
    assert_eq!((started_in(&rig, 2), second.version), (vec![0, 6], 2));
    assert_eq!((second.state(), second.succeeded), (RunState::Failed, 8));
    assert_eq!(second.failures[0].tasks.ranges(), [(2, 2), (7, 7)]);
    assert_eq!(resumed_from(&rig, 6), [None, None]);

    rig.apply("sweep", sweep(2, Some(Only::Failed)));
    rig.fail_over(true);
    rig.apply("report", step(&["sweep"]));
    let third = rig.finish("sweep", 10_000);
    assert_eq!((started_in(&rig, 3), third.version), (vec![2, 7], 2));
    assert_eq!(third.state(), RunState::Succeeded);
    rig.pass(100);
    let old = first.history.unwrap().outputs;
    let new = third.history.unwrap().outputs;
    assert_eq!((0..10).filter(|task| old[task] != new[task]).collect::<Vec<_>>(), [0, 2, 6, 7]);
    assert_eq!(*rig.run("report").needed_outputs["sweep"], new);
    let service = rig.state.service("sweep").unwrap();
    assert!(!rig.job("sweep").runs.contains_key(&1));
    assert!(service.stored_artifacts().any(|(hash, _)| hash == old[&9].sha256));
    assert!(service.lists_lane(first.traces[0].fence));

    rig.apply("sweep", sweep(2, None));
    assert_eq!(rig.job("sweep").last_run, 3);
}

#[test]
fn tasks_that_a_cancelled_run_never_finished_do_not_count_as_succeeded() {
    let mut rig = cluster(1);
    rig.apply("sweep", sweep(1, None));
    rig.pass(300);
    rig.request_job("sweep", JobVerb::Cancel { run: None }).unwrap();
    assert_eq!(rig.finish("sweep", 10_000).succeeded, 4);
    rig.apply("sweep", sweep(2, Some(Only::Tasks(vec![[9, 9]]))));
    let run = rig.finish("sweep", 10_000);
    assert_eq!((run.state(), run.succeeded, run.failed()), (RunState::Failed, 5, 5));
    rig.request_job("sweep", RETRY).unwrap();
    assert_eq!(rig.finish("sweep", 10_000).state(), RunState::Succeeded);
    assert_eq!(started_in(&rig, 2), [4, 5, 6, 7, 8, 9]);
}

#[test]
fn invalid_task_selection_is_rejected_without_changes() {
    let mut rig = cluster(1);
    let failed = || sweep(2, Some(Only::Failed));
    assert!(refusal(&mut rig, "sweep", failed()).contains("sweep has no run to take"));
    rig.apply("sweep", sweep(1, None));
    assert!(refusal(&mut rig, "sweep", failed()).contains("run 1 of sweep has not ended"));
    rig.finish("sweep", 10_000);
    let before = rig.state.service("sweep").cloned();
    let tasks = |ranges: &[[u32; 2]]| Some(Only::Tasks(ranges.to_vec()));
    for (spec, expected) in [
        (failed(), "all tasks of run 1 of sweep succeeded"),
        (sweep(2, tasks(&[[1, 1], [10, 10]])), "there is no task 10: the job has tasks 0 to 9"),
        (sweep(2, tasks(&[[5, 3]])), "5-3 is backwards"),
        (sweep(2, tasks(&[])), "1 to 10000 indexes"),
        (
            job(1, JobSpec { only: tasks(&[[1, 1]]), ..array(11) }),
            "has 10 tasks, and the job now has 11",
        ),
        (job(1, JobSpec { only: tasks(&[[1, 1]]), ..gang(10) }), "can only run together"),
    ] {
        let error = refusal(&mut rig, "sweep", spec);
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(rig.state.service("sweep").cloned(), before);
}

/// Let `a` fail in a pipeline of `a`, `b` and `c`.
fn broken_pipeline(mut rig: Rig) -> Rig {
    fail(&mut rig, "a", &[0]);
    for (name, needs) in [("a", &[][..]), ("b", &["a"]), ("c", &["a", "b"])] {
        rig.apply(name, step(needs));
    }
    assert_eq!(rig.finish("c", 1_000).state(), RunState::Cancelled);
    rig.pass(100);
    rig
}

fn order(rig: &Rig) -> String {
    rig.starts.iter().map(|start| &*start.job).collect()
}

fn expected(rig: &Rig, name: &str) -> Vec<(String, u64)> {
    let runs = cancelled_for(&rig.state, rig.state.service(name).unwrap(), 1);
    runs.into_iter().map(|(job, number)| (job.name.clone(), number)).collect()
}

#[test]
fn a_retry_revives_the_whole_pipeline_through_an_election_at_any_moment() {
    for election in 0..20 {
        let mut rig = broken_pipeline(cluster(1));
        assert_eq!(expected(&rig, "a"), [("b".into(), 1), ("c".into(), 1)]);
        rig.request_job("a", RETRY).unwrap();
        rig.pass(1_000);
        assert_eq!((order(&rig), rig.run("c").state()), ("aa".into(), RunState::Cancelled));
        fail(&mut rig, "", &[]);
        rig.request_job("a", RETRY).unwrap();
        for tick in 0..100 {
            if tick == election {
                rig.fail_over(election % 2 == 0);
            }
            rig.tick();
        }
        assert_eq!((order(&rig), rig.job("c").last_run), ("aaabc".into(), 1), "at {election}");
    }
}

#[test]
fn run_is_revived_once_all_failed_needs_are_retried_unless_a_user_cancelled_it() {
    let mut rig = cluster(1);
    rig.program = Box::new(|_| (200, TaskEnd::Exit(1)));
    for (name, needs) in [("a", &[][..]), ("b", &[]), ("c", &["a", "b"]), ("d", &["a"])] {
        rig.apply(name, step(needs));
    }
    rig.request_job("d", JobVerb::Cancel { run: None }).unwrap();
    rig.pass(1_000);
    fail(&mut rig, "", &[]);
    assert_eq!(expected(&rig, "a"), []);
    rig.request_job("a", RETRY).unwrap();
    rig.pass(1_000);
    assert_eq!(rig.job("c").totals.cancelled, 1);
    assert_eq!(expected(&rig, "b"), [("c".into(), 1)]);
    rig.request_job("b", RETRY).unwrap();
    rig.pass(1_000);
    assert_eq!(
        (rig.run("c").state(), rig.run("d").state()),
        (RunState::Succeeded, RunState::Cancelled)
    );
}

#[test]
fn only_the_newest_cancelled_run_is_revived_and_binds_the_retried_run() {
    let mut rig = broken_pipeline(cluster(1));
    rig.request_job("b", JobVerb::Trigger).unwrap();
    fail(&mut rig, "", &[]);
    rig.request_job("a", JobVerb::Trigger).unwrap();
    rig.pass(1_000);
    rig.request_job("a", JobVerb::Retry { run: Some(1) }).unwrap();
    rig.pass(1_000);
    assert_eq!(rig.starts_of("b").iter().map(|start| start.run).collect::<Vec<_>>(), [2]);
    assert_eq!(rig.run("b").needs.as_ref().unwrap().bound["a"].number, 1);
}

#[test]
fn a_script_that_retries_each_step_itself_still_works_and_runs_each_once() {
    for pause_ms in [0, 100, 300, 1_000] {
        let mut rig = broken_pipeline(cluster(1));
        fail(&mut rig, "", &[]);
        for name in ["a", "b", "c"] {
            rig.request_job(name, RETRY).unwrap();
            rig.pass(pause_ms);
        }
        rig.pass(2_000);
        assert_eq!(order(&rig), "aabc");
        assert!(rig.request_job("c", RETRY).unwrap_err().contains("succeeded"));
    }
}
