//! Tests of jobs and services together: every invariant holds, and every planted bug is detected.

use zlayer_sim::{JobBug, JobSummary, ServiceSummary, ServiceWorld};

fn run(seed: u64) -> ServiceSummary {
    ServiceWorld::with_jobs(seed, None).run().unwrap_or_else(|failure| panic!("{failure}"))
}

/// Seeds that have found bugs. Any change to the planner's decisions changes these worlds, so they
/// do not replace the core's regression tests.
const HARD_SEEDS: [u64; 9] = [30, 80, 134, 214, 523, 616, 624, 791, 818];

#[test]
fn every_invariant_holds_in_every_world() {
    let summaries: Vec<_> = (1..=24).chain(HARD_SEEDS).map(run).collect();
    let count = summaries.len() as u64;
    assert!(summaries.iter().map(|world| world.faults).sum::<u64>() > 50 * count);
    assert!(summaries.iter().map(|world| world.leaders).sum::<u64>() > 5 * count);
    assert!(summaries.iter().map(|world| world.restores).sum::<u64>() >= count);
    let jobs = || summaries.iter().flat_map(|world| &world.jobs);
    let mean = |metric: fn(&JobSummary) -> u64| jobs().map(metric).sum::<u64>() / count;
    assert!(mean(|jobs| jobs.tasks) > 2_000);
    assert!(mean(|jobs| jobs.failed) > 50);
    assert!(mean(|jobs| jobs.returned) > 50);
    assert!(mean(|jobs| jobs.gangs) > 5);
    assert!(mean(|jobs| jobs.instants) > 20);
    assert!(mean(|jobs| jobs.missed) > 1);
}

#[test]
fn a_seed_gives_the_same_world_again() {
    assert_eq!(run(7), run(7));
}

/// Each bug with the invariant that has to detect it.
const PLANTED: [(JobBug, &str); 16] = [
    (JobBug::LostLaneGoesOn, "recorded_success"),
    (JobBug::ReturnTakenForSuccess, "recorded_success"),
    (JobBug::RecallUnanswered, "ends"),
    (JobBug::BackOffUnwatched, "ends"),
    (JobBug::GangStartedInPart, "whole_gang"),
    (JobBug::GangOutlivesMember, "whole_gang"),
    (JobBug::MemberRestarted, "whole_gang"),
    (JobBug::LanesNeverYield, "starvation"),
    (JobBug::ReservationsIgnored, "starvation"),
    (JobBug::InstantRepeated, "instants"),
    (JobBug::InstantDropped, "instants"),
    (JobBug::StopTakenForSuccess, "recorded_success"),
    (JobBug::TaskRestarted, "rising_fences"),
    (JobBug::PastIgnored, "rising_fences"),
    (JobBug::BrokenNodeUsed, "broken_node"),
    (JobBug::FailuresNotExcused, "broken_node"),
];

#[test]
fn every_planted_bug_is_detected() {
    assert!(JobBug::ALL.iter().eq(PLANTED.iter().map(|(bug, _)| bug)));
    let is_missed = |(bug, invariant): &(JobBug, &str)| {
        let worlds = (1..=90).map(|seed| ServiceWorld::with_jobs(seed, Some(*bug)).run());
        !worlds.filter_map(Result::err).any(|failure| failure.invariant == *invariant)
    };
    assert_eq!(PLANTED.into_iter().filter(is_missed).collect::<Vec<_>>(), []);
}
