//! Tests of tasks whose size depends on their node: `exclusive` and `all_memory`.

use zlayer_core::command::Command;
use zlayer_core::job::JobSpec;
use zlayer_core::record::Inventory;
use zlayer_core::service::{ServiceVerb, Spec};

use super::reasons::shortage;
use super::rig::{Rig, array, gang, job, quick_service};
use super::sharing::limit;
use crate::scheduling::MIN_RUN_MS;

fn exclusive(tasks: JobSpec) -> Spec {
    let mut spec = job(0, tasks);
    spec.place.exclusive = true;
    spec
}

/// Return the cores that each replica's worker is told to give it, sorted.
fn cores(rig: &Rig, name: &str) -> Vec<u32> {
    let service = rig.state.service(name).unwrap();
    let spec = service.spec(1).unwrap();
    let sent = service.replicas().map(|(_, replica)| spec.for_worker_of(&replica.grant));
    let mut cores: Vec<_> = sent.map(|spec| spec.place.cpu_millicores / 1_000).collect();
    cores.sort_unstable();
    cores
}

#[test]
fn a_task_waits_for_other_tasks_and_gets_what_services_leave_by_then() {
    let mut rig = Rig::new(&[], 1_000);
    rig.add_gpu_node(8, 2, "A100");
    rig.apply("first", job(1, array(1)));
    rig.apply("whole", exclusive(array(1)));
    rig.roll_out("web", 1, quick_service(2));
    rig.fail_over(true);
    rig.pass(100);
    assert!(shortage(&rig, "whole").ends_with("the node is in use, held by job first"));
    rig.pass(800);
    assert_eq!(cores(&rig, "whole"), [6]);
    rig.request("web", ServiceVerb::Remove).unwrap();
    rig.apply("later", job(1, array(1)));
    rig.pass(300);
    assert!(rig.started("later").is_empty());
    assert_eq!(rig.finish("whole", 1_000).granted.unwrap().device("gpu"), 2_000);
    rig.finish("later", 3_000);
}

#[test]
fn tasks_take_nodes_of_any_size_including_one_that_joins_later() {
    for tasks in [array(4), gang(3)] {
        let mut rig = Rig::new(&[4, 8], 1_000);
        rig.apply("whole", exclusive(tasks));
        rig.add_node(2, Some(5));
        rig.pass(200);
        assert_eq!(cores(&rig, "whole"), [2, 4, 8]);
    }
}

#[test]
fn all_memory_waits_only_for_tasks_with_memory() {
    let mut rig = Rig::new(&[], 500);
    let node_id = rig.add_node(4, Some(5));
    let inventory = rig.state.node(node_id).unwrap().inventory.clone();
    let inventory = inventory.map(|known| Inventory { memory_bytes: 8 << 30, ..known });
    rig.commit(Command::NoteInventory { node_id, inventory });
    rig.apply("cores", job(1, JobSpec { parallel: 1, ..array(100) }));
    let mut spec = job(1, array(1));
    spec.place.memory_bytes = 1 << 30;
    rig.apply("some", spec.clone());
    spec.place.all_memory = true;
    rig.apply("all", spec);
    rig.pass(200);
    assert!(shortage(&rig, "all").contains("memory: wants 8 GiB, free 7 GiB"));
    assert_eq!(rig.finish("all", 2_000).granted.unwrap().memory_bytes, 8 << 30);
}

#[test]
fn whole_nodes_count_towards_the_quota() {
    let mut rig = Rig::new(&[16, 4, 4, 4], 500);
    limit(&mut rig, "red", 9);
    rig.apply("red..a", exclusive(array(5)));
    rig.pass(200);
    assert_eq!(cores(&rig, "red..a"), [4, 4]);
    assert_eq!(shortage(&rig, "red..a"), "quota of project red: cpu: wants 4, 8 of 9 in use");
    // The tasks that wait for quota reserve no node.
    rig.apply("other", job(4, JobSpec { priority: -1, ..gang(5) }));
    assert_eq!(cores(&rig, "other").len(), 5);
    rig.finish("red..a", 3_000);
    let spec = Box::new(exclusive(gang(3)));
    let refusal = rig.request("red..b", ServiceVerb::Apply { replicas: None, spec });
    assert!(refusal.unwrap_err().contains("wants 12, quota 9"));
}

#[test]
fn a_gang_is_rejected_if_too_few_nodes_fit_its_share_of_the_quota() {
    let mut rig = Rig::new(&[4, 8, 16], 500);
    limit(&mut rig, "red", 9);
    let spec = Box::new(exclusive(gang(2)));
    let refusal = rig.request("red..a", ServiceVerb::Apply { replicas: None, spec });
    assert!(refusal.unwrap_err().contains("wants 16, quota 9"));
    limit(&mut rig, "blue", 16);
    rig.apply("blue..a", exclusive(gang(2)));
    rig.pass(200);
    assert_eq!(cores(&rig, "blue..a"), [4, 8]);
}

#[test]
fn an_exclusive_array_makes_room_for_a_service() {
    let mut rig = Rig::new(&[4], 500);
    rig.apply("whole", exclusive(array(100)));
    rig.roll_out("web", 1, quick_service(1));
    rig.pass(6_000);
    assert_eq!((cores(&rig, "web"), cores(&rig, "whole")), (vec![1], vec![3]));
}

#[test]
fn an_exclusive_task_preempts_and_is_preempted() {
    let low = JobSpec { preemptible: true, ..array(2) };
    let high = JobSpec { priority: 1, ..array(1) };
    for (low, high) in
        [(job(1, low.clone()), exclusive(high.clone())), (exclusive(low), job(1, high))]
    {
        let mut rig = Rig::new(&[4], 600_000);
        rig.apply("low", low);
        rig.apply("high", high);
        rig.pass(MIN_RUN_MS + 3_000);
        assert_eq!((cores(&rig, "low").len(), cores(&rig, "high").len()), (0, 1));
    }
}
