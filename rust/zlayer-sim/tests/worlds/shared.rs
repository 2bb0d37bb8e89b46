//! Tests of a cluster shared by projects: every invariant holds, and every planted bug is detected.

use zlayer_scheduler::reconcile::PlanBug;
use zlayer_sim::SharedWorld;

#[test]
fn every_invariant_holds_on_shared_clusters() {
    let run = |seed| SharedWorld::new(seed).run().unwrap_or_else(|failure| panic!("{failure}"));
    assert!(
        (1..=40).chain([50, 255, 423, 1_677]).map(run).map(|world| world.preempted).sum::<u64>()
            > 100
    );
}

#[test]
fn every_planted_bug_is_detected_on_shared_clusters() {
    let planted = [
        (PlanBug::ProposalsNotCounted, "quota"),
        (PlanBug::QuotasNotLoaded, "quota"),
        (PlanBug::WeightsIgnored, "shares"),
        (PlanBug::UsageForgotten, "starvation"),
        (PlanBug::LanesNeverYield, "starvation"),
        (PlanBug::PassingOverIsFree, "starvation"),
        (PlanBug::UnusedLanesYield, "starvation"),
        (PlanBug::EqualsPreempted, "preemption"),
        (PlanBug::PreemptedInVain, "preemption"),
        (PlanBug::PreemptedAtOnce, "preemption"),
        (PlanBug::NeedsIgnored, "needs"),
    ];
    let is_missed = |(bug, invariant): &(PlanBug, &str)| {
        let mut failures =
            (1..=40).filter_map(|seed| SharedWorld::with_bug(seed, *bug).run().err());
        !failures.any(|failure| failure.invariant == *invariant)
    };
    assert_eq!(planted.into_iter().filter(is_missed).collect::<Vec<_>>(), []);
}

#[test]
fn backfill_never_delays_the_first_waiting_run() {
    let run =
        |seed| SharedWorld::new(seed).run_backfill().unwrap_or_else(|failure| panic!("{failure}"));
    assert!((1..=200).map(run).sum::<u64>() > 1_000, "few tasks have passed the large runs");
}

#[test]
fn every_planted_bug_of_backfill_is_detected() {
    let planted = [
        (PlanBug::BackfillOverruns, "backfill"),
        (PlanBug::BackfillGoesOn, "backfill"),
        (PlanBug::EqualsBackfill, "backfill"),
        (PlanBug::ReservationsNotAwaited, "backfill"),
        (PlanBug::UnknownEndsNotBooked, "backfill"),
        (PlanBug::ReservationStays, "expected start"),
    ];
    for (bug, invariant) in planted {
        let mut failures =
            (1..=200).filter_map(|seed| SharedWorld::with_bug(seed, bug).run_backfill().err());
        assert!(failures.any(|failure| failure.invariant == invariant), "{bug:?} is missed");
    }
}
