#![allow(clippy::unwrap_used)] // A failed unwrap is a failed test.

use std::collections::BTreeSet;

use proptest::collection::vec;
use proptest::prelude::*;

use super::{Assignment, Desired, HISTORY_MAX, NodeAssignments, Update, UpdateError};
use crate::resources::Allocation;

fn item(fence: u64) -> Assignment {
    let grant = Allocation { node: 1_000, ports: vec![20_000], devices: Vec::new(), share: None };
    Assignment {
        fence,
        service: 1,
        slot: fence as u32,
        version: 1,
        grant,
        successor: None,
        lane: None,
        stopping: false,
        stop_cause: None,
    }
}

fn fences<'a>(items: impl Iterator<Item = &'a Assignment>) -> Vec<u64> {
    items.map(|item| item.fence).collect()
}

#[test]
fn a_resuming_worker_gets_a_delta() {
    let mut node = NodeAssignments::default();
    node.set(5, item(5));
    node.set(7, item(7));
    let mut worker = Desired::default();
    worker.apply(node.since(0).unwrap()).unwrap();
    assert_eq!(node.since(7), None);
    node.remove(8, &BTreeSet::from([5]));
    node.set(9, item(9));
    node.remove(10, &BTreeSet::from([9]));
    let from = 7;
    let to = 10;
    let removed = vec![5, 9];
    let update = node.since(7).unwrap();
    assert_eq!(update, Update::Delta { from, to, set: vec![], removed });
    worker.apply(update.clone()).unwrap();
    assert_eq!(fences(worker.items()), [7]);
    assert_eq!(worker.apply(update), Err(UpdateError::Gap { from: 7, has: 10 }));
}

#[test]
fn a_worker_that_missed_too_many_changes_gets_a_snapshot() {
    let mut node = NodeAssignments::default();
    for fence in 1..=HISTORY_MAX as u64 + 1 {
        node.set(fence, item(fence));
    }
    assert!(matches!(node.since(0), Some(Update::Snapshot { .. })));
    assert!(matches!(node.since(1), Some(Update::Delta { .. })));
    assert!(matches!(node.since(u64::MAX), Some(Update::Snapshot { .. })), "another history");
}

#[test]
fn the_plan_stops_unassigned_replicas_and_starts_missing_ones() {
    let mut worker = Desired::default();
    let stopping = Assignment { stopping: true, ..item(3) };
    worker.apply(Update::Snapshot { to: 9, set: vec![item(1), item(2), stopping] }).unwrap();
    let plan = worker.plan(&BTreeSet::from([1, 3, 8]));
    assert_eq!(plan.stop, [3, 8]);
    assert_eq!(fences(plan.start.iter()), [2]);
    assert_eq!(worker.plan(&BTreeSet::from([1, 2])), super::Plan::default());
}

#[test]
fn restored_assignments_have_no_earlier_history() {
    let mut node = NodeAssignments::restored(7, [item(3)]);
    assert_eq!(node.since(7), None);
    assert_eq!(node.since(6), Some(Update::Snapshot { to: 7, set: vec![item(3)] }));
    node.remove(9, &BTreeSet::from([3]));
    let removed = Update::Delta { from: 7, to: 9, set: vec![], removed: vec![3] };
    assert_eq!(node.since(7), Some(removed));
}

proptest! {
    #[test]
    fn any_worker_that_resumes_has_exactly_what_it_is_assigned(
        ops in vec((0..40_u64, any::<bool>(), 0..10_u8, 0..3_u64), 0..700),
    ) {
        let mut node = NodeAssignments::default();
        let mut worker = Desired::default();
        let mut revision = 0;
        let mut late = None;
        for (fence, is_set, delivery, step) in ops {
            revision += 1 + step;
            let before = node.items().count();
            if is_set {
                node.set(revision, item(fence));
            } else {
                node.remove(revision, &BTreeSet::from([fence]));
            }
            prop_assert!(node.items().count().abs_diff(before) <= 1);
            match delivery {
                // An update that arrives late, or twice, is applied completely or not at all.
                0 => late = node.since(worker.revision()),
                1 => if let Some(update) = late.clone() {
                    let before = worker.clone();
                    if worker.apply(update).is_err() {
                        prop_assert_eq!(&worker, &before);
                    }
                },
                2 => if let Some(update) = node.since(worker.revision()) {
                    if let Update::Delta { set, removed, .. } = &update {
                        prop_assert!(set.len() + removed.len() <= HISTORY_MAX);
                    }
                    worker.apply(update).unwrap();
                },
                _ => {}
            }
        }
        if let Some(update) = node.since(worker.revision()) {
            worker.apply(update).unwrap();
        }
        prop_assert_eq!(fences(worker.items()), fences(node.items()));
        prop_assert_eq!(worker.revision(), node.revision());
    }
}
