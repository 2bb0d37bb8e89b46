//! The adaptive TTL: how long a worker may stay silent, as a function of the number of workers.
//!
//! The TTL grows with the fleet, so that all workers together send about
//! `max_heartbeats_per_second`. Compare Nomad's `RateScaledInterval` in `nomad/heartbeat.go`.

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Bounds of the TTL. All durations in whole seconds.
///
/// The fields are public, so a value can violate the rules of [`AdaptiveTtlConfig::new`]. Even then
/// no method panics, and the TTL is never 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "TtlOptions"))]
#[serde(try_from = "UncheckedConfig")]
pub struct AdaptiveTtlConfig {
    /// Shortest TTL.
    pub min_ttl_secs: u32,
    /// Longest TTL.
    pub max_ttl_secs: u32,
    /// How long a lease outlasts the worker's TTL.
    pub grace_secs: u32,
    /// Target heartbeat rate of the whole fleet; 0 selects the longest TTL.
    pub max_heartbeats_per_second: u32,
    /// Minimum lease that a new leader grants, regardless of the TTL.
    pub failover_ttl_secs: u32,
}

/// The fields of [`AdaptiveTtlConfig`] before they are checked.
#[derive(Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
struct UncheckedConfig {
    min_ttl_secs: u32,
    max_ttl_secs: u32,
    grace_secs: u32,
    max_heartbeats_per_second: u32,
    failover_ttl_secs: u32,
}

/// An invalid TTL configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum TtlConfigError {
    /// A TTL of 0 would expire every worker at once.
    #[error("min_ttl_secs must be at least 1, got 0")]
    MinIsZero,
    /// No TTL lies between the bounds.
    #[error("min_ttl_secs ({min}) is above max_ttl_secs ({max})")]
    MinAboveMax {
        /// `min_ttl_secs` as given.
        min: u32,
        /// `max_ttl_secs` as given.
        max: u32,
    },
}

impl AdaptiveTtlConfig {
    /// Creates a validated configuration. All durations are in seconds.
    ///
    /// # Errors
    /// [`TtlConfigError`] when the shortest TTL is 0 or above the longest.
    pub const fn new(
        min_ttl_secs: u32,
        max_ttl_secs: u32,
        grace_secs: u32,
        max_heartbeats_per_second: u32,
        failover_ttl_secs: u32,
    ) -> Result<Self, TtlConfigError> {
        if min_ttl_secs == 0 {
            return Err(TtlConfigError::MinIsZero);
        }
        if min_ttl_secs > max_ttl_secs {
            return Err(TtlConfigError::MinAboveMax { min: min_ttl_secs, max: max_ttl_secs });
        }
        Ok(Self {
            min_ttl_secs,
            max_ttl_secs,
            grace_secs,
            max_heartbeats_per_second,
            failover_ttl_secs,
        })
    }

    /// TTL for a fleet of `n_workers`, in seconds.
    ///
    /// This is `clamp(ceil(n_workers / max_heartbeats_per_second), min_ttl_secs,
    /// max_ttl_secs)`, or `max_ttl_secs` if the rate is 0. It never decreases as `n_workers` grows.
    #[must_use]
    pub fn compute_ttl(&self, n_workers: u64) -> u32 {
        let cap = u64::from(self.max_heartbeats_per_second);
        let ttl_secs = if cap == 0 { u64::MAX } else { n_workers.div_ceil(cap) };
        let ttl_secs = u32::try_from(ttl_secs).unwrap_or(u32::MAX);
        // `clamp` would panic if the public fields were set to min > max.
        ttl_secs.max(self.min_ttl_secs).min(self.max_ttl_secs).max(1)
    }

    /// [`Self::compute_ttl`] in milliseconds.
    #[must_use]
    pub fn ttl_ms(&self, n_workers: u64) -> u64 {
        u64::from(self.compute_ttl(n_workers)) * 1000
    }

    /// Grace in milliseconds.
    #[must_use]
    pub const fn grace_ms(&self) -> u64 {
        self.grace_secs as u64 * 1000
    }

    /// Returns the lease window in milliseconds that a new leader grants to a worker: the failover
    /// TTL, or the worker's last TTL plus grace if that is longer.
    #[must_use]
    pub fn failover_window_ms(&self, last_ttl_ms: u64) -> u64 {
        let failover = u64::from(self.failover_ttl_secs) * 1000;
        failover.max(last_ttl_ms.saturating_add(self.grace_ms()))
    }
}

impl Default for AdaptiveTtlConfig {
    /// A TTL of 10 s to 600 s, 10 s of grace, 50 heartbeats per second, and 300 s after a failover.
    /// Except for the upper bound, these are Nomad's defaults.
    fn default() -> Self {
        Self {
            min_ttl_secs: 10,
            max_ttl_secs: 600,
            grace_secs: 10,
            max_heartbeats_per_second: 50,
            failover_ttl_secs: 300,
        }
    }
}

impl Default for UncheckedConfig {
    fn default() -> Self {
        let AdaptiveTtlConfig {
            min_ttl_secs,
            max_ttl_secs,
            grace_secs,
            max_heartbeats_per_second,
            failover_ttl_secs,
        } = AdaptiveTtlConfig::default();
        Self {
            min_ttl_secs,
            max_ttl_secs,
            grace_secs,
            max_heartbeats_per_second,
            failover_ttl_secs,
        }
    }
}

impl TryFrom<UncheckedConfig> for AdaptiveTtlConfig {
    type Error = TtlConfigError;

    fn try_from(fields: UncheckedConfig) -> Result<Self, TtlConfigError> {
        Self::new(
            fields.min_ttl_secs,
            fields.max_ttl_secs,
            fields.grace_secs,
            fields.max_heartbeats_per_second,
            fields.failover_ttl_secs,
        )
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A failed unwrap is a failed test.

    use super::*;

    #[test]
    fn ttl_follows_the_fleet_between_its_bounds() {
        let config = AdaptiveTtlConfig::default();
        let cases = [
            (0, 10),
            (1, 10),
            (10, 10),
            (100, 10),
            (500, 10),
            (501, 11),
            (1_000, 20),
            (10_000, 200),
            (10_001, 201),
            (30_000, 600),
            (30_001, 600),
            (100_000, 600),
            (u64::MAX, 600),
        ];
        for (workers, ttl) in cases {
            assert_eq!(config.compute_ttl(workers), ttl, "{workers} workers");
            assert_eq!(config.ttl_ms(workers), u64::from(ttl) * 1000);
        }
    }

    #[test]
    fn a_cap_of_zero_gives_the_longest_ttl() {
        let config = AdaptiveTtlConfig::new(10, 600, 10, 0, 300).unwrap();
        assert_eq!(config.compute_ttl(0), 600);
        assert_eq!(config.compute_ttl(1_000_000), 600);
    }

    #[test]
    fn ttl_never_decreases_as_the_fleet_grows() {
        let config = AdaptiveTtlConfig::new(3, 77, 1, 7, 9).unwrap();
        let ttls: Vec<u32> = (0..2_000).map(|n| config.compute_ttl(n)).collect();
        assert!(ttls.is_sorted());
        assert_eq!((ttls[0], ttls[1_999]), (3, 77));
    }

    #[test]
    fn invalid_bounds_are_rejected_and_named() {
        assert_eq!(AdaptiveTtlConfig::new(0, 600, 10, 50, 300), Err(TtlConfigError::MinIsZero));
        let error = AdaptiveTtlConfig::new(11, 10, 10, 50, 300).unwrap_err();
        assert_eq!(error, TtlConfigError::MinAboveMax { min: 11, max: 10 });
        assert_eq!(error.to_string(), "min_ttl_secs (11) is above max_ttl_secs (10)");
        assert!(AdaptiveTtlConfig::new(10, 10, 0, 0, 0).is_ok());
    }

    #[test]
    fn invalid_public_fields_cause_no_panic() {
        let crossed =
            AdaptiveTtlConfig { min_ttl_secs: 9, max_ttl_secs: 3, ..AdaptiveTtlConfig::default() };
        assert_eq!(crossed.compute_ttl(5), 3);
        let zero =
            AdaptiveTtlConfig { min_ttl_secs: 0, max_ttl_secs: 0, ..AdaptiveTtlConfig::default() };
        assert_eq!(zero.compute_ttl(0), 1);
    }

    #[test]
    fn a_failover_window_covers_the_workers_current_lease() {
        let config = AdaptiveTtlConfig::default();
        assert_eq!(config.grace_ms(), 10_000);
        assert_eq!(config.failover_window_ms(20_000), 300_000);
        assert_eq!(config.failover_window_ms(290_000), 300_000);
        assert_eq!(config.failover_window_ms(600_000), 610_000);
        assert_eq!(config.failover_window_ms(u64::MAX), u64::MAX);
    }

    #[test]
    fn json_round_trips_and_is_checked() {
        let config = AdaptiveTtlConfig::new(5, 50, 2, 7, 70).unwrap();
        let json = serde_json::to_string(&config).unwrap();
        assert_eq!(serde_json::from_str::<AdaptiveTtlConfig>(&json).unwrap(), config);
        assert_eq!(
            serde_json::from_str::<AdaptiveTtlConfig>("{}").unwrap(),
            AdaptiveTtlConfig::default()
        );
        let result = serde_json::from_str::<AdaptiveTtlConfig>(r#"{"min_ttl_secs":0}"#);
        assert!(result.unwrap_err().to_string().contains("min_ttl_secs must be at least 1"));
        assert!(serde_json::from_str::<AdaptiveTtlConfig>(r#"{"min_ttl":1}"#).is_err());
    }
}
