//! Tests of a fleet on several servers, at a hundredth of the size that `make test-slow` runs.

use zlayer_sim::{FleetSettings, FleetSummary, FleetWorld};

fn run(settings: FleetSettings) -> FleetSummary {
    FleetWorld::new(settings).run().unwrap_or_else(|failure| panic!("{failure}"))
}

#[test]
fn services_survive_the_failovers_of_seven_servers() {
    // The connection limit is such that the fleet needs exactly five servers.
    let summary = run(FleetSettings { connections_max: 200, ..FleetSettings::new(1, 1_000, 7) });
    assert_eq!((summary.leaders, summary.servers_killed), (5, 8));
    assert_eq!((summary.replicas, summary.sessions_max), (1_000, 200));
    assert!(summary.reconnects > 500 && summary.powered_off > 0, "{summary}");
}

#[test]
fn a_seed_gives_the_same_fleet_again() {
    let run_seed = |seed| run(FleetSettings::new(seed, 200, 3));
    assert_eq!(run_seed(1), run_seed(1));
    assert_ne!(run_seed(1), run_seed(2));
}

#[test]
fn workers_expire_if_the_remaining_servers_lack_capacity() {
    let settings = FleetSettings { connections_max: 70, ..FleetSettings::new(1, 200, 3) };
    let failure = FleetWorld::new(settings).run().err();
    assert_eq!(failure.map(|failure| failure.invariant), Some("false_expiry"));
}
