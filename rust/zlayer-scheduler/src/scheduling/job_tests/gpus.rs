//! Tests of placement that keeps GPUs usable, and of the label for the GPU model.

use zlayer_core::command::Command;
use zlayer_core::job::RunState;
use zlayer_core::project::{ProjectRecord, Quota};
use zlayer_core::record::NodeId;
use zlayer_core::resources::Affinity;
use zlayer_core::service::Spec;

use super::rig::{Rig, gpu_job};
use crate::scheduling::Wanted;

fn start(rig: &mut Rig, name: &str, spec: Spec) -> NodeId {
    rig.apply(name, spec);
    rig.pass(200);
    rig.starts_of(name)[0].node
}

fn affinity(rig: &Rig, name: &str) -> Affinity {
    let job = rig.state.service(name).unwrap();
    job.spec(job.newest()).unwrap().place.affinity
}

#[test]
fn small_gpu_tasks_are_packed_to_leave_a_node_for_a_large_one() {
    let mut rig = Rig::new(&[], 600_000);
    let nodes = [0; 2].map(|_| rig.add_gpu_node(8, 2, ""));
    assert_eq!(start(&mut rig, "first", gpu_job(1, 1)), nodes[0]);
    assert_eq!(start(&mut rig, "cores", gpu_job(7, 0)), nodes[1]);
    assert_eq!(start(&mut rig, "second", gpu_job(1, 1)), nodes[0]);
    assert_eq!(start(&mut rig, "large", gpu_job(1, 2)), nodes[1]);
}

#[test]
fn job_without_gpus_uses_a_gpu_node_only_when_the_others_are_full() {
    let mut rig = Rig::new(&[], 600_000);
    let card = rig.add_gpu_node(4, 2, "");
    let plain = rig.add_gpu_node(4, 0, "");
    let nodes = ["a", "b", "c"].map(|name| start(&mut rig, name, gpu_job(2, 0)));
    assert_eq!(nodes, [plain, plain, card]);
}

#[test]
fn a_job_stored_with_spread_keeps_it_until_its_file_changes() {
    let mut rig = Rig::at_level(9, &[4], 20);
    let mut stored = gpu_job(1, 0);
    stored.place.affinity = Affinity::Spread;
    rig.apply("train", stored);
    rig.finish("train", 1_000);
    rig.apply("train", gpu_job(1, 0));
    assert_eq!((affinity(&rig, "train"), rig.job("train").last_run), (Affinity::Spread, 1));
    for _ in 0..2 {
        rig.apply("train", gpu_job(2, 0));
        // The rig's worker is of level 5.
        assert_eq!(rig.finish("train", 1_000).state(), RunState::Succeeded);
        assert_eq!((affinity(&rig, "train"), rig.job("train").last_run), (Affinity::Auto, 2));
    }
    assert_eq!(gpu_job(2, 0).for_workers().min_level(), 4);
}

#[test]
fn a_job_that_names_zones_is_spread_over_them() {
    let mut rig = Rig::new(&[4], 20);
    let mut spec = gpu_job(1, 1);
    spec.place.over = "zone".into();
    rig.apply("train", spec);
    assert_eq!(affinity(&rig, "train"), Affinity::Spread);
}

#[test]
fn a_selector_finds_the_model_of_a_nodes_gpus() {
    let mut rig = Rig::new(&[], 600_000);
    let mut spec = gpu_job(1, 1);
    let nodes = ["T4", "L40S"].map(|model| rig.add_gpu_node(4, 1, model));
    spec.place.selector = "zlayer.io/gpu-model=L40S".parse().unwrap();
    assert_eq!(start(&mut rig, "train", spec), nodes[1]);
    let record = rig.state.node(nodes[0]).unwrap();
    assert!(record.labels.is_empty());
}

#[test]
fn oversized_run_reports_node_size_rather_than_quota() {
    let mut rig = Rig::new(&[], 600_000);
    (0..2).for_each(|_| _ = rig.add_gpu_node(4, 2, ""));
    let quota = Quota { devices: [("gpu".into(), 3_000)].into(), ..Quota::default() };
    let project = Box::new(ProjectRecord { quota, ..ProjectRecord::new("lab") });
    rig.commit(Command::PutProject { project, if_revision: None });
    start(&mut rig, "lab..small", gpu_job(1, 1));
    rig.apply("lab..large", gpu_job(1, 3));
    rig.pass(200);
    let service = rig.state.service("lab..large").unwrap();
    let avoid = &[].into();
    let wanted =
        Wanted { service, spec: service.spec(1).unwrap(), slots: &[], run: Some(1), avoid };
    let reason = rig.planner.fleet().shortage(&wanted).unwrap().to_string();
    assert!(
        reason.starts_with("no node can run it") && reason.ends_with("gpu: wants 3, has 2"),
        "{reason}"
    );
}
