//! Tests of the features that batch scripts rely on: needs on any end of a run, lists of nodes, and
//! secrets that belong to a job.

use zlayer_core::command::{Command, Outcome};
use zlayer_core::job::{JobSpec, JobVerb, NeededEnd, RunState, TaskEnd};
use zlayer_core::record::Value;
use zlayer_core::record::secret::SealedSecret;
use zlayer_core::service::{ServiceVerb, Spec};

use super::rig::{Rig, array, gang, job};

fn put(rig: &mut Rig, name: &str, number: u8, for_job: bool) -> bool {
    let id = format!("{number:032x}");
    let value =
        SealedSecret { key_id: id.clone(), id, is_text: true, for_job, sealed: Value(vec![1]) };
    let command = Box::new(Command::PutSecret { name: name.into(), value });
    matches!(
        rig.commit(Command::By { actor: "ada".into(), command }),
        Outcome::SecretWritten { .. }
    )
}

#[test]
fn needs_end_decides_whether_a_dependent_run_starts() {
    use RunState::{Cancelled, Succeeded};
    for (verb, end, expected) in [
        (None, NeededEnd::Any, Succeeded),
        (None, NeededEnd::Failure, Cancelled),
        (Some(JobVerb::Cancel { run: None }), NeededEnd::Any, Succeeded),
        (Some(JobVerb::Cancel { run: None }), NeededEnd::Failure, Succeeded),
        (Some(JobVerb::Remove), NeededEnd::Any, Succeeded),
    ] {
        let mut rig = Rig::new(&[], 0);
        rig.add_node(2, Some(6));
        rig.program =
            Box::new(|start| (if start.job == "prep" { 1_000 } else { 0 }, TaskEnd::Succeeded));
        rig.apply("prep", job(1, array(1)));
        let tasks = JobSpec { needs_end: [("prep".into(), end)].into(), ..array(1) };
        rig.apply("next", Spec { needs: vec!["prep".into()], ..job(1, tasks) });
        rig.pass(200);
        assert!(rig.starts_of("next").is_empty());
        if let Some(verb) = verb.clone() {
            rig.request_job("prep", verb).unwrap();
        }
        assert_eq!(rig.finish("next", 3_000).state(), expected, "{verb:?} {end:?}");
    }
}

#[test]
fn job_secret_is_private_to_its_owner_and_removed_with_the_job() {
    let mut rig = Rig::new(&[1], 20);
    assert!(put(&mut rig, "own", 1, true) && put(&mut rig, "own", 1, true));
    assert!(put(&mut rig, "lost", 1, true) && put(&mut rig, "plain", 1, false));
    assert!(!put(&mut rig, "own", 2, false) && !put(&mut rig, "plain", 2, true));
    let spec = Spec { env_from_secret: [("ALL".into(), "own".into())].into(), ..job(1, array(1)) };
    rig.apply("script", spec.clone());
    rig.finish("script", 1_000);
    rig.caller = ("bob", false);
    let result = rig.request("other", ServiceVerb::Apply { replicas: None, spec: Box::new(spec) });
    assert!(result.unwrap_err().ends_with("holds the variables of another owner's job"));
    let names =
        |rig: &Rig| rig.state.secrets().map(|secret| secret.name.clone()).collect::<Vec<_>>();
    rig.now += 2 * 3_600_000;
    assert!(put(&mut rig, "new", 1, true));
    assert_eq!(names(&rig), ["new", "own", "plain"]);
    rig.request_job("script", JobVerb::Remove).unwrap();
    assert_eq!(names(&rig), ["new", "plain"]);
}

#[test]
fn shared_job_secret_is_removed_with_the_last_job() {
    let mut rig = Rig::new(&[1], 20);
    let spec = Spec { env_from_secret: [("ALL".into(), "own".into())].into(), ..job(1, array(1)) };
    for name in ["first", "second"] {
        assert!(put(&mut rig, "own", 1, true));
        rig.apply(name, spec.clone());
        rig.finish(name, 1_000);
    }
    rig.fail_over(true);
    for name in ["first", "second"] {
        assert_eq!((rig.state.secrets().count(), rig.job(name).last_run), (1, 1));
        rig.request_job(name, JobVerb::Remove).unwrap();
    }
    assert_eq!(rig.state.secrets().count(), 0);
}

#[test]
fn tasks_stay_on_listed_nodes_and_do_not_block_other_nodes() {
    let mut rig = Rig::new(&[2, 2, 2], 60_000);
    let mut spread = job(1, gang(2));
    let mut barred = job(2, array(1));
    spread.place.nodes = [1_001, 1_002].into();
    spread.place.max_per_node = 1;
    barred.place.exclude = [1_000].into();
    assert_eq!((barred.min_level(), barred.for_workers().min_level()), (7, 4));
    for (name, spec) in [("spread", spread), ("barred", barred), ("free", job(2, array(1)))] {
        rig.apply(name, spec);
        rig.pass(200);
    }
    let starts: Vec<_> = rig.starts.iter().map(|start| (start.job.as_str(), start.node)).collect();
    assert_eq!(starts, [("spread", 1_001), ("spread", 1_002), ("free", 1_000)]);
}
