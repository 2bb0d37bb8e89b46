//! Tests of servers on a host that stalls: every invariant holds, and every planted bug is
//! detected.

use zlayer_sim::{StallBug, StallWorld};

#[test]
fn stalls_of_all_servers_cause_no_election_and_a_lost_leader_is_replaced() {
    for seed in 1..=200 {
        assert_eq!(StallWorld::new(seed, None).run(), Ok(()), "seed {seed}");
    }
}

#[test]
fn every_planted_bug_is_detected_among_stalls() {
    for (bug, invariant) in [
        (StallBug::RealTimeouts, "steady"),
        (StallBug::LeaseInRunningTime, "one_leader"),
        (StallBug::OwnPromise, "one_leader"),
    ] {
        let is_seen =
            (1..=200).any(|seed| StallWorld::new(seed, Some(bug)).run() == Err(invariant));
        assert!(is_seen, "{bug:?} was not seen");
    }
}
