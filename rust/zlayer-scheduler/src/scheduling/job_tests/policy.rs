//! Tests of a project's policy: time limit, defaults, owner quotas, and changed settings.

use zlayer_core::command::{Command, Outcome};
use zlayer_core::job::{JobSpec, JobVerb, RunState};
use zlayer_core::project::{Defaults, ProjectRecord, Quota};
use zlayer_core::resources::PortDemand;
use zlayer_core::schedule::Schedule;
use zlayer_core::service::{Limit, ServiceVerb, Spec};

use super::rig::{Rig, array, job};
use crate::scheduling::{MIN_RUN_MS, Wanted};

fn put(rig: &mut Rig, project: ProjectRecord) -> Outcome {
    rig.commit(Command::PutProject { project: Box::new(project), if_revision: None })
}

fn lab() -> ProjectRecord {
    ProjectRecord::new("lab")
}

fn cluster(project: ProjectRecord, task_ms: u64) -> Rig {
    let mut rig = Rig::new(&[8], task_ms);
    assert_eq!(put(&mut rig, project), Outcome::Done);
    rig.tick();
    rig
}

fn each_owner(cores: u64) -> ProjectRecord {
    let owner_quota = Quota { cpu_millicores: Some(cores * 1_000), ..Quota::default() };
    ProjectRecord { owner_quota, ..lab() }
}

fn service() -> Spec {
    let mut spec = Spec { job: None, ..job(0, array(1)) };
    spec.update.healthy_for_ms = 0;
    spec
}

fn refusal(rig: &mut Rig, spec: Spec) -> String {
    rig.request("lab..x", ServiceVerb::Apply { replicas: None, spec: Box::new(spec) }).unwrap_err()
}

fn lanes(rig: &Rig, name: &str) -> usize {
    rig.state.service(name).unwrap().lanes().count()
}

#[test]
fn job_gets_the_projects_time_limit_and_defaults_unless_it_sets_its_own() {
    let defaults = Defaults { cpu_millicores: Some(500), memory_bytes: Some(9) };
    let project =
        ProjectRecord { max_time_ms: Some(5_400_000), defaults, no_services: true, ..lab() };
    let mut rig = cluster(project, 20);
    let timed = |timeout_ms| JobSpec { timeout_ms, ..array(1) };
    for (name, spec, expected) in [
        ("lab..a", job(0, timed(None)), (500, 9, Some(5_400_000))),
        ("lab..b", job(2, timed(Some(7))), (2_000, 9, Some(7))),
    ] {
        rig.apply(name, spec);
        let Spec { place, job, .. } = rig.state.service(name).unwrap().spec(1).unwrap().clone();
        assert_eq!((place.cpu_millicores, place.memory_bytes, job.unwrap().timeout_ms), expected);
    }
    let error = refusal(&mut rig, job(1, timed(Some(2 * 86_400_000))));
    assert_eq!(error, "timeout: at most 1h30m in project lab, got 2d");
    assert_eq!(refusal(&mut rig, service()), "kind: project lab has no services: run it as a job");
}

#[test]
fn each_owner_holds_at_most_its_quota_also_after_a_failover_and_when_it_is_lowered() {
    let mut rig = cluster(each_owner(3), 1_000);
    for (owner, name) in [("ada", "lab..a"), ("ada", "lab..a2"), ("bob", "lab..b")] {
        rig.caller = (owner, false);
        rig.apply(name, job(1, array(50)));
    }
    let held = |rig: &Rig| (lanes(rig, "lab..a") + lanes(rig, "lab..a2"), lanes(rig, "lab..b"));
    for tick in 0..200 {
        if tick == 70 {
            rig.fail_over(true);
        }
        rig.tick();
        assert_eq!(held(&rig), (3, 3), "tick {tick}");
    }
    let service = rig.state.service("lab..a2").unwrap();
    let avoid = &[].into();
    let wanted =
        Wanted { service, spec: service.spec(1).unwrap(), slots: &[], run: Some(1), avoid };
    let reason = rig.planner.fleet().shortage(&wanted).unwrap().to_string();
    assert_eq!(reason, "quota of owner ada in project lab: cpu: wants 1, 3 of 3 in use");
    let reason = refusal(&mut rig, job(4, array(1)));
    assert!(
        reason.contains("quota of each owner in project lab") && reason.contains("--owner-quota"),
        "{reason}"
    );
    put(&mut rig, each_owner(1));
    rig.pass(3_000);
    assert_eq!(held(&rig), (1, 1));
}

#[test]
fn a_triggered_run_counts_against_the_owner_who_triggered_it() {
    let mut rig = cluster(each_owner(2), 60_000);
    rig.apply("lab..shared", job(1, array(9)));
    rig.request_job("lab..shared", JobVerb::Cancel { run: None }).unwrap();
    rig.finish("lab..shared", 1_000);
    rig.caller = ("bob", false);
    rig.apply("lab..own", job(1, array(1)));
    rig.request_job("lab..shared", JobVerb::Trigger).unwrap();
    rig.pass(500);
    assert_eq!(lanes(&rig, "lab..shared"), 1);
}

#[test]
fn an_owner_at_its_quota_preempts_only_its_own_tasks() {
    let mut rig = cluster(each_owner(1), 600_000);
    for (owner, name) in [("ada", "lab..a"), ("bob", "lab..b")] {
        rig.caller = (owner, false);
        rig.apply(name, job(1, JobSpec { preemptible: true, ..array(1) }));
    }
    rig.caller = ("ada", false);
    rig.apply("lab..urgent", job(1, JobSpec { priority: 1, ..array(1) }));
    rig.pass(MIN_RUN_MS + 3_000);
    assert_eq!(["lab..a", "lab..b", "lab..urgent"].map(|name| lanes(&rig, name)), [0, 1, 1]);
    assert_eq!(rig.starts_of("lab..b").len(), 1);
}

#[test]
fn a_schedule_pauses_under_withdrawn_settings_but_not_under_new_defaults() {
    let mut rig = cluster(lab(), 20);
    let nightly = job(0, JobSpec { schedule: Some(Schedule::new("* * * * * *")), ..array(1) });
    rig.apply("lab..nightly", nightly.clone());
    let runs = |rig: &mut Rig| {
        rig.pass(100);
        let before = rig.job("lab..nightly").last_run;
        rig.pass(2_000);
        rig.job("lab..nightly").last_run - before
    };
    let defaults = Defaults { cpu_millicores: Some(500), memory_bytes: None };
    put(&mut rig, ProjectRecord { defaults, ..lab() });
    assert_eq!(runs(&mut rig), 2);
    put(&mut rig, ProjectRecord { user: Some("lab".into()), ..lab() });
    assert_eq!(runs(&mut rig), 0);
    rig.apply("lab..nightly", nightly);
    assert_eq!(runs(&mut rig), 2);
}

#[test]
fn moving_a_needed_service_does_not_restart_outdated_versions() {
    for (is_withdrawn, versions) in [(false, 2), (true, 1)] {
        let mut rig = Rig::at_level(9, &[8], 20); // From level 10, a move makes no version.
        put(&mut rig, lab());
        rig.tick();
        let mut db = service();
        db.place.ports.push(PortDemand { name: "sql".into(), port: 0 });
        rig.apply("lab..db", db.clone());
        rig.apply("lab..web", Spec { needs: vec!["db".into()], ..service() });
        rig.pass(1_000);
        put(&mut rig, ProjectRecord { user: is_withdrawn.then(|| "lab".into()), ..lab() });
        rig.apply("lab..db", Spec { umask: Some(0), ..db });
        rig.pass(3_000);
        assert_eq!(rig.state.service("lab..web").unwrap().newest(), versions);
    }
}

#[test]
fn a_service_that_a_colleagues_run_waits_for_is_removed_only_by_force() {
    let mut rig = cluster(lab(), 20);
    rig.request("lab..db", ServiceVerb::Apply { replicas: Some(0), spec: Box::new(service()) })
        .unwrap();
    rig.caller = ("bob", false);
    rig.apply("lab..report", Spec { needs: vec!["db".into()], ..job(0, array(1)) });
    rig.pass(200);
    rig.caller = ("ada", false);
    let error = rig.request("lab..db", ServiceVerb::Remove).unwrap_err();
    assert!(error.ends_with("run 1 of report, which belongs to bob"), "{error}");
    rig.caller = ("ada", true);
    rig.request("lab..db", ServiceVerb::Remove).unwrap();
    assert_eq!(rig.finish("lab..report", 1_000).state(), RunState::Cancelled);
}

#[test]
fn project_time_limit_caps_stop_within_of_new_versions_only() {
    let mut rig = cluster(lab(), 20);
    let stopping_within = |ms| {
        let mut spec = job(1, JobSpec { timeout_ms: Some(1_000), ..array(1) });
        spec.update.stop_within_ms = ms;
        spec
    };
    rig.apply("lab..earlier", stopping_within(9_000));
    put(&mut rig, ProjectRecord { max_time_ms: Some(3_000), ..lab() });
    rig.apply("lab..long", stopping_within(9_000));
    rig.apply("lab..short", stopping_within(2_000));
    for (name, expected) in [("lab..earlier", 9_000), ("lab..long", 3_000), ("lab..short", 2_000)] {
        let record = rig.state.service(name).unwrap();
        assert_eq!(record.spec(1).unwrap().update.stop_within_ms, expected);
        assert_eq!(rig.state.outdated(record, 1), None);
    }
}

#[test]
fn a_task_that_is_stopping_can_be_killed_by_its_owner_or_by_force() {
    for (first, caller) in
        [(JobVerb::Cancel { run: None }, ("ada", false)), (JobVerb::Remove, ("admin", true))]
    {
        let mut rig = cluster(lab(), 60_000);
        let kill = JobVerb::Kill { run: None };
        rig.apply("lab..a", job(1, array(1)));
        rig.pass(100);
        let node = rig.run("lab..a").traces[0].node;
        let is_killed = |rig: &Rig| {
            let assigned = rig.state.assignments(node).unwrap().items().next().unwrap();
            assigned.stopping && assigned.lane.as_ref().unwrap().kill
        };
        rig.request_job("lab..a", first).unwrap();
        rig.caller = ("bob", false);
        assert!(rig.request_job("lab..a", kill.clone()).unwrap_err().contains("ada"));
        assert!(!is_killed(&rig));
        rig.caller = caller;
        rig.request_job("lab..a", kill).unwrap();
        assert!(is_killed(&rig));
        rig.fail_over(true);
        assert!(is_killed(&rig));
    }
}

#[test]
fn a_project_makes_new_jobs_preemptible_and_their_limits_hard() {
    let strict = ProjectRecord { hard_limits: true, preemptible: true, ..lab() };
    let mut rig = cluster(lab(), 20);
    rig.apply("lab..earlier", job(1, array(1)));
    assert_eq!(put(&mut rig, strict), Outcome::Done);
    assert_eq!(rig.state.outdated(rig.state.service("lab..earlier").unwrap(), 1), None);
    for (name, spec, expected) in [
        ("lab..a", job(1, array(1)), (Limit::Hard, true)),
        ("lab..b", job(1, JobSpec { interactive: true, ..array(1) }), (Limit::Hard, false)),
        ("lab..c", Spec { job: None, ..job(1, array(1)) }, (Limit::None, false)),
    ] {
        rig.apply(name, spec);
        let Spec { limit, job, .. } = rig.state.service(name).unwrap().spec(1).unwrap().clone();
        assert_eq!((limit, job.is_some_and(|job| job.preemptible)), expected);
    }
}
