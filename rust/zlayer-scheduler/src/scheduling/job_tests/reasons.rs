//! Tests of the reasons that services and runs show while they wait for capacity.

use std::collections::BTreeMap;

use zlayer_core::command::Command;
use zlayer_core::job::JobSpec;
use zlayer_core::record::{Liveness, Reason};
use zlayer_core::resources::{Affinity, PortDemand};
use zlayer_core::service::{Run, ServiceVerb, Spec};

use super::rig::{Rig, array, gang, job};
use crate::scheduling::Wanted;

pub(super) fn shortage(rig: &Rig, name: &str) -> String {
    let service = rig.state.service(name).unwrap();
    let wanted = Wanted {
        service,
        spec: service.spec(service.newest()).unwrap(),
        slots: &rig.planner.memory(name).unwrap().pending_slots,
        run: service.job.as_ref().map(|job| job.last_run),
        avoid: &BTreeMap::new(),
    };
    rig.planner.fleet().shortage(&wanted).map_or_default(|shortage| shortage.to_string())
}

/// Make nodes `a`, `b` and so on, with these cores, whose tasks do not end.
fn named(cores: &[u32]) -> Rig {
    let mut rig = Rig::new(cores, u64::from(u32::MAX));
    for (node_id, name) in (1_000..).zip('a'..).take(cores.len()) {
        rig.commit(Command::SetName { node_id, name: name.to_string() });
    }
    rig.tick();
    rig
}

fn service(cores: u32) -> Spec {
    let mut spec = Spec::new(Run::Exec(vec!["serve".into()]));
    spec.place.cpu_millicores = cores * 1_000;
    spec
}

fn submit(rig: &mut Rig, name: &str, spec: Spec) -> String {
    rig.apply(name, spec);
    rig.pass(100);
    shortage(rig, name)
}

#[test]
fn reason_names_the_busy_node_and_its_holders_rather_than_a_small_node() {
    let mut rig = named(&[1, 12]);
    for (name, cores) in [("w", 2), ("x", 4), ("y", 3), ("z", 2), ("idle", 0)] {
        rig.apply(name, if name == "x" { job(cores, array(1)) } else { service(cores) });
    }
    let held = "node b: cpu: wants 2, free 1, held by job x, service y, service w and 1 more";
    let urgent = || job(2, JobSpec { priority: 1, ..array(1) });
    assert_eq!(submit(&mut rig, "next", urgent()), held);
    let behind = submit(&mut rig, "later", urgent());
    assert_eq!(behind, format!("{held}; next is ahead in the queue"));
    let never = "no node can run it; the closest is node b: cpu: wants 16, has 12";
    assert_eq!(submit(&mut rig, "huge", service(16)), never);
}

#[test]
fn reason_prefers_a_draining_node_to_one_that_the_service_itself_fills() {
    let mut rig = named(&[1, 1]);
    let mut spec = service(0);
    spec.place.ports = vec![PortDemand { name: "http".into(), port: 80 }];
    rig.drain(1_001, true, false);
    let apply = ServiceVerb::Apply { replicas: Some(2), spec: Box::new(spec.clone()) };
    rig.request("web", apply).unwrap();
    rig.pass(100);
    assert_eq!(shortage(&rig, "web"), "node b: draining");
    assert_eq!(submit(&mut rig, "other", spec), "node a: port 80 is in use, held by service web");
}

#[test]
fn a_service_is_not_named_as_its_own_rival() {
    let mut rig = named(&[1]);
    let mut spec = service(0);
    spec.place.ports = vec![PortDemand { name: "http".into(), port: 80 }];
    rig.request("web", ServiceVerb::Apply { replicas: Some(2), spec: Box::new(spec) }).unwrap();
    rig.pass(100);
    let reason = shortage(&rig, "web");
    let expected = "port 80 is in use, held by another replica of this service";
    assert!(reason.ends_with(expected), "{reason}");
}

#[test]
fn an_array_that_fills_the_open_nodes_waits_for_cores_and_not_for_a_closed_node() {
    let closings: [fn(&mut Rig); 3] = [
        |rig| rig.set_liveness(1_000, Liveness::Left, Reason::Leaving),
        |rig| rig.lose(1_000),
        |rig| rig.drain(1_000, true, false),
    ];
    for close in closings {
        let mut rig = named(&[2, 2]);
        close(&mut rig);
        let reason = submit(&mut rig, "sweep", job(1, array(50)));
        assert_eq!(reason, "node b: cpu: wants 1, free 0, held by other tasks of this job");
    }
}

#[test]
fn a_service_that_fills_the_open_nodes_does_not_blame_a_node_that_has_left() {
    let mut rig = named(&[2, 2]);
    rig.set_liveness(1_000, Liveness::Left, Reason::Leaving);
    rig.request("web", ServiceVerb::Apply { replicas: Some(9), spec: Box::new(service(1)) })
        .unwrap();
    rig.pass(100);
    let full = "node b: cpu: wants 1, free 0, held by another replica of this service";
    assert_eq!(shortage(&rig, "web"), full);
}

#[test]
fn a_gang_names_a_closed_node_only_if_the_open_nodes_are_too_few() {
    let mut rig = named(&[2, 2]);
    rig.lose(1_000);
    rig.apply("hog", job(1, JobSpec::default()));
    let busy = "1 would fit; for the next, node b: cpu: wants 1, free 0, held by job hog";
    assert_eq!(submit(&mut rig, "train", job(1, gang(2))), busy);
    let mut rig = named(&[2, 2]);
    rig.lose(1_000);
    let closed = "2 would fit; for the next, node a: not ready: Unreachable";
    assert_eq!(submit(&mut rig, "train", job(1, gang(3))), closed);
}

#[test]
fn a_pinned_slot_names_its_own_node() {
    let mut rig = named(&[1, 1]);
    let mut spec = service(1);
    spec.place.affinity = Affinity::Pin;
    rig.apply("db", spec);
    rig.pass(100);
    rig.drain(1_000, true, false);
    rig.pass(200);
    assert_eq!(shortage(&rig, "db"), "node a: draining");
}

#[test]
fn gang_reason_says_how_many_members_fit_and_what_blocks_the_rest() {
    let mut rig = named(&[2, 2]);
    rig.apply("hog", job(1, JobSpec::default()));
    let expected = "3 would fit; for the next, node a: cpu: wants 1, free 0, held by job hog";
    assert_eq!(submit(&mut rig, "train", job(1, gang(4))), expected);
    assert_eq!(submit(&mut named(&[]), "train", job(1, gang(4))), "there are no nodes");
}
