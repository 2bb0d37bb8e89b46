//! Tests of quotas, preemption, usage and the listing of the queue.

use zlayer_core::command::Command;
use zlayer_core::job::{JobSpec, JobVerb, RunState, TaskEnd};
use zlayer_core::project::{ProjectRecord, Quota};
use zlayer_core::resources::Affinity;
use zlayer_core::rollout::Phase;
use zlayer_core::service::{ServiceVerb, Spec};
use zlayer_core::time::{MonoMs, UnixMs};

use super::reasons::shortage;
use super::rig::{Rig, array, gang, job, quick_service};
use crate::scheduling::MIN_RUN_MS;

pub(super) fn limit(rig: &mut Rig, project: &str, cores: u64) {
    let quota = Quota { cpu_millicores: Some(cores * 1_000), ..Quota::default() };
    let project = Box::new(ProjectRecord { quota, ..ProjectRecord::new(project) });
    rig.commit(Command::PutProject { project, if_revision: None });
}

fn replicas(rig: &Rig, name: &str) -> usize {
    rig.state.service(name).unwrap().replicas().count()
}

/// A cluster on which the tasks of jobs named `urgent` are short, and all others long.
fn busy(cores: &[u32]) -> Rig {
    let mut rig = Rig::new(cores, 0);
    let ms = |name: &str| if name.ends_with("urgent") { 100 } else { 600_000 };
    rig.program = Box::new(move |start| (ms(&start.job), TaskEnd::Succeeded));
    rig
}

fn urgent(cores: u32) -> Spec {
    job(cores, JobSpec { priority: 1, ..array(1) })
}

fn preemptible(tasks: JobSpec) -> Spec {
    job(1, JobSpec { preemptible: true, ..tasks })
}

#[test]
fn an_array_follows_its_quota_up_and_down_and_loses_no_task() {
    let mut rig = Rig::new(&[8], 300);
    limit(&mut rig, "red", 2);
    rig.apply("red..a", job(1, JobSpec { parallel: 4, ..array(30) }));
    assert_eq!(shortage(&rig, "red..a"), "quota of project red: cpu: wants 1, 2 of 2 in use");
    for cores in [2, 4, 1] {
        limit(&mut rig, "red", cores);
        rig.pass(700);
        assert_eq!(replicas(&rig, "red..a"), cores as usize);
    }
    rig.finish("red..a", 10_000);
    assert_eq!(rig.started("red..a"), (0..30).collect::<Vec<_>>());
}

#[test]
fn request_that_can_never_fit_the_quota_is_rejected() {
    let mut rig = Rig::new(&[8], 300);
    limit(&mut rig, "red", 2);
    let web = Spec { job: None, ..job(1, array(1)) };
    for (replicas, spec) in [(None, job(3, array(1))), (None, job(1, gang(3))), (Some(3), web)] {
        let result = rig.request("red..a", ServiceVerb::Apply { replicas, spec: Box::new(spec) });
        assert!(result.unwrap_err().contains("quota of project red: cpu: wants 3, quota 2"));
    }
    assert_eq!(rig.state.service_count(), 0);
}

#[test]
fn a_service_that_fills_its_quota_is_updated_one_replica_at_a_time() {
    let mut rig = Rig::new(&[8], 0);
    limit(&mut rig, "red", 3);
    let mut spec = Box::new(Spec { job: None, ..job(1, array(1)) });
    spec.update.healthy_for_ms = 0;
    rig.request("red..web", ServiceVerb::Apply { replicas: Some(3), spec }).unwrap();
    rig.pass(500);
    rig.request("red..web", ServiceVerb::Restart).unwrap();
    for _ in 0..200 {
        rig.tick();
        assert!((2..=3).contains(&replicas(&rig, "red..web")));
    }
    let rollout = &rig.state.service("red..web").unwrap().rollout;
    assert_eq!((rollout.phase, rollout.target()), (Phase::Done, 2));
}

#[test]
fn run_that_waits_for_quota_reserves_no_node_and_is_not_unplaced() {
    let mut rig = busy(&[2, 2]);
    limit(&mut rig, "red", 2);
    rig.apply("red..long", job(2, array(1)));
    rig.apply("red..urgent", urgent(2));
    rig.apply("other", job(1, array(5)));
    rig.pass(200);
    assert_eq!(replicas(&rig, "other"), 2);
    let totals = rig.planner.project_totals(&rig.state, MonoMs(rig.now));
    assert!(totals.iter().map(|total| (total.waiting, total.unplaced_count)).eq([(1, 3), (1, 0)]));
}

#[test]
fn only_as_much_is_preempted_as_is_needed_and_it_costs_no_retry() {
    for (cores, quota) in [(4, 9), (9, 4)] {
        let mut rig = busy(&[cores]);
        limit(&mut rig, "red", quota);
        rig.apply("red..low", preemptible(array(4)));
        rig.apply("red..urgent", urgent(2));
        rig.pass(MIN_RUN_MS - 100);
        assert_eq!(rig.run("red..urgent").state(), RunState::Queued);
        rig.finish("red..urgent", 3_000);
        rig.pass(200);
        assert_eq!(rig.started("red..low"), [0, 1, 2, 2, 3, 3]);
        assert!(rig.starts.iter().all(|start| start.attempt == 1));
    }
}

/// Restart a service on a node that a run could have only if the service left. Return the starts of
/// the task beside it.
fn starts_beside_a_restart(affinity: Affinity) -> Vec<u32> {
    let mut rig = busy(&[2]);
    let mut database = quick_service(1);
    database.place.affinity = affinity;
    rig.roll_out("database", 1, database);
    rig.apply("low", preemptible(array(1)));
    rig.apply("urgent", urgent(2));
    rig.pass(2 * MIN_RUN_MS);
    rig.request("database", ServiceVerb::Restart).unwrap();
    rig.pass(3_000);
    let rollout = &rig.state.service("database").unwrap().rollout;
    assert_eq!((rollout.phase, rollout.target()), (Phase::Done, 2));
    rig.started("low")
}

#[test]
fn nothing_is_preempted_for_room_that_a_service_is_about_to_take_back() {
    let starts = [Affinity::default(), Affinity::Pin].map(starts_beside_a_restart);
    assert_eq!(starts, [[0], [0]]);
}

#[test]
fn nothing_is_preempted_if_an_earlier_run_would_take_the_freed_node() {
    let mut rig = busy(&[4]);
    limit(&mut rig, "red", 4);
    rig.apply("firm", job(1, array(1)));
    rig.apply("red..low", preemptible(array(1)));
    rig.apply("red..large", job(4, JobSpec { priority: 2, ..array(1) }));
    rig.apply("urgent", urgent(3));
    rig.pass(2 * MIN_RUN_MS);
    assert_eq!((replicas(&rig, "red..low"), rig.started("red..low")), (1, vec![0]));
    rig.request_job("firm", JobVerb::Remove).unwrap();
    rig.pass(3_000);
    assert_eq!(rig.started("red..large"), [0]);
}

#[test]
fn a_gang_is_preempted_whole_but_not_for_a_run_that_would_not_fit() {
    let mut rig = busy(&[3]);
    rig.apply("firm", job(1, array(1)));
    rig.apply("low", preemptible(gang(2)));
    rig.apply("large", urgent(3));
    rig.pass(2 * MIN_RUN_MS);
    assert_eq!(replicas(&rig, "low"), 2);
    rig.request_job("large", JobVerb::Remove).unwrap();
    rig.apply("urgent", urgent(1));
    rig.finish("urgent", 1_000);
    rig.pass(200);
    assert_eq!((rig.started("low"), rig.started("firm")), (vec![0, 0, 1, 1], vec![0]));
}

#[test]
fn runs_start_in_the_order_that_the_queue_shows_and_their_usage_outlives_them() {
    let mut rig = Rig::new(&[1], 5_000);
    limit(&mut rig, "red", 9);
    for name in ["a", "b", "c", "red..a"] {
        rig.apply(name, job(1, array(1)));
    }
    rig.apply("urgent", urgent(1));
    rig.pass(100);
    let (listed, _) = rig.planner.list_queue(&rig.state, MonoMs(rig.now), &|_, _| true, 9);
    let shown: Vec<_> = listed.iter().map(|entry| entry.queued.name.to_string()).collect();
    assert_eq!(shown, ["a", "urgent", "red..a", "b", "c"]);
    rig.fail_over(true);
    rig.finish("c", 30_000);
    assert!(rig.starts.iter().map(|start| &start.job).eq(&shown));
    rig.request_job("red..a", JobVerb::Remove).unwrap();
    rig.fail_over(true);
    let used = rig.state.ledger().used(UnixMs(0), UnixMs(rig.now));
    let used: Vec<_> =
        used.map(|(account, usage)| (&*account.project, usage.cpu_seconds() as u64)).collect();
    assert_eq!(used, [("default", 20), ("red", 5)]);
}
