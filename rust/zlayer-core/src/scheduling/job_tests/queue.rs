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
