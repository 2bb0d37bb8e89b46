//! Tests that equal settings produce the same trace, and different settings produce different
//! traces.

use zlayer_sim::{SCENARIOS, Scenario, Settings, Summary, World};

fn run(settings: Settings) -> Summary {
    let summary = World::new(settings).run().unwrap_or_else(|failure| panic!("{failure}"));
    Summary { took: std::time::Duration::ZERO, ..summary }
}

fn mixed(seed: u64) -> Settings {
    Settings::new(seed, 150, 3_600_000)
}

#[test]
fn a_seed_gives_the_same_trace_again() {
    for scenario in SCENARIOS {
        let settings = mixed(11).with_scenario(scenario);
        let first = run(settings.clone());
        assert_eq!(run(settings), first, "{}", scenario.name());
        assert!(first.facts > 10_000);
    }
}

#[test]
fn a_concurrent_world_does_not_change_the_trace() {
    let alone = run(mixed(12));
    let (other_seed, same_seed) = std::thread::scope(|scope| {
        let same_seed = scope.spawn(|| run(mixed(12)));
        (run(mixed(13)), same_seed.join())
    });
    assert_eq!(same_seed.ok(), Some(alone.clone()));
    assert_ne!(other_seed.hash, alone.hash);
}

#[test]
fn different_settings_give_different_traces() {
    let settings = [
        mixed(1),
        mixed(2),
        Settings { workers: 151, ..mixed(1) },
        mixed(1).with_scenario(Scenario::Steady),
        mixed(1).with_scenario(Scenario::Churn),
    ];
    let mut hashes: Vec<_> = settings.into_iter().map(|settings| run(settings).hash).collect();
    hashes.sort_unstable();
    hashes.dedup();
    assert_eq!(hashes.len(), 5);
}
