//! Tests of the order in which waiting work gets capacity.

use zlayer_core::job::{JobSpec, RunState, TaskEnd};
use zlayer_core::rollout::Order;
use zlayer_core::service::Spec;

use super::rig::{Rig, array, gang, job, quick_service};
use crate::scheduling::next_reconcile::PLACEMENT_RETRY_MS;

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
fn array_yields_between_tasks_to_a_higher_priority_and_to_a_service() {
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

/// Make a node of four cores whose job replicas are slow to stop, with a large run that waits among
/// small ones.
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
fn small_jobs_backfill_capacity_that_a_waiting_run_does_not_need() {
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

/// Make a gang wait for the node of `brief`. Its other node has two cores to spare: `last` has one,
/// and `next` wants both.
fn with_contested_cores(preemptible: bool) -> Rig {
    let mut rig = Rig::new(&[3], 0);
    rig.program = Box::new(|start| {
        (if start.job == "brief" { 3_000 } else { 3_600_000 }, TaskEnd::Succeeded)
    });
    rig.apply("brief", job(3, JobSpec { priority: -1, ..array(1) }));
    rig.add_node(5, Some(5));
    rig.apply("last", job(1, JobSpec { priority: -1, preemptible, ..array(1) }));
    rig.pass(100);
    rig.apply("train", job(3, gang(2)));
    rig.apply("next", job(1, array(2)));
    rig.pass(1_000);
    rig
}

#[test]
fn later_run_does_not_use_a_gangs_reserved_capacity_while_a_lane_yields() {
    let mut rig = with_contested_cores(false);
    assert_eq!(rig.started("next"), [0]);
    rig.pass(3_000);
    assert_eq!(rig.started("train"), [0, 1]);
}

#[test]
fn later_run_does_not_wait_for_a_lane_that_the_gang_can_preempt() {
    let mut rig = with_contested_cores(true);
    assert_eq!(rig.started("next"), [0, 1]);
    rig.pass(12_000);
    assert_eq!(rig.started("train"), [0, 1]);
}

#[test]
fn a_retry_and_a_new_task_do_not_both_take_the_one_core_that_a_gang_leaves() {
    let mut rig = Rig::new(&[3], 0);
    rig.program =
        Box::new(|start| (if start.job == "urgent" { 100 } else { 3_600_000 }, TaskEnd::Succeeded));
    rig.apply("long", job(3, JobSpec { priority: -1, ..array(1) }));
    rig.add_node(5, Some(7));
    rig.apply("last", job(1, JobSpec { priority: -1, ..array(1) }));
    rig.pass(100);
    rig.apply("train", job(3, gang(2)));
    rig.apply("sweep", job(1, JobSpec { preemptible: true, ..array(5) }));
    rig.pass(100);
    assert_eq!(rig.started("sweep"), [0]);
    rig.apply("urgent", job(4, JobSpec { priority: 1, ..array(1) }));
    rig.finish("urgent", 15_000);
    rig.pass(3_000);
    assert_eq!(rig.started("sweep"), [0, 0]);
}

#[test]
fn a_replica_that_is_replaced_on_its_own_node_leaves_a_gang_its_reservation() {
    let mut rig = Rig::new(&[1], 3_600_000);
    let mut database = quick_service(1);
    database.update.order = Order::StopFirst;
    rig.roll_out("database", 1, database.clone());
    rig.add_node(2, Some(5));
    rig.add_node(2, Some(5));
    rig.apply("bulk", job(2, JobSpec { priority: -1, ..array(1) }));
    rig.apply("train", job(2, gang(2)));
    database.env.insert("TAG".into(), "next".into());
    rig.apply("database", database);
    for _ in 0..20 {
        rig.tick();
        // The reservations are decided again before each commit.
        rig.now += PLACEMENT_RETRY_MS;
        rig.follow();
        let holders = rig.planner.fleet().view.reservations.holders.values();
        assert_eq!(holders.map(|(_, name)| name).collect::<Vec<_>>(), ["train", "train"]);
    }
    let replicas = rig.state.service("database").unwrap().replicas();
    let places: Vec<_> =
        replicas.map(|(_, replica)| (replica.version, replica.grant.node)).collect();
    assert_eq!(places, [(2, 1_000)]);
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
