//! Settings of a world.

use std::fmt;

use zlayer_lease::ttl::AdaptiveTtlConfig;

use crate::Ms;
use crate::planted_bug::PlantedBug;
use crate::rng::{SimRng, Stream};
use crate::scenario::Scenario;

/// Settings of a world. Equal settings produce identical runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// Seed of all random choices.
    pub seed: u64,
    /// Number of workers at the start.
    pub workers: u32,
    /// Simulated time, milliseconds.
    pub length_ms: Ms,
    /// Scenario: which faults happen.
    pub scenario: Scenario,
    /// Planted bug, if any.
    pub bug: Option<PlantedBug>,
}

impl Settings {
    /// Make settings of a mixed world without a planted bug.
    pub fn new(seed: u64, workers: u32, length_ms: Ms) -> Self {
        Self { seed, workers, length_ms, scenario: Scenario::Mix, bug: None }
    }

    /// Set the scenario.
    #[must_use]
    pub fn with_scenario(self, scenario: Scenario) -> Self {
        Self { scenario, ..self }
    }

    /// Plant a bug.
    #[must_use]
    pub fn with_bug(self, bug: PlantedBug) -> Self {
        Self { bug: Some(bug), ..self }
    }

    /// Return the TTL configuration. Large fleets and half of the small fleets use the defaults.
    /// The others get a lower cap and different bounds, so that long TTLs also occur with few
    /// workers.
    pub(crate) fn ttl_config(&self) -> AdaptiveTtlConfig {
        let default = AdaptiveTtlConfig::default();
        let mut rng = SimRng::new(self.seed ^ 0x5EED, Stream::Scenario);
        if self.workers > 1_000 || rng.once_in(2) {
            return default;
        }
        let cap = [1, 2, 5, 20][rng.below(4) as usize];
        // Keep the cap attainable: workers <= cap * max_ttl_secs, with a margin for later
        // enrolments.
        let longest = (self.workers + self.workers / 4) / cap + 10;
        AdaptiveTtlConfig {
            min_ttl_secs: rng.between(5, 10) as u32,
            max_ttl_secs: longest.max(60),
            grace_secs: rng.between(8, 12) as u32,
            max_heartbeats_per_second: cap,
            failover_ttl_secs: rng.between(60, 300) as u32,
        }
    }

    /// Return the shell command that runs this world again.
    pub fn command(&self) -> String {
        let Self { seed, workers, scenario, .. } = self;
        let (feature, bug) = match self.bug {
            Some(bug) => (" --features planted-bugs", format!(" --bug {}", bug.name())),
            None => ("", String::new()),
        };
        let length = match self.length_ms {
            ms if ms.is_multiple_of(3_600_000) => format!("--hours {}", ms / 3_600_000),
            ms => format!("--minutes {}", ms / 60_000),
        };
        format!(
            "cargo run --release -p zlayer-sim{feature} -- --seed {seed} --workers {workers} {length} --scenario {}{bug}",
            scenario.name()
        )
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, workers, length_ms, scenario, bug } = self;
        write!(
            f,
            "seed {seed}, {workers} workers, {} min, {}",
            length_ms / 60_000,
            scenario.name()
        )?;
        match bug {
            Some(bug) => write!(f, ", bug {}", bug.name()),
            None => Ok(()),
        }
    }
}
