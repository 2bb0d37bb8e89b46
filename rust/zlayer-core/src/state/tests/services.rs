//! Tests of services in the log: conditions, fences, assignments and what a snapshot keeps of them.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::super::{RESUME_MARGIN, State};
use super::{Log, labels, redeem};
use crate::assignment::{Desired, Update};
use crate::command::{Command, Outcome, Refusal};
use crate::events::record::EventKind;
use crate::record::{Inventory, NodeId, PortRange};
use crate::resources::Allocation;
use crate::service::{Intent, NewReplica, Run, ServiceStep, ServiceVerb, Spec};
use crate::time::UnixMs;

/// A state at feature level 2 with two nodes.
fn log() -> Log {
    let mut log = Log::new();
    log.apply(Command::RaiseFeatureLevel { to: 2 });
    log.token(1, 100);
    log.enrol(1, 1);
    log.enrol(1, 2);
    log
}

fn apply(replicas: u32, word: &str) -> ServiceVerb {
    let spec = Spec::new(Run::Exec(vec![word.to_owned()]));
    ServiceVerb::Apply { replicas: Some(replicas), spec: Box::new(spec) }
}

fn start(slot: u32, version: u64, node: NodeId) -> NewReplica {
    NewReplica {
        slot,
        version,
        grant: Allocation { node, ports: Vec::new(), devices: Vec::new(), share: None },
    }
}

fn change(if_revision: u64, verb: Option<ServiceVerb>, step: ServiceStep) -> Command {
    Command::ChangeService { name: "web".into(), if_revision, verb, step: Box::new(step) }
}

fn written(outcome: Outcome) -> u64 {
    match outcome {
        Outcome::Written { revision } => revision,
        other => panic!("{other:?}"),
    }
}

#[test]
fn one_entry_declares_a_service_and_places_it() {
    let mut log = log();
    let step = ServiceStep {
        start: vec![start(0, 1, 1_000), start(1, 1, 1_001)],
        ..ServiceStep::default()
    };
    let by = Command::By {
        actor: "ada".into(),
        command: Box::new(change(0, Some(apply(2, "a")), step)),
    };
    let revision = written(log.apply(by));
    let service = log.state.service("web").unwrap();
    assert_eq!(
        (service.revision, service.wanted, service.versions[&1].by.as_str()),
        (revision, 2, "ada")
    );
    assert_eq!(
        service.replicas().map(|(slot, replica)| (slot, replica.fence)).collect::<Vec<_>>(),
        [(0, 1), (1, 2)]
    );
    assert_eq!(log.kinds()[3..], [EventKind::ServiceChanged, EventKind::ReplicasChanged]);
    assert_eq!(log.state.assigned_after(revision - 1), Some([1_000, 1_001].into()));
    assert_eq!(log.state.assigned_after(revision), Some([].into()));
    // A worker gets only its own assignments.
    let mut worker = Desired::default();
    worker.apply(log.state.assignments(1_001).unwrap().since(0).unwrap()).unwrap();
    assert_eq!(worker.items().map(|item| item.fence).collect::<Vec<_>>(), [2]);
    assert_eq!(worker.revision(), revision);
}

#[test]
fn a_change_that_was_decided_on_another_revision_does_nothing() {
    let mut log = log();
    let first = written(log.apply(change(0, Some(apply(1, "a")), ServiceStep::default())));
    let again = change(0, Some(apply(1, "a")), ServiceStep::default());
    let mismatch = Refusal::RevisionMismatch { key: "web".into(), revision: first };
    assert_eq!(log.refused(again), mismatch);
    let scale = Some(ServiceVerb::Scale { replicas: 5 });
    let second = written(log.apply(change(first, scale.clone(), ServiceStep::default())));
    assert_eq!(log.state.service("web").unwrap().wanted, 5);
    let mismatch = Refusal::RevisionMismatch { key: "web".into(), revision: second };
    assert_eq!(log.refused(change(first, scale, ServiceStep::default())), mismatch);
}

#[test]
fn a_node_that_runs_a_singleton_is_drained_before_it_is_removed() {
    let mut log = log();
    let spec = Spec { singleton: true, ..Spec::new(Run::Exec(vec!["a".into()])) };
    let verb = ServiceVerb::Apply { replicas: Some(1), spec: Box::new(spec) };
    let first = ServiceStep { start: vec![start(0, 1, 1_000)], ..ServiceStep::default() };
    let revision = written(log.apply(change(0, Some(verb), first)));
    let refusal = log.refused(Command::RemoveNode { node_id: 1_000, force: false });
    assert!(refusal.to_string().contains("1000 runs web, a singleton"), "{refusal}");
    let gone = ServiceStep { forget: vec![1], ..ServiceStep::default() };
    written(log.apply(change(revision, None, gone)));
    assert_eq!(log.apply(Command::RemoveNode { node_id: 1_000, force: false }), Outcome::Done);
}

#[test]
fn a_forced_removal_takes_a_singleton_from_its_node() {
    let mut log = log();
    let spec = Spec { singleton: true, ..Spec::new(Run::Exec(vec!["a".into()])) };
    let verb = ServiceVerb::Apply { replicas: Some(1), spec: Box::new(spec) };
    let first = ServiceStep { start: vec![start(0, 1, 1_000)], ..ServiceStep::default() };
    written(log.apply(change(0, Some(verb), first)));
    let forced = Command::RemoveNode { node_id: 1_000, force: true };
    assert_eq!(log.apply(forced), Outcome::Done);
    assert_eq!(log.state.service("web").unwrap().replicas().count(), 0);
}

#[test]
fn replicas_of_a_lost_node_are_not_given_up_once_it_is_back() {
    let mut log = log();
    let first = ServiceStep { start: vec![start(0, 1, 1_000)], ..ServiceStep::default() };
    let revision = written(log.apply(change(0, Some(apply(1, "a")), first)));
    let epoch = log.state.node(1_000).unwrap().epoch;
    let moved = |epoch| ServiceStep {
        lost: [(1_000, epoch)].into(),
        forget: vec![1],
        start: vec![start(0, 1, 1_001)],
        ..ServiceStep::default()
    };
    let busy = Refusal::ServiceBusy { name: "web".into() };
    assert_eq!(log.refused(change(revision, None, moved(epoch + 1))), busy);
    written(log.apply(change(revision, None, moved(epoch))));
}

#[test]
fn an_invalid_change_is_refused_as_a_whole() {
    let mut log = log();
    let verb = Some(ServiceVerb::Scale { replicas: 5 });
    let not_found = Refusal::ServiceNotFound { name: "web".into() };
    assert_eq!(log.refused(change(0, verb, ServiceStep::default())), not_found);
    let revision = written(log.apply(change(0, Some(apply(1, "a")), ServiceStep::default())));
    // The first replica can be started, the second can't: neither is.
    let stranger = [start(0, 1, 1_000), start(0, 1, 1_009)].into();
    let step = ServiceStep { start: stranger, ..ServiceStep::default() };
    assert_eq!(log.refused(change(revision, None, step)), Refusal::NodeNotFound { node_id: 1_009 });
    let step = ServiceStep { stop: vec![9], ..ServiceStep::default() };
    assert!(matches!(log.refused(change(revision, None, step)), Refusal::Invalid { .. }));
    let back = Some(ServiceVerb::RollBack { to: Some(7) });
    let refusal = log.refused(change(revision, back, ServiceStep::default()));
    assert!(matches!(refusal, Refusal::VersionNotFound { version: 7, .. }), "{refusal}");
}

#[test]
fn a_removed_service_goes_with_its_last_replica_and_its_name_is_free() {
    let mut log = log();
    let step = ServiceStep { start: vec![start(0, 1, 1_000)], ..ServiceStep::default() };
    let revision = written(log.apply(change(0, Some(apply(1, "a")), step)));
    let step = ServiceStep { stop: vec![1], ..ServiceStep::default() };
    let revision = written(log.apply(change(revision, Some(ServiceVerb::Remove), step)));
    assert_eq!(log.state.service("web").unwrap().intent, Intent::Remove);
    let refusal = log.refused(change(revision, Some(apply(1, "a")), ServiceStep::default()));
    assert!(refusal.to_string().contains("being removed"), "{refusal}");
    let step = ServiceStep { forget: vec![1], ..ServiceStep::default() };
    written(log.apply(change(revision, None, step)));
    assert!(log.state.service("web").is_none());
    assert_eq!(log.state.assignments(1_000).unwrap().items().count(), 0);
    written(log.apply(change(0, Some(apply(1, "b")), ServiceStep::default())));
    assert_eq!(log.state.service("web").unwrap().id, 2, "ids are not given twice");
}

#[test]
fn a_removed_node_takes_its_replicas_with_it() {
    let mut log = log();
    let step = ServiceStep {
        start: vec![start(0, 1, 1_000), start(1, 1, 1_001)],
        ..ServiceStep::default()
    };
    let revision = written(log.apply(change(0, Some(apply(2, "a")), step)));
    log.apply(Command::RemoveNode { node_id: 1_000, force: false });
    let service = log.state.service("web").unwrap();
    assert_eq!(service.replicas().map(|(slot, _)| slot).collect::<Vec<_>>(), [1]);
    assert!(service.revision > revision, "what was decided before does not fit any more");
}

#[test]
fn an_inventory_is_recorded_once_and_its_texts_are_checked() {
    let mut log = log();
    let ports = PortRange { first: 20_000, last: 20_099 };
    let inventory =
        Inventory { os: "linux".into(), cpu_millicores: 4_000, ports, ..Inventory::default() };
    let note = |inventory| Command::NoteInventory { node_id: 1_000, inventory: Some(inventory) };
    assert_eq!(log.apply(note(inventory.clone())), Outcome::Done);
    let events = log.events().len();
    assert_eq!(log.apply(note(inventory.clone())), Outcome::Done);
    assert_eq!(log.events().len(), events, "nothing is new");
    assert_eq!(log.state.node(1_000).unwrap().inventory, Some(inventory));
    let bad = Inventory { attached: vec!["b".into(), "a".into()], ..Inventory::default() };
    assert!(matches!(log.apply(note(bad)), Outcome::Refused { .. }));
    let bad = Inventory { os: "x\n".into(), ..Inventory::default() };
    assert!(matches!(log.refused(note(bad)), Refusal::Invalid { .. }));
}

#[test]
fn a_node_is_cordoned_and_labelled_by_operators() {
    let mut log = log();
    let events = log.events().len();
    for cordoned in [true, true, false] {
        log.apply(Command::SetCordoned { node_id: 1_000, cordoned });
        assert_eq!(log.state.node(1_000).unwrap().cordoned, cordoned);
    }
    let set = labels(&[("zone", "a"), ("rack", "7")]);
    log.apply(Command::SetLabels { node_id: 1_000, set, unset: Vec::new() });
    let set = labels(&[("zone", "b")]);
    log.apply(Command::SetLabels { node_id: 1_000, set, unset: vec!["rack".into()] });
    assert_eq!(log.state.node(1_000).unwrap().labels, labels(&[("zone", "b")]));
    let kinds: Vec<EventKind> = log.kinds().split_off(events);
    let changed = EventKind::LabelsChanged;
    assert_eq!(kinds, [EventKind::Cordoned, EventKind::Uncordoned, changed, changed]);
    assert_eq!(log.events().last().unwrap().detail, "zone=b, rack-");
    let bad = Command::SetLabels { node_id: 1_000, set: labels(&[("a b", "c")]), unset: vec![] };
    log.refused(bad);
    let gone = Refusal::NodeNotFound { node_id: 9 };
    assert_eq!(log.refused(Command::SetCordoned { node_id: 9, cordoned: true }), gone);
}

#[test]
fn a_drain_records_its_actor_and_reason() {
    let mut log = log();
    let drain = |reason: &str, force| {
        let node_id = 1_000;
        let reason = reason.to_owned();
        let command = Box::new(Command::SetDraining {
            node_id,
            draining: true,
            force,
            keep_serving: false,
            reason,
        });
        Command::By { actor: "ada".into(), command }
    };
    let events = log.events().len();
    // An identical request changes nothing, and a forced drain stays forced.
    for (reason, force) in
        [("disk", false), ("", false), ("disk", false), ("", true), ("fan", false)]
    {
        assert_eq!(log.apply(drain(reason, force)), Outcome::Done);
    }
    let details: Vec<_> =
        log.events().split_off(events).into_iter().map(|event| event.detail).collect();
    assert_eq!(details, ["disk", "at once: disk", "fan"]);
    let kept = log.state.node(1_000).unwrap().drain.clone().unwrap();
    assert_eq!((kept.by.as_str(), kept.reason.as_str(), kept.force), ("ada", "fan", true));
    log.refused(drain("two\nlines", false));
    log.refused(drain(&"x".repeat(241), false));
    let end = Command::SetDraining {
        node_id: 1_000,
        draining: false,
        force: false,
        keep_serving: false,
        reason: String::new(),
    };
    log.apply(end);
    assert_eq!(log.state.node(1_000).unwrap().drain, None);
}

#[test]
fn the_last_replica_of_each_slot_is_remembered() {
    let mut log = log();
    let step = |forget: &[u64], start: Vec<NewReplica>| ServiceStep {
        forget: forget.to_vec(),
        start,
        ..ServiceStep::default()
    };
    let both = vec![start(0, 1, 1_000), start(1, 1, 1_001)];
    let mut revision = written(log.apply(change(0, Some(apply(2, "a")), step(&[], both))));
    for (gone, node) in [(1, 1_001), (3, 1_000)] {
        revision =
            written(log.apply(change(revision, None, step(&[gone], vec![start(0, 1, node)]))));
    }
    written(log.apply(change(revision, None, step(&[2], Vec::new()))));
    let service = log.state.service("web").unwrap();
    let former: Vec<_> =
        service.former.iter().map(|replica| (replica.slot, replica.fence, replica.node)).collect();
    assert_eq!(former, [(0, 3, 1_001), (1, 2, 1_001)]);
}

#[test]
fn a_restored_backup_has_its_replicas_on_the_lost_workers() {
    let mut log = log();
    let step = ServiceStep { start: vec![start(0, 1, 1_000)], ..ServiceStep::default() };
    log.apply(change(0, Some(apply(3, "a")), step));
    let state = log.state.restored("zl-new".into(), UnixMs(log.now));
    state.check_invariants();
    let service = state.service("web").unwrap();
    assert_eq!((service.wanted, service.last_node(0)), (3, Some(1_000)));
    assert_eq!(
        service.replicas().map(|(_, replica)| replica.fence).collect::<Vec<_>>(),
        [RESUME_MARGIN + 2]
    );
}

#[test]
fn a_resumed_cluster_starts_its_replicas_once_more_where_they_are() {
    let mut log = log();
    let raft_addr = "a:1".to_owned();
    let api_addr = "a:2".to_owned();
    log.apply(Command::NoteServer { id: 1, raft_addr, api_addr, levels: None });
    let step = ServiceStep { start: vec![start(0, 1, 1_000)], ..ServiceStep::default() };
    log.apply(change(0, Some(apply(1, "a")), step));
    // A worker may have seen revisions after the backup. It must get a snapshot regardless.
    let seen = log.state.applied_index() + 5;
    let state = log.state.resumed(1, UnixMs(log.now)).unwrap();
    state.check_invariants();
    let service = state.service("web").unwrap();
    let replicas: Vec<_> =
        service.replicas().map(|(slot, replica)| (slot, replica.grant.node)).collect();
    assert_eq!(replicas, [(0, 1_000)]);
    for node in [1_000, 1_001] {
        let assigned = state.assignments(node).unwrap();
        let Some(Update::Snapshot { set, .. }) = assigned.since(seen) else {
            panic!("{assigned:?}")
        };
        let fences: Vec<_> = set.iter().map(|item| item.fence).collect();
        assert_eq!(fences, if node == 1_000 { vec![RESUME_MARGIN + 2] } else { vec![] });
    }
}

/// One random change of a service: what a confused leader could propose.
fn wild_change() -> impl Strategy<Value = (bool, Option<ServiceVerb>, ServiceStep)> {
    let verb = prop_oneof![
        3 => Just(None),
        2 => (0..4_u32, "[ab]").prop_map(|(replicas, word)| Some(apply(replicas, &word))),
        1 => (0..4_u32).prop_map(|replicas| Some(ServiceVerb::Scale { replicas })),
        1 => (-2..3_i32).prop_map(|by| Some(ServiceVerb::ScaleBy { by })),
        1 => proptest::sample::select(vec![
            ServiceVerb::Restart, ServiceVerb::Stop, ServiceVerb::Start, ServiceVerb::Pause,
            ServiceVerb::Resume, ServiceVerb::RollBack { to: None }, ServiceVerb::Remove,
        ]).prop_map(Some),
    ];
    let fences = || proptest::collection::vec(1..12_u64, 0..3);
    let starts = proptest::collection::vec(
        (0..4_u32, 1..4_u64, 1_000..1_003_u64)
            .prop_map(|(slot, version, node)| start(slot, version, node)),
        0..3,
    );
    let step = (fences(), fences(), starts).prop_map(|(forget, stop, start)| ServiceStep {
        replacements: [].into(),
        causes: Vec::new(),
        job: None,
        needs: Vec::new(),
        volumes: Vec::new(),
        lost: BTreeMap::new(),
        leave: Vec::new(),
        forget,
        stop,
        start,
        rollout: None,
        network: crate::service::NetworkStep::default(),
    });
    (proptest::bool::weighted(0.9), verb, step)
}

proptest! {
    #[test]
    fn any_history_keeps_the_promises_and_every_worker_can_follow(
        changes in proptest::collection::vec(wild_change(), 1..60),
        restart_at in 0..60_usize,
    ) {
        let mut log = log();
        let mut workers = [Desired::default(), Desired::default()];
        for (at, (fits, verb, step)) in changes.into_iter().enumerate() {
            let revision = log.state.service("web").map_or(0, |service| service.revision);
            let command = change(revision + u64::from(!fits), verb, step);
            // `apply` checks all invariants.
            let is_refused = matches!(log.apply(command), Outcome::Refused { .. });
            prop_assert!(fits || is_refused);
            if at == restart_at {
                let json = serde_json::to_vec(&log.state).unwrap();
                log.state = serde_json::from_slice::<State>(&json).unwrap();
                log.state.check_invariants();
            }
            for (node, worker) in (1_000..).zip(&mut workers) {
                let Some(assigned) = log.state.assignments(node) else { continue };
                if let Some(update) = assigned.since(worker.revision()) {
                    prop_assert!(update.to() <= log.index);
                    worker.apply(update).unwrap();
                }
                let wanted: Vec<_> = assigned.items().collect();
                prop_assert_eq!(worker.items().collect::<Vec<_>>(), wanted);
            }
        }
        let is_admitted = matches!(log.apply(redeem(1, 9)), Outcome::Redeemed { .. });
        prop_assert!(is_admitted);
    }
}
