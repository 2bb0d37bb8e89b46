//! Services over several servers: placed, moved, updated and never doubled, with real sessions.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use zlayer_core::command::{Command, Outcome, Refusal};
use zlayer_core::resources::Demand;
use zlayer_core::rollout::UpdatePolicy;
use zlayer_core::service::{Disconnect, Run, ServiceVerb, Spec};
use zlayer_requests::{AdminRequest, ServiceQuery, ServiceRequest, ServicesQuery};

use crate::fleet::{Fleet, until};
use crate::runner::Runner;

/// Start three servers, and workers that are spread over them round-robin.
fn fleet(workers: usize) -> (Fleet, Vec<Runner>) {
    // Use slow heartbeats, so that the leader stays the same even on a slow machine.
    with_workers(Fleet::formed_beating(3, 500), workers)
}

/// Start workers, spread round-robin over the fleet's servers.
pub(crate) fn with_workers(mut fleet: Fleet, workers: usize) -> (Fleet, Vec<Runner>) {
    until("the feature level", || fleet.metric(fleet.leader(), "feature_level") >= 2);
    let jti = fleet.token();
    let runners = (0..workers).map(|at| Runner::start(&mut fleet, &jti, at % 3)).collect();
    fleet.pass_until("their inventories", || {
        let page = crate::fleet::json(
            &fleet.server(fleet.leader()).nodes_json(&zlayer_requests::NodesQuery::default()),
        );
        let nodes = page["items"].as_array().unwrap();
        nodes.iter().filter(|node| node["state"] == "Ready" && !node["inventory"].is_null()).count()
            == workers
    });
    (fleet, runners)
}

/// A service that settles at once, and whose replicas are replaced as soon as a lease ends.
pub(crate) fn spec(word: &str) -> Spec {
    Spec {
        update: UpdatePolicy {
            healthy_for_ms: 0,
            healthy_within_ms: 600_000,
            stop_within_ms: 5_000,
            ..UpdatePolicy::default()
        },
        disconnect: Disconnect { lost_after_ms: 0, ..Disconnect::default() },
        ..Spec::new(Run::Exec(vec![word.to_owned()]))
    }
}

pub(crate) fn ask(verb: ServiceVerb) -> AdminRequest {
    AdminRequest::ChangeService(ServiceRequest {
        name: "web".into(),
        verb,
        actor: "ada".into(),
        user: None,
        is_admin: false,
        force: false,
        dry_run: false,
        if_revision: None,
        submission: None,
    })
}

pub(crate) fn apply(replicas: u32, spec: Spec) -> AdminRequest {
    ask(ServiceVerb::Apply { replicas: Some(replicas), spec: Box::new(spec) })
}

fn look(fleet: &mut Fleet, at: usize) -> Value {
    let query = ServiceQuery { name: "web".into(), why: true };
    fleet.admin_document(at, AdminRequest::Service(query)).unwrap()
}

/// Step the workers until the service has reached the expected state.
pub(crate) fn settle(fleet: &mut Fleet, runners: &mut [Runner], ready: u64, phase: &str) -> Value {
    let mut seen = Value::Null;
    until("the service as it is wanted", || {
        fleet.step();
        runners.iter_mut().for_each(Runner::step);
        let at = fleet.leader();
        let query = ServiceQuery { name: "web".into(), why: true };
        let Ok(service) = fleet.admin_document(at, AdminRequest::Service(query)) else {
            return false;
        };
        seen = service;
        let replicas = seen["replicas"].as_array().unwrap();
        seen["ready"] == ready
            && seen["phase"] == phase
            && replicas.len() as u64 == ready
            && replicas.iter().all(|replica| replica["state"] == "healthy")
    });
    seen
}

pub(crate) fn running(runners: &[Runner]) -> BTreeSet<u64> {
    let all: Vec<u64> = runners.iter().flat_map(Runner::fences).collect();
    let distinct: BTreeSet<u64> = all.iter().copied().collect();
    assert_eq!(all.len(), distinct.len(), "one replica on two workers");
    distinct
}

#[test]
fn a_service_applied_at_a_follower_runs_on_the_workers() {
    let (mut fleet, mut runners) = fleet(3);
    let at = fleet.follower();
    let changed = fleet.admin_document(at, apply(3, spec("a"))).unwrap();
    assert_eq!((&changed["start"], &changed["is_new"]), (&json!(3), &json!(true)));
    let service = settle(&mut fleet, &mut runners, 3, "done");
    assert_eq!(running(&runners).len(), 3);
    assert!(runners.iter().all(|runner| runner.replicas.len() == 1), "spread");
    let replica = runners[0].replicas.values().next().unwrap();
    assert_eq!(
        (&replica["service"], &replica["spec"]["run"]["exec"][0]),
        (&json!("web"), &json!("a"))
    );
    // One reason for each node, and they add up.
    let counted: u64 =
        service["reasons"].as_array().unwrap().iter().map(|r| r["nodes"].as_u64().unwrap()).sum();
    assert_eq!((counted, service["nodes"].as_array().unwrap().len()), (3, 3));
    // The response to a scale request counts the started replicas, because one log entry has both
    // changes.
    let changed = fleet.admin_document(at, ask(ServiceVerb::ScaleBy { by: 2 })).unwrap();
    assert_eq!(changed["start"], 2);
    settle(&mut fleet, &mut runners, 5, "done");
    let page = fleet.admin_document(at, AdminRequest::Services(ServicesQuery::default())).unwrap();
    assert_eq!((&page["items"][0]["name"], &page["items"][0]["ready"]), (&json!("web"), &json!(5)));
    // A dry run reports the resource that no node has, and changes nothing.
    let place = Demand { memory_bytes: 1 << 40, ..Demand::default() };
    let big = Spec { place, ..spec("a") };
    let verb = ServiceVerb::Apply { replicas: Some(1), spec: Box::new(big) };
    let request = ServiceRequest {
        name: "big".into(),
        verb,
        actor: String::new(),
        user: None,
        is_admin: false,
        force: false,
        dry_run: true,
        if_revision: None,
        submission: None,
    };
    let tried = fleet.admin_document(at, AdminRequest::ChangeService(request)).unwrap();
    assert_eq!((&tried["pending"], &tried["reasons"][0]["reason"]), (&json!(1), &json!("memory")));
    assert_eq!(tried["reasons"][0]["nodes"], 3);
    let none = ServiceQuery { name: "big".into(), why: false };
    let refusal = Refusal::ServiceNotFound { name: "big".into() };
    assert_eq!(
        fleet.admin_request(at, AdminRequest::Service(none)),
        Ok(Outcome::Refused { refusal })
    );
    // A removed service disappears once its last replica has ended.
    fleet.admin_document(at, ask(ServiceVerb::Remove)).unwrap();
    until("it is gone", || {
        runners.iter_mut().for_each(Runner::step);
        let page = fleet.admin_document(at, AdminRequest::Services(ServicesQuery::default()));
        page.is_ok_and(|page| page["items"] == json!([]))
    });
    assert!(running(&runners).is_empty());
}

#[test]
fn a_scale_that_was_acknowledged_outlives_its_leader() {
    let (mut fleet, mut runners) = fleet(3);
    fleet.admin_document(0, apply(2, spec("a"))).unwrap();
    settle(&mut fleet, &mut runners, 2, "done");
    let leader = fleet.leader();
    fleet.admin_document(leader, ask(ServiceVerb::Scale { replicas: 6 })).unwrap();
    fleet.kill(leader);
    settle(&mut fleet, &mut runners, 6, "done");
    assert_eq!(running(&runners).len(), 6);
}

#[test]
fn a_lost_workers_replicas_move_and_it_stops_them_on_its_return() {
    let (mut fleet, mut runners) = with_workers(Fleet::paused(3, 500, 3).form(), 3);
    fleet.admin_document(0, apply(3, spec("a"))).unwrap();
    settle(&mut fleet, &mut runners, 3, "done");
    let lost = runners.remove(1);
    let (node, leaf, held) = (lost.node, lost.leaf, lost.replicas);
    drop(lost.session);
    fleet.pass_until("its lease has ended", || fleet.state(fleet.leader(), node) == "Unreachable");
    let service = settle(&mut fleet, &mut runners, 3, "done");
    let replicas = service["replicas"].as_array().unwrap();
    assert!(replicas.iter().all(|replica| replica["node_id"] != node), "{replicas:?}");
    // The worker reconnects, still running its old replica.
    let mut back = Runner::with(&fleet, node, leaf, 0);
    back.replicas = held;
    runners.push(back);
    fleet.pass_until("it has stopped it", || {
        runners.iter_mut().for_each(Runner::step);
        runners[2].replicas.is_empty()
    });
    settle(&mut fleet, &mut runners, 3, "done");
}

#[test]
fn a_failing_version_is_rolled_back_and_healthy_replicas_keep_running() {
    let (mut fleet, mut runners) = fleet(3);
    fleet.admin_document(0, apply(3, spec("a"))).unwrap();
    settle(&mut fleet, &mut runners, 3, "done");
    let before = running(&runners);
    for runner in &mut runners {
        runner.fails = Some(2);
    }
    // Only the version that fails has a short time to become healthy: a busy machine must not roll back the others.
    let mut failing = spec("b");
    failing.update.healthy_within_ms = 1_500;
    fleet.admin_document(0, apply(3, failing)).unwrap();
    let service = settle(&mut fleet, &mut runners, 3, "rolled_back");
    assert_eq!(running(&runners), before, "nothing that was healthy was touched");
    assert_eq!(service["version"], 1);
    // A working version replaces the replicas one by one.
    fleet.admin_document(0, apply(3, spec("c"))).unwrap();
    settle(&mut fleet, &mut runners, 3, "done");
    assert!(running(&runners).is_disjoint(&before));
}

#[test]
fn a_drain_empties_the_worker_and_keeps_the_service_available() {
    let (mut fleet, mut runners) = fleet(2);
    fleet.admin_document(0, apply(2, spec("a"))).unwrap();
    settle(&mut fleet, &mut runners, 2, "done");
    let node = runners[0].node;
    fleet.propose(&Command::SetDraining {
        node_id: node,
        draining: true,
        force: false,
        keep_serving: false,
        reason: String::new(),
    });
    let mut least = 2;
    until("it is drained", || {
        runners.iter_mut().for_each(Runner::step);
        least = least.min(running(&runners).len());
        runners[0].replicas.is_empty()
    });
    assert_eq!(least, 2, "a replica was stopped before its successor ran");
    settle(&mut fleet, &mut runners, 2, "done");
    // End that drain. Replicas also move off a worker that itself reports that it is draining.
    fleet.propose(&Command::SetDraining {
        node_id: node,
        draining: false,
        force: false,
        keep_serving: false,
        reason: String::new(),
    });
    runners[1].draining = true;
    until("all is on the other one", || {
        runners.iter_mut().for_each(Runner::step);
        runners[1].replicas.is_empty() && runners[0].replicas.len() == 2
    });
    let service = look(&mut fleet, 0);
    let reasons: Vec<_> =
        service["nodes"].as_array().unwrap().iter().map(|n| n["reason"].clone()).collect();
    assert!(reasons.contains(&json!("draining")), "{reasons:?}");
}

#[test]
fn replicas_move_immediately_from_a_worker_that_stops_running_services() {
    let (mut fleet, mut runners) = fleet(2);
    // Use a long `lost_after`, so that a lost lease can't be what moves the replicas.
    let disconnect = Disconnect { lost_after_ms: 600_000, ..Disconnect::default() };
    fleet.admin_document(0, apply(2, Spec { disconnect, ..spec("a") })).unwrap();
    settle(&mut fleet, &mut runners, 2, "done");
    let Runner { node, leaf, session, .. } = runners.remove(0);
    drop(session);
    let _session = fleet.worker(node, &leaf, fleet.addresses_from(0));
    until("the replicas on the other worker", || {
        runners.iter_mut().for_each(Runner::step);
        runners[0].replicas.len() == 2
    });
    let service = settle(&mut fleet, &mut runners, 2, "done");
    let reasons: Vec<_> =
        service["nodes"].as_array().unwrap().iter().map(|n| n["reason"].clone()).collect();
    assert!(reasons.contains(&json!("runs_nothing")), "{reasons:?}");
}
