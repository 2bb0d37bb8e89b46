//! Tests of the simulator itself: within a few seeds, each planted bug is detected by the invariant
//! that it violates.

use zlayer_sim::{PlantedBug, Scenario, Settings, World};

/// A planted bug, the worlds that should expose it, and the invariant that it violates.
struct Planted {
    name: &'static str,
    scenario: Scenario,
    workers: u32,
    seeds: u64,
    invariant: &'static str,
}

const fn planted(
    name: &'static str,
    scenario: Scenario,
    seeds: u64,
    invariant: &'static str,
) -> Planted {
    Planted { name, scenario, workers: 200, seeds, invariant }
}

/// Each number of seeds is several times the average that detection needs.
const PLANTED: [Planted; 22] = [
    planted("NoGrace", Scenario::Mix, 3, "early_expiry"),
    planted("NoShift", Scenario::Pauses, 4, "early_expiry"),
    planted("NoDrainHold", Scenario::Mix, 3, "doubt"),
    planted("OldDisconnectHonoured", Scenario::Mix, 3, "suspicion"),
    planted("PacerOff", Scenario::Mix, 3, "pacing"),
    planted("PlainFailoverWindow", Scenario::Failovers, 10, "failover"),
    planted("OldSessionRenews", Scenario::Mix, 3, "one_session"),
    planted("RefusalTakenForCommit", Scenario::Churn, 5, "record"),
    planted("NoSecondLook", Scenario::Mix, 3, "doubt"),
    planted("SleepUnnoticed", Scenario::Pauses, 4, "early_expiry"),
    planted("NoExpiryHold", Scenario::Silences, 12, "expiry_hold"),
    planted("StuckExpiryHold", Scenario::Silences, 10, "expiry_hold"),
    planted("NoReconnectWindow", Scenario::Failovers, 4, "failover"),
    Planted {
        name: "NoReconnectSpread",
        scenario: Scenario::Storms,
        workers: 3_000,
        seeds: 2,
        invariant: "pacing",
    },
    planted("NoDamping", Scenario::Churn, 4, "damping"),
    planted("SlowTicks", Scenario::Silences, 3, "late_expiry"),
    planted("CloseNotReported", Scenario::Mix, 3, "suspicion"),
    planted("ProposalForgotten", Scenario::Mix, 4, "record"),
    planted("AnswerAwaited", Scenario::Mix, 4, "false_down"),
    planted("LateAnswerTrusted", Scenario::Churn, 12, "false_down"),
    planted("RefusalBelieved", Scenario::Lossy, 60, "false_down"),
    planted("CommitLost", Scenario::Failovers, 4, "replay"),
];

fn assert_detected(planted: &Planted) {
    let Planted { name, scenario, workers, seeds, invariant } = *planted;
    let bug = PlantedBug::named(name).unwrap_or_else(|| panic!("there is no bug {name}"));
    for seed in 1..=seeds {
        let settings =
            Settings::new(seed, workers, 2 * 3_600_000).with_scenario(scenario).with_bug(bug);
        let Err(failure) = World::new(settings).run() else { continue };
        assert_eq!(failure.violation.invariant, invariant, "{failure}");
        return;
    }
    panic!("{name} was not seen in {seeds} worlds");
}

#[test]
fn every_planted_bug_has_a_test_case() {
    let mut known_bugs: Vec<_> = PlantedBug::all().into_iter().map(PlantedBug::name).collect();
    let mut tested_bugs: Vec<_> = PLANTED.iter().map(|planted| planted.name.to_owned()).collect();
    known_bugs.sort_unstable();
    tested_bugs.sort_unstable();
    assert_eq!(known_bugs, tested_bugs);
}

#[test]
fn every_bug_in_the_core_is_detected() {
    PLANTED[..8].iter().for_each(assert_detected);
}

#[test]
fn every_bug_outside_the_core_is_detected() {
    PLANTED[8..].iter().for_each(assert_detected);
}
