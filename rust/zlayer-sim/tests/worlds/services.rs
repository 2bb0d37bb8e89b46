//! Tests of services on simulated fleets: every invariant holds, and every planted bug is detected.

use zlayer_scheduler::reconcile::PlanBug;
use zlayer_sim::{ServiceBug, ServiceSummary, ServiceWorld, TightSummary, TightWorld};

fn run(seed: u64) -> ServiceSummary {
    ServiceWorld::new(seed).run().unwrap_or_else(|failure| panic!("{failure}"))
}

#[test]
fn every_invariant_holds_in_every_world() {
    let summaries: Vec<_> = (1..=120).chain([476, 824, 1_299, 2_204, 3_663]).map(run).collect();
    let mean = |metric: fn(&ServiceSummary) -> u64| {
        summaries.iter().map(metric).sum::<u64>() / summaries.len() as u64
    };
    assert!(mean(|world| world.decisions) > 100);
    assert!(mean(|world| world.started) > 100);
    assert!(mean(|world| world.faults) > 50);
    assert!(mean(|world| world.leaders) > 5);
    assert!(mean(|world| world.restores) >= 1);
    assert!(summaries.iter().any(|world| world.rolled_back > 0));
}

#[test]
fn a_seed_gives_the_same_world_again() {
    assert_eq!(run(7), run(7));
    assert_ne!(run(7), run(8));
}

/// Each bug with the invariants that it may break.
const PLANTED: [(ServiceBug, &[&str]); 16] = [
    (ServiceBug::LeaseIgnored, &["one_owner"]),
    (ServiceBug::LeaseOverstated, &["one_owner"]),
    (ServiceBug::EndForetold, &["forgotten", "one_owner"]),
    (ServiceBug::NothingAdopted, &["one_owner", "convergence", "forgotten"]),
    (ServiceBug::StoppedOnAGuess, &["wanted"]),
    (ServiceBug::GuardDeathUnseen, &["convergence", "floor"]),
    (ServiceBug::ReportsOfOldLeader, &["convergence", "floor"]),
    (ServiceBug::RefusalUnheard, &["convergence"]),
    (ServiceBug::UnknownTakenForRefused, &["room", "convergence"]),
    (ServiceBug::StopsForgotten, &["convergence", "one_owner"]),
    (ServiceBug::StopsOneMore, &["floor", "convergence"]),
    (ServiceBug::PortGrantedTwice, &["room"]),
    (ServiceBug::UpdateSkipped, &["convergence"]),
    (ServiceBug::LossForetold, &["one_owner"]),
    (ServiceBug::BackupTrusted, &["one_owner"]),
    (ServiceBug::PredecessorIgnored, &["one_run"]),
];

#[test]
fn every_planted_bug_is_detected() {
    assert!(ServiceBug::ALL.iter().eq(PLANTED.iter().map(|(bug, _)| bug)));
    for (bug, invariants) in PLANTED {
        let mut worlds = (1..=40).map(|seed| ServiceWorld::new(seed).with_bug(bug).run());
        let first_failure = worlds.find_map(Result::err);
        let failure = first_failure.unwrap_or_else(|| panic!("{bug:?} was not seen"));
        assert!(invariants.contains(&failure.invariant), "{bug:?}: {failure}");
    }
}

/// Seeds that elect a new leader while slots are down, or in which several successors compete for
/// capacity.
const HARD_SEEDS: [u64; 8] = [407, 503, 640, 683, 738, 912, 972, 1_254];

#[test]
fn every_invariant_holds_on_tight_fleets() {
    let run = |seed| TightWorld::new(seed).run().unwrap_or_else(|failure| panic!("{failure}"));
    let summaries: Vec<_> = (1..=300).chain(HARD_SEEDS).map(run).collect();
    let sum = |metric: fn(&TightSummary) -> u64| summaries.iter().map(metric).sum::<u64>();
    assert!(sum(|world| world.updates) > 1_000);
    assert!(sum(|world| world.drains) > 300);
    assert!(sum(|world| world.compared) > 1_000);
}

#[test]
fn every_planted_bug_is_detected_on_tight_fleets() {
    for (bug, invariant) in [
        (PlanBug::OutgoingCounted, "spread"),
        (PlanBug::PredecessorKept, "blame"),
        (PlanBug::PredecessorStoppedEarly, "serving"),
        (PlanBug::UnhealthyMoveAwaited, "progress"),
        (PlanBug::VersionBlamed, "blame"),
    ] {
        let worlds = (1..=60).map(|seed| TightWorld::new(seed).with_bug(bug).run());
        let mut failures = worlds.filter_map(Result::err);
        assert!(failures.any(|failure| failure.invariant == invariant), "{bug:?} was not seen");
    }
}
