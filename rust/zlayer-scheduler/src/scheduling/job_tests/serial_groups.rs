//! Tests of serial groups, and of chains of jobs that wait for a failure.

use proptest::prelude::*;
use zlayer_core::job::{JobSpec, JobVerb, NeededEnd, RunState};
use zlayer_core::service::{ServiceVerb, Spec, VersionNote};

use super::rig::{Rig, TICK, array, job};

fn member() -> Spec {
    job(1, JobSpec { serial_group: Some("only".into()), ..array(1) })
}

/// Return the spec as `sbatch -J only` submits it.
fn script(mut spec: Spec) -> Spec {
    spec.job.as_mut().unwrap().temporary = true;
    spec.note = Some(Box::new(VersionNote { message: "only".into(), ..VersionNote::default() }));
    spec
}

fn order(rig: &Rig) -> Vec<&str> {
    rig.starts.iter().map(|start| &*start.job).collect()
}

#[test]
fn a_singleton_waits_for_its_owners_earlier_scripts_of_that_name() {
    let mut rig = Rig::new(&[8], 500);
    rig.apply("9", script(job(1, array(1))));
    rig.apply("8", script(member()));
    rig.apply("7", script(member()));
    rig.caller.0 = "bob";
    rig.apply("6", script(member()));
    rig.pass(300);
    assert_eq!(order(&rig), ["9", "6"]);
    rig.finish("7", 2_000);
    assert_eq!(order(&rig), ["9", "6", "8", "7"]);
}

#[test]
fn a_member_that_needs_a_younger_one_does_not_block_it() {
    let mut rig = Rig::new(&[8], 200);
    let mut nightly = member();
    nightly.job.as_mut().unwrap().schedule = serde_json::from_str(
        r#"{"cron": "@daily", "zone": "UTC", "overlap": "skip", "catch_up_ms": 1000}"#,
    )
    .unwrap();
    rig.apply("load", nightly);
    rig.apply("report", Spec { needs: vec!["load".into()], ..member() });
    rig.pass(100);
    rig.request_job("load", JobVerb::Trigger).unwrap();
    rig.finish("report", 2_000);
    assert_eq!(order(&rig), ["load", "report"]);
}

#[test]
fn a_long_chain_costs_a_few_entries_for_each_job() {
    let mut rig = Rig::new(&[8], 20);
    for number in 0..50 {
        rig.apply(&number.to_string(), member());
    }
    rig.finish("49", 20_000);
    assert!(rig.entries < 50 * 7, "{} entries", rig.entries);
}

#[test]
fn a_job_that_never_ran_is_a_failure_but_not_an_own_failure() {
    let cases = [
        (9, NeededEnd::Failure, false, RunState::Succeeded),
        (9, NeededEnd::OwnFailure, false, RunState::Cancelled),
        (7, NeededEnd::Failure, true, RunState::Cancelled),
    ];
    for (level, end, is_script, expected) in cases {
        for names_task in [false, true] {
            let mut rig = Rig::at_level(level, &[], 200);
            rig.add_node(1, Some(7));
            rig.apply("1", job(1, array(1)));
            for (name, needed) in [("2", "1"), ("3", "2")] {
                let mut tasks = JobSpec { needs_end: [(needed.into(), end)].into(), ..array(1) };
                tasks.needs_tasks.extend(names_task.then(|| (needed.to_owned(), vec![[0, 0]])));
                let spec = Spec { needs: vec![needed.into()], ..job(1, tasks) };
                rig.apply(name, if is_script { script(spec) } else { spec });
            }
            assert_eq!(rig.finish("3", 2_000).state(), expected, "{end:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        rng_seed: prop::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn members_never_overlap_and_all_end(steps in prop::collection::vec((0..12_u8, 0..5_u8), 0..60)) {
        let mut rig = Rig::new(&[8], 3 * TICK);
        let runs = |rig: &Rig| -> Vec<bool> {
            let jobs = rig.state.services_after("").flat_map(|service| &service.job);
            jobs.flat_map(|job| job.unfinished().map(|(_, run)| run.started_ms.is_some())).collect()
        };
        for (step, name) in steps.into_iter().chain([(u8::MAX, 0); 200]) {
            let name = name.to_string();
            match step {
                0..=2 => {
                    let spec = Box::new(member());
                    _ = rig.propose(&name, ServiceVerb::Apply { replicas: None, spec });
                }
                3 => _ = rig.propose(&name, ServiceVerb::Job(JobVerb::Trigger)),
                4 => _ = rig.propose(&name, ServiceVerb::Job(JobVerb::Cancel { run: None })),
                5 => _ = rig.propose(&name, ServiceVerb::Job(JobVerb::Retry { run: None })),
                6 => _ = rig.propose(&name, ServiceVerb::Job(JobVerb::Remove)),
                7 => rig.fail_over(name.as_str() < "3"),
                _ => rig.tick(),
            }
            prop_assert!(runs(&rig).iter().filter(|has_started| **has_started).count() <= 1);
        }
        prop_assert!(runs(&rig).is_empty());
    }
}
