//! Tests that every invariant of the liveness simulation holds over a range of seeds.
#![allow(clippy::expect_used)] // A test fails by panicking.

use std::ops::RangeInclusive;

use zlayer_sim::{SCENARIOS, Scenario, Settings, Summary, World};

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;

/// Run a world in which every invariant must hold.
fn run(settings: Settings) -> Summary {
    World::new(settings).run().unwrap_or_else(|failure| panic!("{failure}"))
}

/// Run mixed worlds of two hours and check that faults, failovers and expiries happened in them.
fn run_mixed(seeds: RangeInclusive<u64>) {
    let summaries: Vec<_> = seeds.map(|seed| run(Settings::new(seed, 200, 2 * HOUR))).collect();
    let mean = |metric: fn(&Summary) -> u64| {
        summaries.iter().map(metric).sum::<u64>() / summaries.len() as u64
    };
    assert!(mean(|world| world.faults) > 200);
    assert!(mean(|world| world.suspects) > 200);
    assert!(mean(|world| world.unreachable) > 40);
    assert!(mean(|world| world.sleeps) > 1);
    assert!(mean(|world| world.boots) > 1);
    assert!(summaries.iter().any(|world| world.alarms > 0));
    assert!(summaries.iter().all(|world| world.kinds > 10));
}

#[test]
fn every_invariant_holds_in_a_hundred_mixed_worlds() {
    run_mixed(1..=100);
}

#[test]
fn every_invariant_holds_in_another_hundred_mixed_worlds() {
    run_mixed(101..=200);
}

#[test]
fn every_invariant_holds_in_every_scenario() {
    for scenario in SCENARIOS {
        for seed in 201..=220 {
            run(Settings::new(seed, 150, HOUR).with_scenario(scenario));
        }
    }
}

#[test]
fn every_invariant_holds_for_ten_thousand_workers_over_two_hours_of_all_faults() {
    let world = run(Settings::new(1, 10_000, 2 * HOUR));
    assert!(world.beats > 300_000 && world.faults > 10_000, "{world}");
    assert_eq!(world.kinds, 23, "every kind of fault was put in: {world}");
    assert!(world.sleeps > 0 && world.boots > 1 && world.suspects > 10_000, "{world}");
    assert_eq!(world.plan_peak, 50, "the cap is reached, and not exceeded");
    assert!(world.paced_peak <= 52, "{world}");
}

#[test]
fn ten_thousand_steady_workers_are_at_the_cap_and_nothing_else_happens() {
    let world = run(Settings::new(7, 10_000, HOUR).with_scenario(Scenario::Steady));
    let seconds = world.simulated_ms / 1_000;
    // Allow for 25 s of start-up, and for one hello per hour that replaces a heartbeat.
    assert!((45 * seconds..=50 * seconds).contains(&world.beats), "{world}");
    assert!(world.beats_peak <= 52 && world.plan_peak == 50, "{world}");
    assert_eq!((world.suspects, world.unreachable, world.faults), (0, 0, 0));
}

#[test]
fn ten_thousand_workers_that_all_lose_their_connections_come_back_within_the_spread_and_the_cap() {
    let world = run(Settings::new(3, 10_000, HOUR).with_scenario(Scenario::Storms));
    assert!(world.suspects > 10_000, "{world}");
    assert_eq!(world.unreachable, 0, "{world}");
    assert!(world.beats_peak <= 52 && world.plan_peak == 50, "{world}");
    // The target is 500 per second; the first reconnects come a little faster.
    assert!((450..=750).contains(&world.hellos_peak), "{world}");
}
