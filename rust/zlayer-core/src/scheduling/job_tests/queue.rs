//! Who gets room first.

use super::rig::{Rig, array, gang, job};
use crate::job::{JobSpec, RunState, TaskEnd};
use crate::service::Spec;

#[test]
fn runs_go_by_priority_and_then_by_age() {
    let mut rig = Rig::new(&[1], 100);
    for (name, priority) in
        [("running", 0), ("z-old", 0), ("a-young", 0), ("urgent", 5), ("idle", -1)]
    {
        rig.apply(name, job(1, JobSpec { priority, ..array(1) }));
    }
    rig.finish("idle", 2_000);
    let order: Vec<&str> = rig.starts.iter().map(|start| start.job.as_str()).collect();
    assert_eq!(order, ["running", "urgent", "z-old", "a-young", "idle"]);
}

#[test]
fn an_array_makes_room_between_two_tasks_for_a_higher_priority_and_for_a_service() {
    let mut rig = Rig::new(&[2], 300);
    rig.apply("bulk", job(1, array(40)));
    rig.pass(100);
    rig.apply("urgent", job(2, JobSpec { priority: 1, ..array(1) }));
    rig.finish("urgent", 1_000);
    rig.pass(100);
    rig.apply("web", Spec { job: None, ..job(1, array(1)) });
    rig.pass(3_000);
    assert_eq!(rig.state.service("web").unwrap().slots.len(), 1);
    assert_eq!(rig.run("bulk").state(), RunState::Running);
    rig.finish("bulk", 20_000);
    assert_eq!(rig.started("bulk"), (0..40).collect::<Vec<_>>(), "no task was stopped");
}

#[test]
fn a_stream_of_small_jobs_does_not_starve_a_gang() {
    let mut rig = Rig::new(&[2, 2], 500);
    for number in 0..30 {
        rig.apply(&format!("small-{number}"), job(1, array(1)));
        if number == 3 {
            rig.apply("train", job(2, gang(2)));
        }
        rig.pass(120);
    }
    assert_eq!(rig.run("train").state(), RunState::Succeeded);
    assert!(rig.starts_of("train")[0].at < rig.starts_of("small-10")[0].at);
    rig.finish("small-29", 10_000);
}

/// Make a node of four cores whose lanes are slow to stop, with a large run that waits among small ones.
fn crowded(stop_ms: u64, large: &Spec) -> Rig {
    let mut rig = Rig::new(&[4], 300);
    rig.workers.values_mut().for_each(|worker| worker.stop_ms = stop_ms);
    for number in 0..20 {
        rig.apply(&format!("small-{number}"), job(1, array(1)));
        if number == 1 {
            rig.pass(500);
            rig.apply("large", large.clone());
        }
    }
    rig
}

#[test]
fn small_jobs_that_are_slow_to_stop_do_not_starve_a_large_run() {
    for large in [job(3, array(1)), job(1, gang(3))] {
        let mut rig = crowded(1_000, &large);
        rig.finish("small-19", 30_000);
        rig.finish("large", 5_000);
        assert!(rig.starts_of("large")[0].at < rig.starts_of("small-6")[0].at);
    }
}

#[test]
fn lanes_that_never_end_do_not_keep_small_jobs_from_the_rest_of_their_node() {
    let mut rig = crowded(3_600_000, &job(3, array(1)));
    rig.pass(20_000);
    assert!(rig.started("small-2").is_empty());
    rig.pass(15_000);
    assert_eq!(rig.started("small-2"), [0]);
}

#[test]
fn small_jobs_use_what_a_waiting_run_does_not_need() {
    let mut rig = Rig::new(&[5], 0);
    rig.program =
        Box::new(|start| (if start.job == "long" { 60_000 } else { 100 }, TaskEnd::Succeeded));
    rig.apply("long", job(2, JobSpec { priority: -1, ..array(1) }));
    rig.apply("train", job(2, gang(2)));
    rig.apply("never", job(9, JobSpec { priority: 9, ..gang(2) }));
    rig.apply("small", job(1, array(3)));
    rig.pass(60);
    assert_eq!(rig.started("small"), [0], "one core is left beside the gang");
    assert_eq!(rig.finish("small", 1_000).state(), RunState::Succeeded);
    assert_eq!(rig.run("train").state(), RunState::Queued);
}

#[test]
fn a_reservation_stays_on_its_nodes_when_a_service_makes_others_look_better() {
    let mut rig = Rig::new(&[3, 3, 3], 60_000);
    rig.apply("bulk", job(1, JobSpec { parallel: 6, ..array(100) }));
    rig.apply("train", job(2, JobSpec { priority: 1, ..gang(2) }));
    rig.pass(100);
    let reserved = |rig: &Rig| -> Vec<u64> {
        rig.planner.fleet().view.reservations.holders.keys().copied().collect()
    };
    let before = reserved(&rig);
    assert_eq!(before.len(), 2);
    let mut web = Spec { job: None, ..job(0, array(1)) };
    web.place.cpu_millicores = 100;
    for name in ["web", "api", "door"] {
        rig.apply(name, web.clone());
        rig.pass(2_500);
        assert_eq!(reserved(&rig), before, "after {name}");
    }
}

#[test]
fn a_queue_that_does_not_fit_makes_no_entries() {
    let mut rig = Rig::new(&[1], 0);
    rig.apply("huge", job(2, array(100_000)));
    let before = rig.entries;
    rig.pass(5_000);
    assert_eq!(rig.entries, before);
    assert!(rig.planner.next_reconcile_at().is_some_and(|at| at.0 > rig.now));
}
