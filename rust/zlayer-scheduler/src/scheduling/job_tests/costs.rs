//! Tests that the planner reconciles only the services that a change affects.

use zlayer_core::command::{Command, Outcome};
use zlayer_core::record::NodeId;
use zlayer_core::service::{Run, ServiceVerb, Spec};
use zlayer_core::time::MonoMs;

use super::rig::Rig;
use crate::scheduling::{NodeReport, ReplicaState};
use crate::verdict::{Tallies, Tally};

fn apply(replicas: u32) -> ServiceVerb {
    let mut spec = Box::new(Spec::new(Run::Exec(vec!["serve".into()])));
    spec.update.healthy_for_ms = 0;
    ServiceVerb::Apply { replicas: Some(replicas), spec }
}

/// Make a cluster of this many nodes, on which the services `a`, `b` and `c` have all their
/// replicas.
fn settled(nodes: usize, replicas: u32) -> Rig {
    let mut rig = Rig::new(&vec![1; nodes], 0);
    rig.tick();
    for name in ["a", "b", "c"] {
        rig.request(name, apply(replicas)).unwrap();
    }
    rig.pass(600);
    rig
}

fn first_node(rig: &Rig) -> NodeId {
    *rig.workers.keys().next().unwrap()
}

/// Reconcile the due services, up to this total weight, and return their names. Nothing is
/// committed.
fn reconcile_due(rig: &mut Rig, budget: usize) -> Vec<String> {
    let now = MonoMs(rig.now);
    rig.planner.follow(&rig.state, now);
    let drafts = rig.planner.take_some_due(&rig.state, now, budget);
    let names = drafts.iter().map(|draft| draft.service.name.clone()).collect();
    for draft in drafts {
        rig.proposed.extend(rig.planner.decide(draft, now));
    }
    assert_eq!(rig.planner.check_indexes(), Ok(()));
    names
}

fn send(rig: &mut Rig, node: NodeId, report: NodeReport) -> Vec<String> {
    rig.planner.take_reports(&rig.state, MonoMs(rig.now), &[(node, report.packed())]);
    reconcile_due(rig, usize::MAX)
}

#[test]
fn report_reconciles_only_the_services_that_it_changes() {
    let mut rig = settled(2, 4);
    let node = first_node(&rig);
    let healthy = rig.report_of(node);
    assert!(send(&mut rig, node, healthy.clone()).is_empty());
    assert!(rig.planner.fleet().statuses.is_empty());

    let mut sick = healthy.clone();
    sick.replicas[0].state = ReplicaState::Unhealthy;
    assert_eq!(send(&mut rig, node, sick.clone()), ["a"]);
    assert!(send(&mut rig, node, sick).is_empty());
    assert_eq!(send(&mut rig, node, healthy.clone()), ["a"]);

    // A replica that is missing from a report has ended.
    let mut short = healthy;
    let fence = short.replicas.pop().unwrap().fence;
    assert_eq!(send(&mut rig, node, short), ["c"]);
    assert_eq!(rig.proposed.pop().unwrap().change.give_up, [fence]);
}

#[test]
fn repeated_report_is_processed_after_a_node_was_lost() {
    let mut rig = settled(2, 4);
    let node = first_node(&rig);
    let healthy = rig.report_of(node);
    let now = MonoMs(rig.now);
    let ready = |rig: &Rig| Tally::count(&rig.planner, rig.state.service("b").unwrap(), now).ready;
    rig.lose(node);
    assert_eq!(reconcile_due(&mut rig, usize::MAX), ["a", "b", "c"]);
    rig.revive(node);
    reconcile_due(&mut rig, usize::MAX);
    assert_eq!(ready(&rig), 2);
    assert_eq!(send(&mut rig, node, healthy), ["a", "b", "c"]);
    assert_eq!(ready(&rig), 4);
}

#[test]
fn a_packed_report_unpacks_to_the_same_replicas() {
    let mut rig = settled(1, 2);
    let mut report = rig.report_of(first_node(&rig));
    report.replicas[1].restarts = 1;
    report.replicas[4].detail = "the limit is not enforced".into();
    let mut packed = report.clone().packed();
    assert_eq!((packed.healthy.len(), packed.replicas.len()), (4, 2));
    packed.unpack();
    packed.replicas.sort_by_key(|status| status.fence);
    assert_eq!(packed, report);
    let json = serde_json::to_value(&packed).unwrap();
    assert!(json.get("healthy").is_none(), "earlier leaders refuse it");
}

#[test]
fn large_service_batches_its_reports_without_delaying_others() {
    let mut rig = settled(1, 1);
    rig.request("a", apply(300)).unwrap();
    rig.pass(400);
    let node = first_node(&rig);
    let mut report = rig.report_of(node);
    report.replicas[0].restarts = 1;
    assert_eq!(send(&mut rig, node, report.clone()), ["a"], "the first one is not delayed");
    report.replicas[0].restarts = 2;
    report.replicas[1].restarts = 1;
    assert_eq!(send(&mut rig, node, report), ["b"]);
    assert_eq!(rig.planner.next_reconcile_at(), Some(MonoMs(rig.now + 30)));
    rig.now += 30;
    assert_eq!(reconcile_due(&mut rig, usize::MAX), ["a"]);
}

#[test]
fn passes_with_a_small_budget_take_services_round_robin() {
    let mut rig = settled(2, 4);
    let node_id = first_node(&rig);
    let mut order = Vec::new();
    for cordoned in [true, false, true, false] {
        // Each time, all three become due again.
        rig.commit(Command::SetCordoned { node_id, cordoned });
        order.extend(reconcile_due(&mut rig, 1));
        assert!(rig.planner.next_reconcile_at().is_some_and(|at| at.0 <= rig.now));
    }
    assert_eq!(order, ["a", "b", "c", "a"]);
}

#[test]
fn concurrently_created_services_do_not_reconcile_others() {
    let mut rig = settled(2, 4);
    rig.propose("d", apply(2)).unwrap();
    rig.propose("e", apply(4)).unwrap();
    for decision in std::mem::take(&mut rig.proposed) {
        rig.commit(decision.command.clone());
        rig.planner.committed(&decision, &rig.state, MonoMs(rig.now));
    }
    assert_eq!(reconcile_due(&mut rig, usize::MAX), ["d", "e"]);
    for service in rig.state.services_after("") {
        for node in rig.workers.keys() {
            let expected =
                service.replicas().filter(|(_, replica)| replica.grant.node == *node).count();
            assert_eq!(rig.planner.fleet().fleet.replicas_on(service.id, *node) as usize, expected);
        }
    }
}

#[test]
fn node_removal_reconciles_only_its_services() {
    let mut rig = settled(3, 1);
    let node_id = first_node(&rig);
    rig.lose(node_id);
    assert_eq!(rig.commit(Command::RemoveNode { node_id, force: true }), Outcome::Done);
    assert_eq!(reconcile_due(&mut rig, usize::MAX), ["a"]);
    assert_eq!(rig.proposed.pop().unwrap().change.start.len(), 1);
}

#[test]
fn a_tally_is_kept_until_its_service_changes() {
    let mut rig = settled(2, 4);
    let mut tallies = Tallies::default();
    let mut counted = |rig: &Rig| {
        let is_counted = |name: &&str| {
            let service = rig.state.service(name).unwrap();
            let now = MonoMs(rig.now);
            let (tally, is_counted) = tallies.get(&rig.planner, service, now);
            assert_eq!(tally, Tally::count(&rig.planner, service, now));
            is_counted
        };
        ["a", "b", "c"].into_iter().filter(is_counted).collect::<Vec<_>>()
    };
    assert_eq!(counted(&rig), ["a", "b", "c"]);
    rig.pass(100);
    assert!(counted(&rig).is_empty());
    let node = first_node(&rig);
    let mut report = rig.report_of(node);
    report.replicas[0].state = ReplicaState::Unhealthy;
    rig.planner.take_reports(&rig.state, MonoMs(rig.now), &[(node, report)]);
    assert_eq!(counted(&rig), ["a"]);
}
