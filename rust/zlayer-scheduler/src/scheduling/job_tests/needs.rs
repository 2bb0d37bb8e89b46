//! Tests of runs and versions that wait for their needs, and of the addresses of needed services.

use zlayer_core::command::Command;
use zlayer_core::feature_level::MAX;
use zlayer_core::job::{JobSpec, JobVerb, RunState, TaskEnd};
use zlayer_core::node::container_support::ContainerSupport;
use zlayer_core::resources::PortDemand;
use zlayer_core::schedule::Schedule;
use zlayer_core::service::{REPAIRS_LEVEL, Run, ServiceRecord, ServiceVerb, Spec};
use zlayer_core::time::MonoMs;

use super::rig::{Rig, array, job};
use super::worker::status;
use crate::scheduling::{ReplicaState, ReplicaStatus};
use crate::verdict::{HealthState, ServiceFacts};

fn needing(needs: &[&str], release: u32, mut spec: Spec) -> Spec {
    spec.needs = needs.iter().map(|name| (*name).to_owned()).collect();
    spec.env.insert("RELEASE".into(), release.to_string());
    spec
}

fn step(needs: &[&str], release: u32) -> Spec {
    needing(needs, release, job(1, array(1)))
}

fn server(needs: &[&str], release: u32) -> Spec {
    let mut spec = Spec::new(Run::Exec(vec!["serve".into()]));
    spec.update.healthy_for_ms = 100;
    spec.place.ports.push(PortDemand { name: "sql".into(), port: 0 });
    needing(needs, release, spec)
}

fn cluster() -> Rig {
    cluster_at(MAX)
}

fn cluster_at(level: u32) -> Rig {
    let mut rig = Rig::at_level(level, &[4, 4], 200);
    rig.tick();
    rig
}

fn end_tasks_with(rig: &mut Rig, end: TaskEnd) {
    rig.program = Box::new(move |_| (200, end.clone()));
}

fn web(rig: &Rig) -> &ServiceRecord {
    rig.state.service("web").unwrap()
}

fn running(rig: &Rig) -> Vec<u64> {
    web(rig).replicas().map(|(_, replica)| replica.version).collect()
}

fn release(rig: &mut Rig, number: u32) {
    rig.apply("db", server(&[], 1));
    rig.apply("migrate", step(&["db"], number));
    rig.apply("web", server(&["db", "migrate"], number));
}

/// Make a cluster whose second release has a migration that fails.
fn half_released() -> Rig {
    let mut rig = cluster();
    release(&mut rig, 1);
    rig.pass(2_000);
    end_tasks_with(&mut rig, TaskEnd::Exit(1));
    release(&mut rig, 2);
    rig.pass(2_000);
    end_tasks_with(&mut rig, TaskEnd::Succeeded);
    assert_eq!(running(&rig), [1]);
    rig
}

#[test]
fn needs_are_started_in_order_through_an_election_at_any_moment() {
    for election in 0..40 {
        let mut rig = cluster();
        release(&mut rig, 1);
        for tick in 0..100 {
            if tick == election {
                rig.fail_over(election % 2 == 0);
            }
            rig.tick();
            let db = rig.state.service("db").unwrap();
            let migration = rig.run("migrate").state();
            assert!(migration == RunState::Queued || !db.rollout.is_updating());
            assert!(migration == RunState::Succeeded || running(&rig).is_empty());
        }
        assert_eq!(running(&rig), [1], "election at tick {election}");
    }
}

#[test]
fn failure_cancels_all_dependants_even_those_applied_later() {
    for head_start in [0, 1_000] {
        let mut rig = cluster();
        end_tasks_with(&mut rig, TaskEnd::Exit(1));
        rig.apply("a", step(&[], 1));
        rig.pass(head_start);
        rig.apply("b", step(&["a"], 1));
        rig.apply("c", step(&["b"], 1));
        assert_eq!(rig.finish("c", 1_000).failed_dependency(), Some("run 1 of b was cancelled"));
        assert_eq!(rig.run("b").failed_dependency(), Some("run 1 of a failed"));
        assert_eq!((rig.run("c").state(), rig.starts.len()), (RunState::Cancelled, 1));

        end_tasks_with(&mut rig, TaskEnd::Succeeded);
        rig.pass(100);
        let refused = rig.request_job("b", JobVerb::Retry { run: None }).err().unwrap();
        assert!(format!("{refused:?}").contains("run 1 of a failed"), "{refused:?}");
        rig.request_job("a", JobVerb::Retry { run: None }).unwrap();
        rig.apply("b", step(&["a"], 1));
        rig.request_job("c", JobVerb::Retry { run: None }).unwrap();
        assert_eq!(rig.finish("c", 2_000).state(), RunState::Succeeded);
    }
}

#[test]
fn an_unchanged_job_runs_again_only_if_a_needed_job_has() {
    let mut rig = cluster();
    for (release, runs) in [(1, 1), (1, 1), (2, 2), (2, 2)] {
        rig.apply("prep", step(&[], release));
        rig.apply("report", step(&["prep"], 1));
        assert_eq!(rig.finish("report", 2_000).needs.unwrap().bound["prep"].number, runs);
        assert_eq!(rig.job("report").last_run, runs);
    }
}

#[test]
fn removing_a_needed_job_cancels_dependants_only_if_it_had_not_succeeded() {
    let mut rig = cluster();
    rig.apply("prep", step(&[], 1));
    rig.apply("huge", job(100, array(1)));
    rig.apply("report", step(&["prep", "huge"], 1));
    rig.pass(1_000);
    rig.request_job("prep", JobVerb::Remove).unwrap();
    rig.pass(100);
    assert!(rig.run("report").waits_for_needs());
    rig.request_job("huge", JobVerb::Remove).unwrap();
    assert_eq!(rig.finish("report", 100).failed_dependency(), Some("huge was removed"));
}

#[test]
fn jobs_with_one_schedule_run_in_order_each_time() {
    let mut rig = cluster();
    let scheduled = job(1, JobSpec { schedule: Some(Schedule::new("* * * * *")), ..array(1) });
    rig.apply("z", scheduled.clone());
    rig.apply("a", needing(&["z"], 1, scheduled));
    rig.pass(122_000);
    assert_eq!(rig.starts.iter().map(|start| &*start.job).collect::<String>(), "zaza");
    assert_eq!(rig.run("a").needs.as_ref().unwrap().bound["z"].number, 2);
}

#[test]
fn cycles_and_unknown_names_are_refused() {
    let mut rig = cluster();
    for (name, needs) in [("a", &[][..]), ("b", &["a"]), ("c", &["b"])] {
        rig.apply(name, step(needs, 1));
    }
    let cases = [("c", ": a needs c needs b needs a;"), ("a", ": a needs a;"), ("x", "or job x")];
    for (need, expected) in cases {
        let verb = ServiceVerb::Apply { replicas: None, spec: Box::new(step(&[need], 1)) };
        let error = rig.request("a", verb).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn old_version_stays_manageable_after_a_failed_migration_until_a_retry_succeeds() {
    let mut rig = half_released();
    let verdict = ServiceFacts::gather(&rig.planner, web(&rig), MonoMs(rig.now)).verdict();
    assert_eq!((verdict.health, verdict.alarm), (HealthState::Failed, false));
    assert_eq!(verdict.reason, "1 of 1 ready; version 2 was not started: run 2 of migrate failed");
    rig.request("web", ServiceVerb::Scale { replicas: 2 }).unwrap();
    assert_eq!(running(&rig), [1, 1]);
    rig.request("web", ServiceVerb::Restart).unwrap();
    rig.pass(2_000);
    assert_eq!((running(&rig), web(&rig).spec(3)), (vec![3, 3], web(&rig).spec(1)));
    rig.request_job("migrate", JobVerb::Retry { run: None }).unwrap();
    rig.pass(2_000);
    assert_eq!(running(&rig), [2, 2]);
}

#[test]
fn rollback_never_starts_the_version_whose_migration_failed() {
    let again =
        ServiceVerb::Apply { replicas: None, spec: Box::new(server(&["db", "migrate"], 1)) };
    for verb in [again, ServiceVerb::RollBack { to: None }] {
        let mut rig = half_released();
        rig.apply("migrate", step(&["db"], 1));
        rig.pass(2_000);
        rig.request("web", verb).unwrap();
        rig.pass(2_000);
        assert_eq!((running(&rig), web(&rig).declared()), (vec![1], 1));
    }
}

#[test]
fn failed_release_cancels_dependent_jobs_but_not_one_off_commands() {
    let mut rig = half_released();
    rig.apply("smoke", step(&["web"], 1));
    assert_eq!(
        rig.finish("smoke", 100).failed_dependency(),
        Some("version 2 of web was not started")
    );
    rig.apply("shell", needing(&["web"], 1, job(1, JobSpec { temporary: true, ..array(1) })));
    assert_eq!(rig.finish("shell", 1_000).state(), RunState::Succeeded);
}

#[test]
fn moving_a_needed_service_restarts_its_address_users_once() {
    let mut rig = cluster_at(REPAIRS_LEVEL - 1);
    release(&mut rig, 1);
    let mut overriding = server(&["db"], 1);
    overriding
        .env
        .extend(["DB_HOST", "DB_PORT_SQL"].map(|name| (name.to_owned(), "own".to_owned())));
    rig.apply("own", overriding);
    rig.pass(2_000);
    let place = |rig: &Rig| rig.state.service("db").unwrap().slots[&0].replicas[0].grant.clone();
    rig.drain(place(&rig).node, true, false);
    rig.pass(2_000);
    rig.fail_over(true);
    rig.pass(2_000);
    let variables = web(&rig).inputs(2).variables(web(&rig).spec(2).unwrap());
    let place = place(&rig);
    assert_eq!(Some(&*variables["DB_HOST"]), rig.state.node(place.node).unwrap().address());
    assert_eq!(variables["DB_PORT_SQL"], place.ports[0].to_string());
    assert_eq!((running(&rig), rig.state.service("own").unwrap().newest()), (vec![2], 1));
    assert_eq!(rig.job("migrate").last_run, 1);
}

#[test]
fn a_move_restarts_a_container_that_knows_the_service_only_by_its_name() {
    let mut rig = cluster_at(REPAIRS_LEVEL - 1);
    for id in rig.state.nodes().map(|node| node.id).collect::<Vec<_>>() {
        let mut inventory = rig.state.node(id).unwrap().inventory.clone();
        if let Some(inventory) = &mut inventory {
            inventory.containers = ContainerSupport::Images;
        }
        rig.commit(Command::NoteInventory { node_id: id, inventory });
    }
    release(&mut rig, 1);
    let mut container = Spec { sandbox: true, ..server(&["db"], 1) };
    container.env.extend(["DB_HOST", "DB_PORT_SQL"].map(|name| (name.to_owned(), "db".to_owned())));
    rig.apply("own", container);
    rig.pass(2_000);
    let node = |rig: &Rig| rig.state.service("db").unwrap().slots[&0].replicas[0].grant.node;
    rig.drain(node(&rig), true, false);
    rig.pass(4_000);
    let container = rig.state.service("own").unwrap();
    assert_eq!(container.newest(), 2);
    assert_eq!(
        Some(&*container.inputs(2).hosts(container.spec(2).unwrap())["db"]),
        rig.state.node(node(&rig)).unwrap().address()
    );
    assert!(
        web(&rig).inputs(2).hosts(web(&rig).spec(2).unwrap()).is_empty(),
        "a plain process has the node's own file"
    );
}

#[test]
fn crashing_first_version_fails_its_dependants_after_healthy_within() {
    let mut rig = Rig::new(&[4], 200);
    rig.tick();
    let mut db = server(&[], 1);
    db.update.healthy_within_ms = 8_000;
    rig.apply("db", db);
    rig.apply("migrate", step(&["db"], 1));
    rig.apply("web", server(&["db"], 1));
    for restarts in 0..20 {
        let crashed = ReplicaStatus { restarts, ..status(ReplicaState::Unhealthy, "exit code 1") };
        rig.workers.values_mut().for_each(|worker| worker.refusal = Some(crashed.clone()));
        rig.pass(1_000);
        assert!(restarts > 6 || rig.run("migrate").waits_for_needs());
    }
    let expected = Some("the first version of db keeps failing");
    assert_eq!(rig.run("migrate").failed_dependency(), expected);
    assert_eq!(web(&rig).waiting.as_ref().unwrap().needs.failure(), expected);
    rig.workers.values_mut().for_each(|worker| worker.refusal = None);
    rig.pass(25_000);
    assert_eq!(running(&rig), [1]);
}
