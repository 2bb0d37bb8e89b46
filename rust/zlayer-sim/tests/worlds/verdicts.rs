//! The simulator detects wrong verdicts. That the right ones pass is part of every world of `services.rs` and `jobs.rs`.

use zlayer_sim::{ServiceWorld, VerdictBug};

#[test]
fn every_planted_bug_in_a_verdict_is_detected() {
    for bug in VerdictBug::ALL {
        let mut worlds = (1..=60).map(|seed| ServiceWorld::new(seed).with_verdict_bug(bug).run());
        let failure =
            worlds.find_map(Result::err).unwrap_or_else(|| panic!("{bug:?} was not seen"));
        assert_eq!(failure.invariant, "verdicts", "{bug:?}: {failure}");
    }
}
