//! Tests of workers that hold their leases but make no progress, and of guards that die.

use zlayer_core::command::Command;
use zlayer_core::events::incident::{DeferredDeletion, GuardDeath, Incident, Stall};
use zlayer_core::events::record::EventKind::{
    self, DeletionDeferred, GuardDied, StallEnded, Stalled,
};
use zlayer_core::job::RunState;
use zlayer_core::record::{Liveness, NodeId, Reason};
use zlayer_core::rollout::Phase;
use zlayer_core::service::{Kind, Run, Spec};
use zlayer_core::time::MonoMs;

use super::rig::{Rig, array, job};
use super::worker::{Worker, status};
use crate::scheduling::{NodeReport, ReplicaState};
use crate::verdict::{ClusterFacts, HealthState, NodeFacts, ServiceFacts, Survey};

/// The node that work goes to first, and the second one.
const FIRST: NodeId = 1_000;
const SECOND: NodeId = 1_001;

fn service() -> Spec {
    Spec::new(Run::Exec(vec!["serve".into()]))
}

/// Create a cluster whose first worker hangs before it has acknowledged a task. Return that worker
/// too.
fn frozen(cores: &[u32]) -> (Rig, Worker) {
    let mut rig = Rig::new(cores, 1_000);
    rig.tick();
    let worker = rig.workers.remove(&FIRST).unwrap();
    rig.apply("stuck", job(1, array(1)));
    (rig, worker)
}

fn stall(rig: &Rig) -> Option<Stall> {
    rig.planner.fleet().stalled().get(&FIRST).copied()
}

fn incidents(rig: &Rig) -> Vec<EventKind> {
    rig.state.incidents().map(|event| event.kind).collect()
}

fn nodes_of(rig: &Rig, name: &str) -> Vec<NodeId> {
    let replicas = rig.state.service(name).unwrap().replicas().map(|(_, replica)| replica);
    replicas.filter(|replica| !replica.stopping).map(|replica| replica.grant.node).collect()
}

fn health(rig: &Rig, name: &str) -> HealthState {
    let service = rig.state.service(name).unwrap();
    ServiceFacts::gather(&rig.planner, service, MonoMs(rig.now)).verdict().health
}

fn send(rig: &mut Rig, report: &NodeReport) {
    let now = rig.follow();
    rig.planner.take_reports(&rig.state, now, &[(FIRST, report.clone())]);
}

/// Create a cluster with a service on the first node, whose reports the test sends itself. Return
/// that node's last report too.
fn serving() -> (Rig, NodeReport) {
    let mut rig = Rig::new(&[2, 2], 0);
    rig.apply("web", service());
    rig.pass(15_000);
    let report = rig.report_of(FIRST);
    rig.workers.remove(&FIRST);
    (rig, report)
}

#[test]
fn worker_is_stalled_from_30_s_after_an_assignment_until_it_acknowledges_it() {
    let (mut rig, worker) = frozen(&[4, 1]);
    rig.pass(29_900);
    assert_eq!(stall(&rig), None);
    rig.pass(3_000);
    assert_eq!(stall(&rig), Some(Stall::Daemon));
    rig.workers.insert(FIRST, worker);
    rig.pass(2_000);
    assert_eq!((stall(&rig), incidents(&rig)), (None, vec![Stalled, StallEnded]));
    rig.apply("next", job(1, array(5)));
    assert!(nodes_of(&rig, "next").contains(&FIRST));
}

#[test]
fn a_worker_of_a_large_fleet_has_time_to_reconnect_before_it_is_stalled() {
    let (mut rig, _) = frozen(&[4]);
    rig.checks_state = false;
    // The reconnects of this many workers are spread over 4 s.
    for _ in 0..2_000 {
        rig.add_node(1, Some(7));
    }
    rig.workers.clear();
    rig.pass(33_000);
    assert_eq!(stall(&rig), None);
    rig.pass(4_000);
    assert_eq!(stall(&rig), Some(Stall::Daemon));
}

#[test]
fn a_stalled_worker_degrades_the_cluster() {
    let rig = Rig::new(&[1], 0);
    let mut survey = Survey::new(&[]);
    let facts =
        NodeFacts { connected: Some(true), stall: Some(Stall::Guard), ..NodeFacts::default() };
    survey.node(rig.state.node(FIRST).unwrap(), &facts);
    let cluster = survey.finish(&ClusterFacts::default());
    assert_eq!((cluster.verdict.health, cluster.nodes_stalled), (HealthState::Degraded, Some(1)));
    assert_eq!(cluster.alarms, ["1 node stalled"]);
    assert_eq!(cluster.findings[0].verdict.reason, "stalled: its guard does not answer");
}

#[test]
fn work_waits_for_a_busy_node_and_goes_to_a_stalled_one_only_if_no_other_suits() {
    let (mut rig, _) = frozen(&[8, 1]);
    rig.pass(33_000);
    rig.apply("small", job(1, array(4)));
    assert_eq!(rig.finish("small", 6_000).state(), RunState::Succeeded);
    rig.apply("web", service());
    rig.apply("large", job(2, array(1)));
    rig.apply("agent", Spec { kind: Kind::PerNode, ..service() });
    rig.pass(100);
    let nodes = ["stuck", "web", "large", "agent"].map(|name| nodes_of(&rig, name));
    assert_eq!(nodes, [vec![FIRST], vec![SECOND], vec![FIRST], vec![FIRST, SECOND]]);
}

#[test]
fn a_new_leader_knows_of_a_stall_at_once() {
    let (mut rig, _) = frozen(&[4, 1]);
    rig.pass(33_000);
    rig.fail_over(true);
    send(&mut rig, &NodeReport::default());
    rig.pass(20);
    assert_eq!(stall(&rig), Some(Stall::Daemon));
    rig.apply("next", job(1, array(2)));
    assert_eq!(rig.finish("next", 4_000).state(), RunState::Succeeded);
    assert_eq!(incidents(&rig), [Stalled]);
}

#[test]
fn slow_disconnected_embedded_or_progressing_workers_are_not_stalled() {
    type Situation = fn(&mut Rig);
    let situations: [(&str, Situation); 4] = [
        ("a slow preparation", |rig| {
            let worker = rig.workers.entry(FIRST).or_default();
            worker.refusal = Some(status(ReplicaState::Installing, ""));
        }),
        ("a lost connection", |rig| {
            rig.set_liveness(FIRST, Liveness::Suspect, Reason::LeaseExpired);
        }),
        ("a program that embeds the worker", |rig| {
            let mut inventory = rig.state.node(FIRST).unwrap().inventory.clone();
            inventory.as_mut().unwrap().attached.push("embedder".into());
            rig.commit(Command::NoteInventory { node_id: FIRST, inventory });
        }),
        ("a worker that is behind, and makes progress", |rig| {
            let revision = rig.state.assignments(FIRST).unwrap().revision();
            rig.apply("more", job(1, array(1)));
            send(rig, &NodeReport { revision, ..NodeReport::default() });
        }),
    ];
    for (name, arrange) in situations {
        let (mut rig, _) = frozen(&[4]);
        rig.pass(20_000);
        arrange(&mut rig);
        rig.pass(20_000);
        assert_eq!((stall(&rig), incidents(&rig)), (None, vec![]), "{name}");
    }
}

#[test]
fn a_pause_of_the_leader_stalls_nobody() {
    let (mut rig, _) = frozen(&[4]);
    rig.pass(2_000);
    rig.now += 600_000;
    rig.pass(2_000);
    assert_eq!(stall(&rig), None);
}

#[test]
fn the_replicas_of_a_silent_guard_stay_and_their_health_is_unknown() {
    for state in [ReplicaState::Healthy, ReplicaState::Starting] {
        let (mut rig, report) = serving();
        let mut silent = NodeReport { guard_silent: true, ..report.clone() };
        silent.replicas[0].state = state;
        send(&mut rig, &silent);
        rig.pass(600_000);
        assert_eq!((stall(&rig), health(&rig, "web")), (Some(Stall::Guard), HealthState::Unknown));
        assert_eq!(nodes_of(&rig, "web"), [FIRST]);
        send(&mut rig, &report);
        assert_eq!((stall(&rig), health(&rig, "web")), (None, HealthState::Ok));
    }
}

#[test]
fn a_silent_daemon_is_stalled_without_a_new_assignment() {
    let (mut rig, report) = serving();
    send(&mut rig, &NodeReport { daemon_silent: true, ..report.clone() });
    rig.pass(600_000);
    assert_eq!((stall(&rig), health(&rig, "web")), (Some(Stall::Daemon), HealthState::Unknown));
    assert_eq!(nodes_of(&rig, "web"), [FIRST]);
    send(&mut rig, &report);
    assert_eq!((stall(&rig), health(&rig, "web")), (None, HealthState::Ok));
}

#[test]
fn each_deferred_deletion_is_one_event_across_failovers() {
    let (mut rig, mut report) = serving();
    for folder in ["/tmp/a", "/tmp/b"] {
        let deletion = DeferredDeletion { folder: folder.into(), mount: format!("{folder}/in") };
        report.deferred_deletions.push(deletion);
        for _ in 0..2 {
            send(&mut rig, &report);
            rig.pass(25_000);
            rig.fail_over(true);
        }
    }
    assert_eq!(incidents(&rig), [DeletionDeferred, DeletionDeferred]);
    let detail = &rig.state.incidents().last().unwrap().detail;
    assert_eq!(detail, "/tmp/b will be deleted once /tmp/b/in is unmounted");
}

#[test]
fn a_start_that_a_stalled_worker_misses_is_made_elsewhere() {
    let mut rig = Rig::new(&[2, 2], 0);
    rig.tick();
    rig.workers.remove(&FIRST);
    rig.apply("web", service());
    assert_eq!(nodes_of(&rig, "web"), [FIRST]);
    rig.pass(90_000);
    assert_eq!(nodes_of(&rig, "web"), [SECOND]);
}

#[test]
fn an_update_is_neither_held_nor_rolled_back_for_a_stalled_worker() {
    let (mut rig, _) = serving();
    let mut spec = service();
    spec.env.insert("TAG".into(), "new".into());
    spec.update.healthy_within_ms = 60_000;
    rig.apply("web", spec);
    rig.pass(33_000);
    assert_eq!(stall(&rig), Some(Stall::Daemon));
    rig.pass(200_000);
    let web = rig.state.service("web").unwrap().clone();
    assert_eq!((web.rollout.target(), web.rollout.failures), (2, 0), "{web:#?}");
    rig.workers.insert(FIRST, Worker::default());
    rig.pass(30_000);
    let web = rig.state.service("web").unwrap();
    assert_eq!((web.rollout.target(), web.rollout.phase), (2, Phase::Done), "{web:#?}");
    assert_eq!(nodes_of(&rig, "web"), [SECOND]);
}

#[test]
fn guard_death_is_one_event_across_failovers() {
    let (mut rig, mut report) = serving();
    let death = GuardDeath { count: 1, pid: 77, replicas: 1 };
    report.guard_death = Some(death);
    for _ in 0..2 {
        send(&mut rig, &report);
        rig.pass(12_000);
        rig.fail_over(true);
    }
    rig.commit(Command::NoteIncident { node_id: FIRST, incident: Incident::GuardDied(death) });
    assert_eq!(incidents(&rig), [GuardDied]);
}

#[test]
fn a_guard_that_keeps_dying_is_an_alarm_with_few_events_and_no_fault_of_the_version() {
    let (mut rig, mut report) = serving();
    for count in 1..=49 {
        report.guard_death = Some(GuardDeath { count, pid: count, replicas: 1 });
        report.replicas[0].restarts = count;
        send(&mut rig, &report);
        rig.pass(200);
    }
    assert_eq!(health(&rig, "web"), HealthState::Down);
    assert!(rig.planner.fleet().view.exits.is_empty());
    rig.pass(30_000);
    assert_eq!(incidents(&rig), [GuardDied, GuardDied]);
    assert!(rig.state.incidents().last().unwrap().detail.ends_with(": 49"));
}
