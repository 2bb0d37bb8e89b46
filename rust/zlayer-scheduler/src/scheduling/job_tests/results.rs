//! Tests of the files and outputs that tasks leave, and of how long they keep a run from expiring.

use zlayer_core::access::scope::Scope;
use zlayer_core::events::record::EventKind;
use zlayer_core::job::{JobSpec, JobVerb, LeftFiles, Output, RESULTS_LEVEL, RunState};
use zlayer_core::record::NodeId;
use zlayer_core::service::{ServiceVerb, Spec};
use zlayer_core::time::MonoMs;

use super::rig::{Rig, array, job};
use crate::scheduling::{NodeReport, ReplicaCause, ServiceRequest};
use crate::verdict::{ClusterFacts, Disk, HealthState, JobFacts, NodeFacts, Survey};

const PLAIN_MS: u64 = 2_000;
const RESULTS_MS: u64 = 10_000;

/// Declare a temporary job like the one that `zlayerd run` creates.
fn command() -> Spec {
    let keep_for_ms = PLAIN_MS;
    let keep_results_for_ms = Some(RESULTS_MS);
    job(1, JobSpec { temporary: true, keep_for_ms, keep_results_for_ms, ..array(1) })
}

fn rig() -> Rig {
    Rig::new(&[1], 100)
}

fn model(rig: &Rig) -> LeftFiles {
    let job = "train".into();
    let fence = rig.run("train").traces[0].fence;
    let names = vec!["m".into()];
    LeftFiles { job, fence, files: 1, bytes: 9, names, ..LeftFiles::default() }
}

fn report_from(rig: &mut Rig, node: NodeId, change: impl FnOnce(&mut NodeReport)) {
    let mut report = rig.report_of(node);
    change(&mut report);
    rig.planner.take_reports(&rig.state, MonoMs(rig.now), &[(node, report)]);
}

fn report_left(rig: &mut Rig, left: &LeftFiles) {
    report_from(rig, rig.run("train").traces[0].node, |report| report.left.push(left.clone()));
    rig.pass(100);
}

/// Run `command`, which leaves a file.
fn trained() -> Rig {
    let mut rig = rig();
    rig.apply("train", command());
    rig.finish("train", 1_000);
    let left = model(&rig);
    report_left(&mut rig, &left);
    rig
}

fn may_create(rig: &mut Rig, spec: Spec) -> bool {
    let verb = ServiceVerb::Apply { replicas: None, spec: Box::new(spec) };
    let name = "train".into();
    let actor = "ada".into();
    let if_revision = Some(0);
    let request = ServiceRequest {
        name,
        verb,
        actor,
        user: None,
        is_admin: false,
        force: false,
        dry_run: true,
        if_revision,
        submission: None,
    };
    rig.planner.draft(&rig.state, &request, MonoMs(rig.now)).is_ok()
}

#[test]
fn one_off_command_is_kept_longer_only_if_it_left_files() {
    let mut rig = trained();
    rig.apply("quiet", command());
    rig.fail_over(true);
    rig.pass(RESULTS_MS - 1_000);
    assert!(rig.state.service("quiet").is_none());
    let train = rig.state.service("train").unwrap();
    let run = rig.run("train");
    assert_eq!(train.kept_until(run).unwrap().0, run.ended_ms.unwrap().0 + RESULTS_MS);
    rig.pass(1_500);
    assert!(rig.state.service("train").is_none());
}

#[test]
fn outputs_keep_a_command_until_some_time_after_they_were_fetched() {
    let mut rig = rig();
    rig.apply("train", command());
    rig.pass(40);
    rig.now += 200;
    let output = Output { sha256: "a".repeat(64), size: 1 };
    let node = rig.run("train").traces[0].node;
    report_from(&mut rig, node, |report| report.outcomes[0].output = Some(output));
    rig.pass(2 * PLAIN_MS);
    rig.request_job("train", JobVerb::Fetched { run: None }).unwrap();
    rig.pass(PLAIN_MS - 500);
    assert_eq!(rig.run("train").state(), RunState::Succeeded);
    rig.pass(1_000);
    assert!(rig.state.service("train").is_none());
}

#[test]
fn name_is_reusable_after_keep_for_while_the_old_run_is_kept() {
    let mut rig = trained();
    assert!(!may_create(&mut rig, command()));
    rig.pass(PLAIN_MS);
    assert!(may_create(&mut rig, command()));
    let of_earlier_release = job(1, JobSpec { temporary: true, ..array(1) });
    assert!(!may_create(&mut rig, of_earlier_release));
    rig.apply("train", command());
    assert_eq!(rig.finish("train", 1_000).version, 2);
    rig.pass(2 * PLAIN_MS);
    assert!(rig.job("train").runs[&1].has_left_files());
    rig.pass(RESULTS_MS);
    assert!(rig.state.service("train").is_none());
}

#[test]
fn deleting_left_files_records_one_event_and_lets_the_run_expire() {
    let mut rig = trained();
    let deleted = LeftFiles { files: 0, bytes: 0, names: Vec::new(), deleted: true, ..model(&rig) };
    report_left(&mut rig, &deleted);
    let entries = rig.entries;
    report_left(&mut rig, &deleted);
    let events = rig.events("train").into_iter().filter(|kind| *kind == EventKind::FilesDeleted);
    assert_eq!((events.count(), rig.entries), (1, entries));
    rig.pass(PLAIN_MS);
    assert!(rig.state.service("train").is_none());
}

#[test]
fn left_files_are_accepted_only_from_the_lanes_node() {
    let mut rig = rig();
    rig.apply("train", command());
    rig.finish("train", 1_000);
    let other = rig.add_node(1, Some(RESULTS_LEVEL));
    let left = model(&rig);
    report_from(&mut rig, other, |report| report.left.push(left));
    rig.pass(100);
    assert!(!rig.run("train").has_left_files());
}

#[test]
fn blocked_task_is_an_alarm_while_it_is_blocked() {
    let mut rig = Rig::new(&[1], 60_000);
    rig.apply("train", command());
    rig.pass(200);
    let node = rig.run("train").traces[0].node;
    for (cause, health, reason) in [
        (Some(ReplicaCause::OutputsWait), HealthState::Degraded, "can't be stored"),
        (Some(ReplicaCause::CheckpointGone), HealthState::Degraded, "checkpoint is gone"),
        (Some(ReplicaCause::NeedsGone), HealthState::Degraded, "are gone"),
        (Some(ReplicaCause::Node), HealthState::Degraded, "a fault of its node"),
        (None, HealthState::Ok, ""),
    ] {
        report_from(&mut rig, node, |report| report.replicas[0].cause = cause);
        let facts =
            JobFacts::gather(&rig.planner, rig.state.service("train").unwrap(), MonoMs(rig.now));
        let (verdict, _) = facts.unwrap().verdict();
        assert_eq!((verdict.health, verdict.alarm), (health, cause.is_some()));
        assert!(verdict.reason.ends_with(reason), "{verdict:?}");
    }
}

#[test]
fn a_full_disk_names_the_job_whose_files_it_keeps_but_not_to_other_projects() {
    let mut rig = trained();
    let left = LeftFiles { bytes: 30 << 20, ..model(&rig) };
    report_left(&mut rig, &left);
    let node = rig.state.nodes().next().unwrap();
    let disk = Some(Disk { used_bytes: 32 << 20, free_bytes: 1 });
    for (project, expected) in [
        (
            None,
            "job train keeps 30 MiB of files there: `zlayerd job rm train --project default` deletes them with the job",
        ),
        (Some("lab"), "a job of project default keeps 30 MiB of files there"),
    ] {
        let mut survey = Survey::new(&[]);
        survey.node(node, &NodeFacts { connected: Some(true), disk, ..NodeFacts::default() });
        let mut health = survey.finish(&ClusterFacts::default());
        health.add_kept_files_advice(&rig.state, &Scope::new(project), &[node.id].into());
        assert_eq!(
            health.findings[0].verdict.reason,
            format!("its disk is full: 0 MiB free; {expected}")
        );
    }
}
