//! Tests of services: changes that take several entries, and how often waiting services are
//! reconciled.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::command::Outcome;
use zlayer_core::record::{Liveness, NodeId, Reason};
use zlayer_core::rollout::Stage;
use zlayer_core::service::{Kind, Run, ServiceVerb, Spec};
use zlayer_core::time::MonoMs;

use super::rig::Rig;
use crate::reconcile::STARTS_MAX;
use crate::scheduling::{Decision, NodeReport, ReplicaState, ReplicaStatus};

const NODES: usize = 20;
/// A number of replicas whose starts fill two log entries and half of a third.
const LARGE: usize = STARTS_MAX * 5 / 2;

fn declare(rig: &mut Rig, program: &str, replicas: usize) {
    let spec = Box::new(Spec::new(Run::Exec(vec![program.into()])));
    rig.request("web", ServiceVerb::Apply { replicas: Some(replicas as u32), spec }).unwrap();
}

/// Make a cluster with a service so large that its starts take several log entries, of which only
/// the first is committed.
fn begun() -> Rig {
    let mut rig = Rig::new(&[1; NODES], 0);
    rig.tick();
    declare(&mut rig, "serve", LARGE);
    rig
}

fn decide(rig: &mut Rig) -> Option<Decision> {
    let now = MonoMs(rig.now);
    rig.planner.follow(&rig.state, now);
    let draft = rig.planner.take_due(&rig.state, now).pop()?;
    rig.planner.decide(draft, now)
}

/// Commit decisions until there are no more; return the nodes on which each started something.
fn finish(rig: &mut Rig) -> Vec<BTreeSet<NodeId>> {
    let mut entries = Vec::new();
    while let Some(decision) = decide(rig) {
        assert!(decision.change.start.len() <= STARTS_MAX);
        assert!(matches!(rig.commit(decision.command.clone()), Outcome::Written { .. }));
        rig.planner.committed(&decision, &rig.state, MonoMs(rig.now));
        entries.push(decision.change.start.iter().map(|new| new.grant.node).collect());
    }
    entries
}

/// Return the number of replicas on each node, and check that the planner holds no other places.
#[track_caller]
fn placed(rig: &Rig) -> BTreeMap<NodeId, usize> {
    let service = rig.state.service("web").unwrap();
    let mut counts: BTreeMap<NodeId, usize> = rig.workers.keys().map(|id| (*id, 0)).collect();
    for (_, replica) in service.replicas() {
        *counts.entry(replica.grant.node).or_default() += 1;
    }
    for (node, count) in &counts {
        assert_eq!(rig.planner.fleet().fleet.replicas_on(service.id, *node) as usize, *count);
    }
    counts
}

#[track_caller]
fn assert_even(rig: &Rig) {
    assert_eq!(placed(rig).into_values().collect::<Vec<_>>(), [LARGE / NODES; NODES]);
}

#[test]
fn each_node_gets_its_part_of_a_large_change_in_one_entry() {
    let mut rig = begun();
    assert_eq!(rig.state.assigned_nodes().count(), 8);
    assert_eq!(finish(&mut rig).iter().map(BTreeSet::len).collect::<Vec<_>>(), [8, 4]);
    assert_even(&rig);
}

#[test]
fn a_large_change_ends_evenly_after_a_refused_entry_a_reload_or_a_failover() {
    let disturbances: [fn(&mut Rig); 3] = [
        |rig| {
            let decision = decide(rig).unwrap();
            rig.planner.undone(&decision);
        },
        |rig| rig.planner.reload(),
        |rig| {
            rig.fail_over(false);
            rig.tick_workers();
        },
    ];
    for disturb in disturbances {
        let mut rig = begun();
        disturb(&mut rig);
        finish(&mut rig);
        assert_even(&rig);
    }
}

#[test]
fn a_request_during_a_large_change_frees_its_remaining_places() {
    let mut rig = begun();
    rig.request("web", ServiceVerb::Stop).unwrap();
    assert_eq!(placed(&rig).values().sum::<usize>(), STARTS_MAX);
    rig.pass(100);
    assert_eq!(placed(&rig).values().sum::<usize>(), 0);
}

#[test]
fn a_large_change_passes_over_a_node_that_is_drained_meanwhile() {
    let mut rig = begun();
    let last = *rig.workers.keys().next_back().unwrap();
    rig.drain(last, true, false);
    finish(&mut rig);
    let placed = placed(&rig);
    assert_eq!((placed[&last], placed.values().sum::<usize>()), (0, LARGE));
}

#[test]
fn a_failing_version_ends_a_large_change_even_during_a_commit() {
    let mut rig = begun();
    let decision = decide(&mut rig).unwrap();
    let first = rig.state.assigned_nodes().next().unwrap();
    let now = MonoMs(rig.now);
    let mut report = rig.report_of(first);
    report.replicas[0].state = ReplicaState::Ended;
    rig.planner.take_reports(&rig.state, now, &[(first, report)]);
    rig.commit(decision.command.clone());
    rig.planner.committed(&decision, &rig.state, now);
    assert!(finish(&mut rig).iter().all(BTreeSet::is_empty));
    assert!(placed(&rig).values().sum::<usize>() <= 2 * STARTS_MAX);
}

/// Let time pass without reports until the planner decides something. Return the elapsed time and
/// the number of reconciliations.
fn until_decision(rig: &mut Rig, longest_ms: u64) -> (u64, usize) {
    let begin = rig.now;
    let mut polls = 0;
    while rig.now - begin < longest_ms && decide(rig).is_none() {
        rig.now = rig.planner.next_reconcile_at().unwrap().0;
        polls += 1;
    }
    (rig.now - begin, polls)
}

/// Make a cluster whose service has one healthy replica; return its node too.
fn serving() -> (Rig, NodeId) {
    let mut rig = Rig::new(&[1, 1], 0);
    rig.tick();
    declare(&mut rig, "old", 1);
    rig.pass(11_000);
    let node = rig.state.assigned_nodes().next().unwrap();
    (rig, node)
}

#[test]
fn lost_replica_is_given_up_on_time_with_few_reconciliations() {
    let (mut rig, node) = serving();
    rig.lose(node);
    let due = rig.state.service("web").unwrap().spec(1).unwrap().given_up_after_ms().unwrap();
    let (took, polls) = until_decision(&mut rig, 2 * due);
    assert!((due..=due + 200).contains(&took), "{took} of {due}");
    assert!(polls as u64 <= due / 10_000 + 2, "{polls}");
}

#[test]
fn an_election_does_not_restart_the_wait_for_a_lost_node_except_for_a_singleton() {
    for (singleton, lost_ms, left_ms) in
        [(false, 100_000, 20_000), (false, 119_000, 5_000), (true, 100_000, 120_000)]
    {
        let mut rig = Rig::new(&[1, 1], 0);
        rig.tick();
        let mut spec = Spec { singleton, ..Spec::new(Run::Exec(vec!["serve".into()])) };
        spec.disconnect.stop_on_worker_after_ms = Some(1_000);
        rig.apply("web", spec);
        rig.pass(11_000);
        let node = rig.state.assigned_nodes().next().unwrap();
        rig.lose(node);
        rig.now += lost_ms;
        rig.fail_over(false);
        let (took, _) = until_decision(&mut rig, 200_000);
        assert!((left_ms..=left_ms + 200).contains(&took), "{took} of {left_ms}");
    }
}

#[test]
fn update_that_waits_for_a_silent_worker_is_reconciled_rarely() {
    let (mut rig, node) = serving();
    rig.workers.remove(&node);
    rig.set_liveness(node, Liveness::Suspect, Reason::ConnectionLost);
    declare(&mut rig, "new", 1);
    rig.pass(11_000);
    // Start counting right after a reconciliation.
    until_decision(&mut rig, 1);
    assert_eq!(until_decision(&mut rig, 1_000_000), (1_000_000, 100));

    // A node with new capacity does not trigger a reconciliation.
    rig.add_node(1, Some(4));
    let now = MonoMs(rig.now - 1);
    rig.planner.follow(&rig.state, now);
    assert!(rig.planner.take_due(&rig.state, now).is_empty());

    // The worker's return does trigger one, and its replica is gone.
    rig.revive(node);
    let revision = rig.state.assignments(node).unwrap().revision();
    let report = NodeReport { revision, ..NodeReport::default() };
    rig.planner.take_reports(&rig.state, now, &[(node, report)]);
    assert_eq!(decide(&mut rig).unwrap().change.give_up.len(), 1);
}

#[test]
fn a_per_node_service_returns_to_a_worker_that_was_shut_down() {
    let mut rig = Rig::new(&[1], 0);
    rig.tick();
    let node = *rig.workers.keys().next().unwrap();
    let leaving = NodeReport { draining: true, ..NodeReport::default() };
    rig.planner.take_reports(&rig.state, MonoMs(rig.now), &[(node, leaving)]);
    let mut spec = Spec::new(Run::Exec(vec!["serve".into()]));
    spec.kind = Kind::PerNode;
    rig.apply("edge", spec);
    assert!(finish(&mut rig).iter().all(BTreeSet::is_empty));

    rig.planner.take_reports(&rig.state, MonoMs(rig.now), &[(node, NodeReport::default())]);
    assert_eq!(decide(&mut rig).unwrap().change.start.len(), 1);
}

#[test]
fn report_counts_if_it_arrives_before_the_leader_has_applied_the_start() {
    for (is_replaced, lag_ms, counts) in
        [(false, 50, true), (true, 50, false), (false, 60_000, false)]
    {
        let mut rig = Rig::new(&[1], 0);
        rig.tick();
        let spec = Box::new(Spec::new(Run::Exec(vec!["serve".into()])));
        rig.propose("web", ServiceVerb::Apply { replicas: Some(1), spec }).unwrap();
        let decision = rig.proposed.pop().unwrap();
        let behind = rig.state.clone();
        rig.commit(decision.command.clone());
        let replica = rig.state.service("web").unwrap().replicas().next().unwrap().1.clone();
        let report = |state| {
            let fence = replica.fence;
            let detail = String::new();
            let status =
                ReplicaStatus { fence, state, restarts: 0, detail, cause: None, successor: None };
            let revision = rig.state.applied_index();
            let replicas = vec![status];
            (replica.grant.node, NodeReport { revision, replicas, ..NodeReport::default() })
        };
        let mut reports = vec![report(ReplicaState::Healthy)];
        reports.extend(is_replaced.then(|| report(ReplicaState::Unhealthy)));
        rig.planner.take_reports(&behind, MonoMs(rig.now), &reports);

        let now = MonoMs(rig.now + lag_ms);
        rig.planner.follow(&rig.state, now);
        rig.planner.committed(&decision, &rig.state, now);
        let stage =
            rig.planner.fleet().view.replicas.get(&replica.fence).map(|observed| observed.stage);
        assert_eq!(matches!(stage, Some(Stage::Healthy { .. })), counts, "{stage:?}");
    }
}
