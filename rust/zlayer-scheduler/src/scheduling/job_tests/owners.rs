//! Tests of several owners in one project, whose jobs have the same names.

use zlayer_core::command::{Command, Outcome};
use zlayer_core::events::record::EventKind;
use zlayer_core::job::{JobSpec, JobVerb, RunState};
use zlayer_core::project::ProjectRecord;
use zlayer_core::record::Value;
use zlayer_core::record::secret::SealedSecret;
use zlayer_core::schedule::{Overlap, Schedule};
use zlayer_core::service::{ServiceVerb, Spec};

use super::rig::{Rig, array, job};
use crate::scheduling::MIN_RUN_MS;

const BOB: (&str, bool) = ("bob", false);

fn put_project(rig: &mut Rig, user: &str) {
    let project = Box::new(ProjectRecord { user: Some(user.into()), ..ProjectRecord::new("lab") });
    assert_eq!(rig.commit(Command::PutProject { project, if_revision: None }), Outcome::Done);
}

fn lab(task_ms: u64) -> Rig {
    let mut rig = Rig::new(&[2], task_ms);
    put_project(&mut rig, "lab");
    rig.tick();
    rig
}

fn kept(rig: &mut Rig, name: &str) -> Vec<u64> {
    rig.pass(300);
    rig.job(name).runs.keys().copied().collect()
}

fn states(rig: &Rig, name: &str) -> Vec<RunState> {
    rig.job(name).runs.values().map(|run| run.state()).collect()
}

fn needing(name: &str) -> Spec {
    Spec { needs: vec![name.into()], ..job(0, array(1)) }
}

fn replacing() -> Spec {
    let schedule = Schedule { overlap: Overlap::Replace, ..Schedule::new("* * * * * *") };
    job(1, JobSpec { schedule: Some(schedule), ..array(1) })
}

#[test]
fn keep_runs_counts_per_owner_except_in_the_default_project() {
    for (name, expected) in [("lab..train", &[2, 3, 6][..]), ("train", &[6])] {
        let mut rig = lab(20);
        for (caller, keep_runs) in [(("ada", false), 2), (BOB, 1)] {
            rig.caller = caller;
            rig.apply(name, job(1, JobSpec { keep_runs, ..array(1) }));
            for _ in 0..2 {
                rig.finish(name, 1_000);
                rig.request_job(name, JobVerb::Trigger).unwrap();
            }
            rig.finish(name, 1_000);
        }
        assert_eq!(kept(&mut rig, name), expected);
    }
}

#[test]
fn run_keeps_its_own_retention_when_a_one_off_command_reuses_the_name() {
    let mut rig = lab(20);
    rig.apply("lab..train", job(1, JobSpec { keep_for_ms: 3_000, ..array(1) }));
    rig.finish("lab..train", 1_000);
    rig.request_job("lab..train", JobVerb::Trigger).unwrap();
    rig.finish("lab..train", 1_000);
    rig.caller = BOB;
    rig.apply("lab..train", job(1, JobSpec { keep_for_ms: 1, temporary: true, ..array(1) }));
    rig.finish("lab..train", 1_000);
    assert_eq!(kept(&mut rig, "lab..train"), [1, 2, 3]);
    rig.pass(3_000);
    assert_eq!(kept(&mut rig, "lab..train"), [2, 3]);
}

#[test]
fn a_schedule_replaces_only_the_runs_of_its_owner() {
    use RunState::{Cancelled, Queued, Running};
    let mut rig = lab(60_000);
    rig.apply("lab..train", job(1, array(1)));
    rig.pass(200);
    rig.caller = BOB;
    rig.apply("lab..train", replacing());
    rig.pass(2_200);
    assert_eq!(states(&rig, "lab..train"), [Running, Cancelled, Queued]);
}

#[test]
fn a_run_that_a_colleague_waits_for_is_cancelled_only_by_force() {
    let mut rig = lab(60_000);
    rig.apply("lab..prep", job(1, array(1)));
    rig.apply("lab..train", needing("prep"));
    rig.caller = BOB;
    rig.apply("lab..report", needing("train"));
    let report = rig.state.service("lab..report").unwrap();
    let notes = rig.planner.fleet().needs_of_others(report, rig.run("lab..report"));
    assert_eq!(notes, ["it takes run 1 of train, which belongs to ada"]);
    rig.caller = ("ada", false);
    for verb in [JobVerb::Cancel { run: None }, JobVerb::Remove] {
        let error = rig.request_job("lab..prep", verb).unwrap_err();
        assert!(error.ends_with("report, which belongs to bob"), "{error}");
    }
    rig.caller = ("ada", true);
    rig.request_job("lab..prep", JobVerb::Cancel { run: None }).unwrap();
    rig.pass(500);
    assert_eq!(states(&rig, "lab..report"), [RunState::Cancelled]);
}

#[test]
fn a_run_waits_for_the_successor_of_a_run_that_a_colleagues_schedule_replaces() {
    let mut rig = lab(60_000);
    rig.apply("lab..prep", replacing());
    rig.pass(1_200);
    rig.caller = BOB;
    rig.apply("lab..report", needing("prep"));
    rig.pass(2_300);
    assert_eq!(states(&rig, "lab..report"), [RunState::Queued]);
    assert_eq!(rig.run("lab..report").needs.as_ref().unwrap().bound["prep"].number, 3);
}

#[test]
fn new_secret_keeps_the_job_owner_and_skips_outdated_versions() {
    let put = |rig: &mut Rig, number: u8| {
        let id = format!("{number:032x}");
        let value = SealedSecret {
            key_id: id.clone(),
            id,
            is_text: true,
            for_job: false,
            sealed: Value(vec![1]),
        };
        let command = Box::new(Command::PutSecret { name: "lab..key".into(), value });
        match rig.commit(Command::By { actor: "bob".into(), command }) {
            Outcome::SecretWritten { restarted, outdated, .. } => (restarted, outdated),
            other => panic!("{other:?}"),
        }
    };
    let mut rig = Rig::at_level(9, &[2], 20); // From level 10, a new secret makes no version.
    put_project(&mut rig, "lab");
    put(&mut rig, 1);
    let env_from_secret = [("KEY".to_owned(), "key".to_owned())].into();
    let task = Spec { env_from_secret, ..job(0, array(1)) };
    let web = Box::new(Spec { job: None, ..task.clone() });
    rig.apply("lab..task", task);
    rig.request("lab..web", ServiceVerb::Apply { replicas: Some(0), spec: web }).unwrap();
    let both = vec!["lab..task".to_owned(), "lab..web".to_owned()];
    assert_eq!(put(&mut rig, 2), (both.clone(), vec![]));
    assert_eq!(rig.state.service("lab..task").unwrap().target_owner(), "ada");
    put_project(&mut rig, "other");
    assert_eq!(put(&mut rig, 3), (vec![], both));
    assert_eq!(rig.state.service("lab..web").unwrap().newest(), 2);
}

#[test]
fn preemption_is_an_event() {
    let mut rig = lab(60_000);
    rig.apply("low", job(1, JobSpec { preemptible: true, ..array(2) }));
    rig.apply("urgent", job(2, JobSpec { priority: 1, ..array(1) }));
    rig.pass(MIN_RUN_MS + 2_000);
    assert_eq!(states(&rig, "urgent"), [RunState::Running]);
    let events = rig.state.events_after(0, usize::MAX).events;
    let events = events.iter().filter(|event| event.kind == EventKind::RunPreempted);
    let details: Vec<_> = events.map(|event| (&*event.service, &*event.detail)).collect();
    let preemption = ("low", "run 1: 2 tasks stopped for a run with a higher priority");
    assert_eq!(details, [preemption]);
}
