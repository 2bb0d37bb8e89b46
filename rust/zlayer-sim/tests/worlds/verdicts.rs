//! Tests that the simulator detects wrong health verdicts. Every world of `services.rs` and
//! `jobs.rs` checks that correct verdicts pass.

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
