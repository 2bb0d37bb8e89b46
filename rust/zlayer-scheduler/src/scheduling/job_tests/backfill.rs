//! Tests of backfill, of expected starts, and of reservations that move.

use zlayer_core::job::{JobSpec, JobVerb, TaskEnd};
use zlayer_core::service::Spec;

use super::rig::{Rig, array, gang, job, quick_service};
use super::worker::status;
use crate::scheduling::ReplicaState;

const WEEK: u64 = 7 * 86_400;

/// Make nodes of these sizes. The tasks of a job named `NAME-3` take 3 s; others never end.
fn cluster(cores: &[u32]) -> Rig {
    let mut rig = Rig::new(&[], 0);
    for cores in cores {
        rig.add_node(*cores, Some(7));
    }
    rig.program = Box::new(|start| {
        let seconds = start.job.split_once('-').map_or(WEEK, |(_, time)| time.parse().unwrap());
        (seconds * 1_000, TaskEnd::Succeeded)
    });
    rig
}

/// Declare a job with a time limit, and a stop timeout of 5 s.
fn limited(cores: u32, seconds: u64, tasks: JobSpec) -> Spec {
    let mut spec = job(cores, JobSpec { timeout_ms: Some(seconds * 1_000), ..tasks });
    spec.update.stop_within_ms = 5_000;
    spec
}

fn urgent() -> JobSpec {
    JobSpec { priority: 1, ..array(1) }
}

/// Submit a job, and return the number of its tasks that start at once.
fn submit(rig: &mut Rig, name: &str, spec: Spec) -> usize {
    rig.apply(name, spec);
    rig.pass(100);
    rig.started(name).len()
}

/// Return a job's expected start, in whole seconds after the cluster was made.
fn expected_start(rig: &Rig, name: &str) -> Option<u64> {
    Some(rig.planner.expected_start(rig.state.service(name).unwrap(), 1)?.0 / 1_000 - 1)
}

/// Make a node of four cores. A task holds one for `seconds`, and `large` waits for all four.
fn with_gap(seconds: u64) -> Rig {
    let mut rig = cluster(&[4]);
    submit(&mut rig, &format!("first-{seconds}"), limited(1, seconds, array(1)));
    submit(&mut rig, "large", job(4, urgent()));
    rig
}

#[test]
fn task_backfills_if_its_limit_and_stop_timeout_end_before_the_expected_start() {
    let mut rig = with_gap(100);
    assert_eq!(submit(&mut rig, "unlimited", job(1, array(1))), 0);
    assert_eq!(submit(&mut rig, "long", limited(1, 96, array(1))), 0);
    assert_eq!(submit(&mut rig, "short", limited(1, 90, array(1))), 1);
    assert_eq!(submit(&mut rig, "wide", limited(1, 90, gang(3))), 0);
    assert_eq!(submit(&mut rig, "pair", limited(1, 90, gang(2))), 2);
    assert_eq!(expected_start(&rig, "large"), Some(100));
}

#[test]
fn run_that_waits_for_older_tasks_keeps_its_expected_start() {
    let mut rig = cluster(&[5]);
    submit(&mut rig, "first", limited(2, 100, array(1)));
    submit(&mut rig, "large", job(4, array(1)));
    assert_eq!(submit(&mut rig, "long", limited(1, WEEK, array(3))), 1, "one core is to spare");
    assert_eq!(submit(&mut rig, "short", limited(1, 60, array(3))), 2);
    assert_eq!(expected_start(&rig, "large"), Some(100));
}

#[test]
fn run_that_waits_for_older_tasks_without_a_limit_is_not_overtaken() {
    for later in [job(1, array(1)), limited(1, WEEK, array(1)), job(1, array(50))] {
        let mut rig = cluster(&[8]);
        submit(&mut rig, "first-20", job(4, array(1)));
        submit(&mut rig, "large", job(7, array(1)));
        assert_eq!(submit(&mut rig, "spare", later.clone()), 1, "one core is to spare");
        assert_eq!(submit(&mut rig, "later", later), 0);
        assert_eq!(expected_start(&rig, "large"), None);
        rig.pass(22_000);
        assert_eq!(rig.started("large"), [0]);
    }
}

#[test]
fn run_without_an_expected_start_claims_only_the_nodes_that_it_needs() {
    let mut rig = cluster(&[4, 4, 4]);
    submit(&mut rig, "first-20", job(3, array(3)));
    submit(&mut rig, "large", job(4, gang(2)));
    assert_eq!(submit(&mut rig, "later", job(1, array(3))), 1);
    rig.pass(22_000);
    assert_eq!(rig.started("large").len(), 2);
}

#[test]
fn without_an_expected_start_only_tasks_that_the_run_may_preempt_backfill() {
    let mut rig = cluster(&[4]);
    submit(&mut rig, "first-11", job(1, array(1)));
    submit(&mut rig, "large", job(4, urgent()));
    assert_eq!(expected_start(&rig, "large"), None);
    assert_eq!(submit(&mut rig, "short", limited(1, 1, array(1))), 0);
    assert_eq!(submit(&mut rig, "equal", job(1, JobSpec { preemptible: true, ..urgent() })), 0);
    assert_eq!(submit(&mut rig, "lower", job(1, JobSpec { preemptible: true, ..array(9) })), 3);
    rig.pass(11_000);
    assert_eq!(rig.started("large"), [0]);
    assert_eq!(rig.started("lower"), [0, 1, 2]);
}

#[test]
fn no_task_is_preempted_for_a_run_that_may_not_use_the_freed_capacity() {
    let mut rig = cluster(&[4]);
    submit(&mut rig, "older", limited(2, 100, array(1)));
    submit(&mut rig, "first-50", limited(1, 50, array(1)));
    submit(&mut rig, "large", job(3, urgent()));
    assert_eq!(submit(&mut rig, "lower", job(1, JobSpec { preemptible: true, ..array(1) })), 1);
    // `next` gets the core of `first-50`, because the core of `lower` is reserved for `large`.
    submit(&mut rig, "next", job(1, urgent()));
    rig.pass(40_000);
    assert_eq!(rig.started("lower"), [0]);
    assert!(rig.started("next").is_empty());
}

#[test]
fn array_backfills_in_the_same_replicas_until_its_next_task_would_not_fit() {
    let mut rig = with_gap(20);
    submit(&mut rig, "sweep-1", limited(3, 2, array(100)));
    rig.pass(20_000);
    let starts = rig.starts_of("sweep-1");
    assert!((9..=13).contains(&starts.len()), "{starts:?}");
    assert!(starts.iter().all(|start| start.fence == starts[0].fence));
    assert_eq!(rig.started("large"), [0]);
}

#[test]
fn array_that_backfills_makes_way_for_another_owner() {
    let mut rig = with_gap(WEEK);
    submit(&mut rig, "sweep-1", limited(1, 60, array(100)));
    rig.caller.0 = "bob";
    submit(&mut rig, "other-1", limited(1, 60, array(1)));
    rig.finish("other-1", 3_000);
}

#[test]
fn short_jobs_backfill_in_order_from_behind_many_long_ones() {
    let mut rig = with_gap(1_000);
    rig.checks_state = false;
    for number in 0..150 {
        rig.apply(&format!("long{number}"), limited(3, WEEK - number, array(1)));
    }
    for (name, seconds) in [("a-1", 60), ("b-1", 90), ("c-1", 60), ("d-1", 30)] {
        rig.apply(name, limited(3, seconds, array(1)));
    }
    rig.finish("d-1", 6_000);
    let order: Vec<_> = rig.starts.iter().map(|start| start.job.as_str()).collect();
    assert_eq!(order, ["first-1000", "a-1", "b-1", "c-1", "d-1"]);
}

#[test]
fn reservation_moves_to_the_node_that_is_free_sooner() {
    let mut rig = cluster(&[4, 4]);
    submit(&mut rig, "slow", limited(3, 1_000, array(1)));
    submit(&mut rig, "quick", limited(2, 100, array(1)));
    submit(&mut rig, "cancelled", limited(2, WEEK, array(1)));
    submit(&mut rig, "large", job(4, urgent()));
    assert_eq!(submit(&mut rig, "unlimited", job(1, array(1))), 0);
    assert_eq!(expected_start(&rig, "large"), Some(1_000));
    rig.request_job("cancelled", JobVerb::Cancel { run: None }).unwrap();
    rig.pass(200);
    assert_eq!(expected_start(&rig, "large"), Some(100));
    assert_eq!(rig.starts_of("unlimited")[0].node, rig.starts_of("slow")[0].node);
}

#[test]
fn run_does_not_leave_quick_tasks_without_a_limit_for_a_distant_limit() {
    let mut rig = cluster(&[4]);
    submit(&mut rig, "sweep-1", job(1, JobSpec { parallel: 4, ..array(1_000) }));
    rig.add_node(4, Some(7));
    submit(&mut rig, "slow", limited(1, WEEK, array(1)));
    rig.pass(1_500);
    submit(&mut rig, "large-1", job(4, urgent()));
    rig.finish("large-1", 3_000);
}

#[test]
fn new_leader_keeps_the_reservation_and_its_expected_start() {
    let mut rig = with_gap(100);
    submit(&mut rig, "long", limited(1, WEEK, array(1)));
    rig.pass(2_000);
    rig.fail_over(true);
    rig.pass(200);
    assert!(rig.started("long").is_empty());
    assert_eq!(expected_start(&rig, "large"), Some(100));
}

#[test]
fn task_that_takes_too_long_to_prepare_gives_the_gap_up() {
    let mut rig = with_gap(20);
    let installing = status(ReplicaState::Installing, "");
    rig.workers.values_mut().for_each(|worker| worker.refusal = Some(installing.clone()));
    submit(&mut rig, "slow", limited(1, 10, array(1)));
    assert_eq!(rig.state.service("slow").unwrap().slots.len(), 1);
    rig.pass(12_000);
    rig.workers.values_mut().for_each(|worker| worker.refusal = None);
    rig.pass(8_000);
    assert!(rig.started("slow").is_empty());
    assert_eq!(rig.started("large"), [0]);
}

#[test]
fn task_that_outlives_its_limit_for_long_gives_no_expected_start() {
    let mut rig = cluster(&[4]);
    submit(&mut rig, "hung", limited(1, 1, array(1)));
    submit(&mut rig, "large", job(4, urgent()));
    assert_eq!(expected_start(&rig, "large"), Some(1));
    rig.pass(40_000);
    assert_eq!(expected_start(&rig, "large"), None);
}

#[test]
fn nothing_backfills_the_capacity_that_a_service_waits_for() {
    let mut rig = cluster(&[4]);
    submit(&mut rig, "first", limited(1, WEEK, array(1)));
    rig.apply("web", quick_service(4));
    rig.pass(2_500);
    let tasks = JobSpec { preemptible: true, ..array(1) };
    assert_eq!(submit(&mut rig, "short", limited(1, 1, tasks)), 0);
}

#[test]
fn only_short_tasks_backfill_ahead_of_an_exclusive_task() {
    let mut rig = cluster(&[4]);
    submit(&mut rig, "first-100", limited(1, 100, array(1)));
    let mut whole = job(1, array(1));
    whole.place.exclusive = true;
    assert_eq!(submit(&mut rig, "whole", whole), 0);
    assert_eq!(submit(&mut rig, "long", limited(1, 200, array(1))), 0);
    assert_eq!(submit(&mut rig, "short-3", limited(1, 10, array(1))), 1);
}
