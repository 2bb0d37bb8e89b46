//! Random histories of faults. The control state checks after each entry that every task is in one
//! place.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use zlayer_core::job::{JobSpec, RunState, TaskEnd};

use super::rig::{Rig, array, gang, job};

#[derive(Debug, Clone)]
enum Fault {
    FailOver(bool),
    /// Lose a node, or bring it back.
    Toggle(u64),
    Drain(u64, bool),
    Undrain(u64),
}

fn fault() -> impl Strategy<Value = Fault> {
    let node = || 1_000..1_003u64;
    prop_oneof![
        any::<bool>().prop_map(Fault::FailOver),
        node().prop_map(Fault::Toggle),
        (node(), any::<bool>()).prop_map(|(node, force)| Fault::Drain(node, force)),
        node().prop_map(Fault::Undrain),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(28), ..ProptestConfig::default() })]

    #[test]
    fn every_run_ends_and_only_stopped_tasks_run_twice(
        faults in prop::collection::vec((0..400u64, fault()), 0..12),
        priorities in [-1..2i32, -1..2, -1..2],
    ) {
        let mut rig = Rig::new(&[2, 2, 3], 0);
        rig.program = Box::new(|start| {
            let fails = start.task % 7 == 1 && start.attempt == 1;
            (u64::from(start.task % 5) * 30, if fails { TaskEnd::Exit(1) } else { TaskEnd::Succeeded })
        });
        let jobs = [("first", 1, array(60)), ("gang", 2, gang(3)), ("last", 2, array(25))];
        for ((name, cores, spec), priority) in jobs.clone().into_iter().zip(priorities) {
            rig.apply(name, job(cores, JobSpec { priority, retries: 1, ..spec }));
        }
        let mut disturbed = BTreeSet::new();
        for (after_ms, fault) in faults {
            rig.pass(after_ms);
            match fault {
                Fault::FailOver(commits) => rig.fail_over(commits),
                Fault::Toggle(node) if rig.workers.contains_key(&node) => rig.lose(node),
                Fault::Toggle(node) => rig.revive(node),
                Fault::Drain(node, force) => rig.drain(node, true, force),
                Fault::Undrain(node) => rig.drain(node, false, false),
            }
            if let Fault::Toggle(node) | Fault::Drain(node, true) = fault {
                disturbed.insert(node);
            }
        }
        for node in 1_000..1_003 {
            rig.drain(node, false, false);
            if !rig.workers.contains_key(&node) {
                rig.revive(node);
            }
        }
        for (name, _, spec) in jobs {
            prop_assert_eq!(rig.finish(name, 30_000).state(), RunState::Succeeded);
let starts = rig.starts_of(name);
let mut again = BTreeSet::new();
            for start in starts.iter().rev() {
                let is_last = again.insert((start.task, start.attempt));
                prop_assert!(is_last || spec.gang || disturbed.contains(&start.node), "{:?}", start);
            }
            let succeeded = |task: u32| again.contains(&(task, 1 + u32::from(task % 7 == 1)));
            prop_assert!(spec.gang || (0..spec.count).all(succeeded));
        }
    }
}
