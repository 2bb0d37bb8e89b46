//! Tests of crash loops and pending reasons on heterogeneous machines: every invariant holds, and
//! every planted bug is detected.

use zlayer_scheduler::reconcile::PlanBug;
use zlayer_sim::UnevenWorld;

#[test]
fn every_invariant_holds_on_uneven_fleets() {
    let run = |seed| UnevenWorld::new(seed).run().unwrap_or_else(|failure| panic!("{failure}"));
    // In the last two worlds, the reservation of a large run moves to another node.
    let summaries: Vec<_> = (1..=600).chain([2_164, 3_778]).map(run).collect();
    assert!(summaries.iter().filter(|world| world.rollback_ms > 0).count() > 100);
    assert!(summaries.iter().map(|world| world.reasons).sum::<u64>() > 5_000);
    assert!(summaries.iter().map(|world| world.failed_releases).sum::<u64>() > 100);
}

#[test]
fn every_planted_bug_is_detected_on_uneven_fleets() {
    for (bug, invariant) in [
        (PlanBug::ExitsIgnored, "rollback"),
        (PlanBug::FirstExitCounted, "blame"),
        (PlanBug::NodeNeverBlamed, "blame"),
        (PlanBug::NodeNeverBlamed, "leaves"),
        (PlanBug::HomeNotAwaited, "home"),
        (PlanBug::FirstNodeNamed, "nearest"),
        (PlanBug::BystandersNamed, "holders"),
        (PlanBug::ReleaseEndsEarly, "outcome"),
        (PlanBug::FailureOfReleaseIgnored, "outcome"),
    ] {
        let worlds = (1..=200).map(|seed| UnevenWorld::new(seed).with_bug(bug).run());
        let mut failures = worlds.filter_map(Result::err);
        assert!(failures.any(|failure| failure.invariant == invariant), "{bug:?} was not seen");
    }
}
