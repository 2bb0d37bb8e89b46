//! Tests of the lifecycle of runs: user requests, schedules, retention and restores.

use zlayer_core::events::record::EventKind;
use zlayer_core::job::{BeforeRetry, COUNT_MAX, JobSpec, JobVerb, RunState, TaskEnd};
use zlayer_core::schedule::{Overlap, Schedule};
use zlayer_core::service::{ServiceVerb, Spec};
use zlayer_core::time::{MonoMs, UnixMs};

use super::rig::{Rig, array, gang, job};

fn each_second(overlap: Overlap) -> JobSpec {
    let schedule = Some(Schedule { overlap, ..Schedule::new("* * * * * *") });
    JobSpec { schedule, ..array(1) }
}

fn states(rig: &Rig, name: &str) -> Vec<RunState> {
    rig.job(name).runs.values().map(|run| run.state()).collect()
}

#[test]
fn unchanged_job_does_not_rerun_and_a_changed_one_replaces_queued_runs() {
    let mut rig = Rig::new(&[1], 100);
    rig.apply("work", job(9, array(1)));
    rig.apply("work", job(1, array(1)));
    rig.finish("work", 1_000);
    rig.apply("work", job(1, array(1)));
    assert_eq!(states(&rig, "work"), [RunState::Cancelled, RunState::Succeeded]);
    rig.request_job("work", JobVerb::Trigger).unwrap();
    rig.apply("work", job(0, array(1)));
    assert_eq!(states(&rig, "work")[2..], [RunState::Running, RunState::Queued]);
    rig.finish("work", 1_000);
    assert_eq!(rig.job("work").totals.succeeded, 3);
}

#[test]
fn cancel_stops_the_tasks_and_remove_forgets_the_job() {
    let mut rig = Rig::new(&[4], 60_000);
    for (name, spec) in [("array", array(9)), ("gang", gang(4))] {
        rig.apply(name, job(1, spec));
        rig.pass(100);
        rig.request_job(name, JobVerb::Cancel { run: None }).unwrap();
        assert_eq!(rig.run(name).state(), RunState::Cancelling);
        assert_eq!(rig.finish(name, 200).state(), RunState::Cancelled);
        rig.request_job(name, JobVerb::Retry { run: Some(1) }).unwrap();
        rig.pass(100);
        assert_eq!(rig.starts_of(name).len(), 8);
        rig.request_job(name, JobVerb::Remove).unwrap();
        rig.pass(200);
        assert!(rig.state.service(name).is_none());
    }
}

#[test]
fn a_retried_run_keeps_its_first_times_from_level_10() {
    for level in [9, 10] {
        let mut rig = Rig::at_level(level, &[1], 60_000);
        rig.apply("work", job(1, array(1)));
        let created_ms = rig.run("work").created_ms;
        let mut ran_ms = 0;
        for _ in 0..2 {
            rig.pass(100);
            rig.request_job("work", JobVerb::Cancel { run: None }).unwrap();
            let run = rig.finish("work", 1_000);
            ran_ms += run.ended_ms.unwrap().0 - run.started_ms.unwrap().0;
            rig.request_job("work", JobVerb::Retry { run: None }).unwrap();
        }
        let expected = (level == 10).then_some(BeforeRetry { created_ms, ran_ms });
        assert_eq!(rig.run("work").before_retry, expected);
        assert_eq!(rig.job("work").reopened, if level == 10 { 2 } else { 0 });
        assert_eq!(rig.job("work").totals.cancelled, 2);
    }
}

#[test]
fn invalid_job_requests_are_rejected_without_changes() {
    let mut rig = Rig::new(&[1], 0);
    rig.apply("done", job(1, array(1)));
    rig.finish("done", 500);
    rig.apply("waits", job(9, array(1)));
    rig.apply("web", Spec { job: None, ..job(0, array(1)) });
    let apply = |spec| ServiceVerb::Apply { replicas: None, spec: Box::new(spec) };
    let wrong_zone = Some(Schedule { zone: "Mars".into(), ..Schedule::new("@daily") });
    let retry = |run| ServiceVerb::Job(JobVerb::Retry { run });
    let before = rig.entries;
    for (name, verb, expected) in [
        ("new", apply(job(0, array(0))), "job.count: 1 to 10000000, got 0"),
        ("new", apply(job(0, array(COUNT_MAX + 1))), "job.count"),
        ("new", apply(job(0, JobSpec { parallel: 2, ..gang(3) })), "job.parallel"),
        ("new", apply(job(0, JobSpec { schedule: wrong_zone, ..array(1) })), "job.schedule.zone"),
        ("new", apply(Spec { singleton: true, ..job(0, array(1)) }), "can't be a singleton"),
        ("new", retry(None), "there is no job new"),
        ("web", apply(job(0, array(1))), "kind: can't change"),
        ("web", ServiceVerb::Job(JobVerb::Remove), "web is a service"),
        ("done", ServiceVerb::Remove, "done is a job"),
        ("done", retry(None), "all tasks of run 1 of done succeeded"),
        ("done", retry(Some(7)), "done has no run 7"),
        ("waits", retry(None), "has not ended"),
    ] {
        let refusal = rig.request(name, verb).unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
    assert_eq!(rig.entries, before);
}

#[test]
fn each_scheduled_time_gets_one_run_across_failovers() {
    let mut rig = Rig::new(&[1], 0);
    rig.apply("cron", job(1, each_second(Overlap::Skip)));
    for tick in 0..330 {
        rig.tick();
        if tick % 3 == 0 {
            rig.fail_over(tick % 2 == 0);
        }
    }
    let instants = rig.job("cron").runs.values().map(|run| run.scheduled_ms.unwrap().0);
    assert_eq!(instants.collect::<Vec<_>>(), [2_000, 3_000, 4_000, 5_000, 6_000, 7_000]);
    assert_eq!(rig.starts.len(), 6);
}

#[test]
fn a_schedule_waits_until_the_servers_agree_on_the_time() {
    let mut rig = Rig::new(&[1], 0);
    rig.apply("cron", job(1, each_second(Overlap::Skip)));
    rig.planner.set_time_unknown(true);
    rig.pass(3_300);
    assert_eq!(rig.job("cron").last_run, 0);
    rig.planner.set_time_unknown(false);
    rig.pass(400);
    assert_eq!(rig.run("cron").scheduled_ms, Some(UnixMs(4_000)));
    assert_eq!((rig.job("cron").last_run, rig.job("cron").totals.missed), (1, 2));
}

#[test]
fn overlap_policy_decides_about_a_run_that_is_due_during_another() {
    use RunState::{Cancelled, Queued, Running};
    for (overlap, expected, skipped) in [
        (Overlap::Skip, &[Running][..], 2),
        (Overlap::Queue, &[Running, Queued, Queued], 0),
        (Overlap::Allow, &[Running, Running, Running], 0),
        (Overlap::Replace, &[Cancelled, Cancelled, Running], 0),
    ] {
        let mut rig = Rig::new(&[4], 60_000);
        rig.apply("cron", job(1, each_second(overlap)));
        rig.pass(3_500);
        assert_eq!(
            (&states(&rig, "cron")[..], rig.job("cron").totals.skipped),
            (expected, skipped)
        );
        assert_eq!(rig.events("cron").contains(&EventKind::RunMissed), skipped > 0);
    }
}

#[test]
fn finished_runs_are_kept_by_count_and_age_and_a_temporary_job_goes_with_its_last() {
    let mut rig = Rig::new(&[1], 0);
    let kept = JobSpec { keep_runs: 2, keep_for_ms: 2_000, ..array(1) };
    rig.apply("once", job(1, JobSpec { temporary: true, ..kept.clone() }));
    rig.apply("work", job(1, kept));
    (0..3).for_each(|_| rig.request_job("work", JobVerb::Trigger).unwrap());
    rig.pass(1_500);
    assert_eq!(rig.job("work").runs.keys().collect::<Vec<_>>(), [&3, &4]);
    assert_eq!(rig.run("once").state(), RunState::Succeeded);
    rig.pass(2_000);
    assert_eq!(rig.job("work").runs.keys().collect::<Vec<_>>(), [&4]);
    assert!(rig.state.service("once").is_none());
}

#[test]
fn a_lane_is_listed_as_long_as_its_run() {
    let mut rig = Rig::new(&[1], 0);
    rig.apply("work", job(1, JobSpec { keep_runs: 1, ..array(1) }));
    let first = rig.finish("work", 1_000).traces[0].fence;
    rig.pass(200);
    assert!(rig.state.service("work").unwrap().lists_lane(first));
    rig.request_job("work", JobVerb::Trigger).unwrap();
    rig.pass(500);
    let work = rig.state.service("work").unwrap();
    assert!(!work.lists_lane(first) && work.lists_lane(rig.run("work").traces[0].fence));
}

#[test]
fn finished_jobs_are_not_reconciled_again() {
    let mut rig = Rig::new(&[2], 100);
    rig.apply("old", job(1, JobSpec { temporary: true, ..array(1) }));
    rig.pass(1_000);
    rig.planner.take_changed(&rig.state, MonoMs(rig.now), |_| true);
    // Both new jobs are planned with the same provisional id.
    for name in ["a", "b"] {
        let spec = Box::new(job(1, array(1)));
        rig.propose(name, ServiceVerb::Apply { replicas: None, spec }).unwrap();
    }
    rig.pass(1_000);
    let (changed, _) = rig.planner.take_changed(&rig.state, MonoMs(rig.now), |_| true);
    assert_eq!(Vec::from_iter(changed), ["a", "b"]);
    rig.apply("whole", job(2, array(1)));
    assert_eq!(rig.finish("whole", 1_000).state(), RunState::Succeeded, "all room is free again");
    rig.pass(200);
    rig.now += 3_600_000;
    rig.tick_workers();
    assert!(rig.planner.take_due(&rig.state, MonoMs(rig.now)).is_empty());
}

#[test]
fn the_last_failed_runs_outlive_newer_successes_until_they_are_too_old() {
    let mut rig = Rig::new(&[1], 0);
    rig.program = Box::new(|start| {
        (0, if [1, 2, 4].contains(&start.run) { TaskEnd::Exit(1) } else { TaskEnd::Succeeded })
    });
    rig.apply("work", job(1, JobSpec { keep_runs: 2, keep_for_ms: 5_000, ..array(1) }));
    (0..9).for_each(|_| rig.request_job("work", JobVerb::Trigger).unwrap());
    rig.pass(3_000);
    let missing = rig.job("work").describe_missing("work", 3);
    assert_eq!(missing, "work has no run 3; it has runs 2, 4, 9 to 10");
    assert_eq!(rig.job("work").runs[&2].traces.len(), 1, "its output can be found");
    rig.pass(5_000);
    assert_eq!(rig.job("work").runs.keys().collect::<Vec<_>>(), [&10]);
}

#[test]
fn restored_cluster_reruns_tasks_that_the_backup_has_not_recorded() {
    let mut rig = Rig::new(&[2], 100);
    rig.apply("work", job(1, array(10)));
    rig.pass(300);
    rig.fail_over(false);
    let left = 10 - rig.run("work").succeeded;
    rig.state = rig.state.clone().resumed(1, UnixMs(rig.now)).unwrap();
    rig.entries = rig.state.applied_index();
    rig.starts.clear();
    assert_eq!(rig.finish("work", 2_000).state(), RunState::Succeeded);
    assert!((1..10).contains(&left) && rig.starts.len() as u32 == left);
}

#[test]
fn a_restored_run_knows_the_new_fences_of_its_lanes() {
    let mut rig = Rig::new(&[2], 60_000);
    rig.apply("work", job(1, array(2)));
    rig.pass(300);
    rig.fail_over(false);
    rig.state = rig.state.clone().resumed(1, UnixMs(rig.now)).unwrap();
    let lanes = rig.state.service("work").unwrap().replicas();
    let nodes: Vec<_> = lanes.map(|(_, lane)| rig.run("work").node_of_lane(lane.fence)).collect();
    assert!(matches!(nodes[..], [Some(_), Some(_)]), "{nodes:?}");
}

#[test]
fn a_restored_cluster_repeats_no_scheduled_time_and_no_number_of_a_run() {
    let mut rig = Rig::new(&[1], 0);
    rig.apply("cron", job(1, each_second(Overlap::Skip)));
    rig.pass(1_500);
    assert_eq!((rig.job("cron").last_run, rig.run("cron").scheduled_ms), (1, Some(UnixMs(2_000))));
    rig.fail_over(false);
    // The cluster that was lost kept running for two more scheduled times after the backup.
    rig.now = 4_500;
    rig.state = rig.state.clone().resumed(1, UnixMs(rig.now)).unwrap();
    rig.entries = rig.state.applied_index();
    rig.pass(900);
    let runs =
        rig.job("cron").runs.iter().map(|(number, run)| (*number, run.scheduled_ms.unwrap().0));
    assert_eq!(runs.collect::<Vec<_>>(), [(1, 2_000), (1_000_002, 5_000)]);
    assert_eq!(rig.job("cron").totals.missed, 2);
}

#[test]
fn a_restored_cluster_starts_all_members_of_a_gang_again() {
    let mut rig = Rig::new(&[3], 0);
    rig.program = Box::new(|start| (u64::from(start.task) * 500, TaskEnd::Succeeded));
    rig.apply("train", job(1, gang(3)));
    rig.pass(200);
    assert_eq!(rig.run("train").gang.as_ref().unwrap().finished, 1);
    rig.fail_over(false);
    rig.state = rig.state.clone().resumed(1, UnixMs(rig.now)).unwrap();
    rig.entries = rig.state.applied_index();
    rig.starts.clear();
    assert_eq!(rig.finish("train", 3_000).state(), RunState::Succeeded);
    assert_eq!(rig.started("train"), [0, 1, 2]);
    assert!(rig.starts.iter().all(|start| start.attempt == 1));
}

#[test]
fn a_change_of_overlap_keeps_the_instant_that_is_due() {
    let mut rig = Rig::new(&[1], 0);
    rig.apply("cron", job(1, each_second(Overlap::Skip)));
    rig.now = 2_500;
    rig.apply("cron", job(1, each_second(Overlap::Queue)));
    assert_eq!((rig.run("cron").scheduled_ms, rig.run("cron").version), (Some(UnixMs(2_000)), 2));
}

/// Start a job that has new outcomes after every commit, and try once to cancel it.
fn busy_job_that_was_asked() -> Rig {
    let mut rig = Rig::new(&[1], 0);
    rig.apply("sweep", job(1, array(100_000)));
    rig.pass(200);
    assert_eq!(rig.propose("sweep", CANCEL), Err("busy".into()));
    rig
}

const CANCEL: ServiceVerb = ServiceVerb::Job(JobVerb::Cancel { run: None });

#[test]
fn a_request_that_found_a_job_busy_comes_before_its_next_outcomes() {
    let mut rig = busy_job_that_was_asked();
    rig.pass(60);
    rig.propose("sweep", CANCEL).unwrap();
    assert_eq!(rig.finish("sweep", 100).state(), RunState::Cancelled);
}

#[test]
fn job_continues_if_the_busy_request_is_not_retried() {
    let mut rig = busy_job_that_was_asked();
    rig.pass(100);
    let before = rig.run("sweep").succeeded;
    assert!(rig.planner.next_reconcile_at().is_some_and(|at| at.0 <= rig.now + 100));
    rig.pass(140);
    assert!(rig.run("sweep").succeeded > before);
}
