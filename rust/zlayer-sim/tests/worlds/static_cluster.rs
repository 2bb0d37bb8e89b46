//! Tests of services in mode `static`: every invariant holds, and every planted bug is detected.

use zlayer_sim::{StaticBug, StaticSummary, StaticWorld};

fn run(seed: u64) -> StaticSummary {
    StaticWorld::new(seed).run().unwrap_or_else(|failure| panic!("{failure}"))
}

#[test]
fn every_invariant_holds_in_every_world() {
    let summaries: Vec<_> = (1..=40).map(run).collect();
    let mean = |metric: fn(&StaticSummary) -> u64| {
        summaries.iter().map(metric).sum::<u64>() / summaries.len() as u64
    };
    assert!(mean(|world| world.changes) > 100);
    assert!(mean(|world| world.conflicts) > 5);
    assert!(mean(|world| world.leaders) > 10);
    assert!(mean(|world| world.faults) > 30);
    assert!(mean(|world| world.started) > 50);
    assert!(summaries.iter().any(|world| world.agreed_ms > 1_000));
}

/// With the first three seeds, a returning node's first response is slower than its second. With
/// the last seed, the leader keeps making decisions.
#[test]
fn nodes_agree_in_time_with_the_regression_seeds() {
    for seed in [312, 436, 800, 519] {
        run(seed);
    }
}

#[test]
fn a_seed_gives_the_same_world_again() {
    assert_eq!(run(7), run(7));
    assert_ne!(run(7), run(8));
}

/// Each bug with the invariants that it may break.
const PLANTED: [(StaticBug, &[&str]); 6] = [
    (StaticBug::LeaderKept, &["same_leader"]),
    (StaticBug::AnybodyObeyed, &["obedience"]),
    (StaticBug::NothingRepaired, &["agreement"]),
    (StaticBug::OthersForgotten, &["agreement"]),
    (StaticBug::NothingSynced, &["agreement", "convergence"]),
    (StaticBug::ForeignRevision, &["convergence"]),
];

#[test]
fn every_planted_bug_is_detected() {
    assert!(StaticBug::ALL.iter().eq(PLANTED.iter().map(|(bug, _)| bug)));
    for (bug, invariants) in PLANTED {
        let mut worlds = (1..=40).map(|seed| StaticWorld::new(seed).with_bug(bug).run());
        let first_failure = worlds.find_map(Result::err);
        let failure = first_failure.unwrap_or_else(|| panic!("{bug:?} was not seen"));
        assert!(invariants.contains(&failure.invariant), "{bug:?}: {failure}");
    }
}
