//! When a replica that ended is started again.

use serde::{Deserialize, Serialize};

use super::Chance;
use super::exit::Reason;

/// Which exits cause a replica to be restarted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RestartOn {
    /// Every exit that was not requested.
    Always,
    /// Every unrequested exit, except with code 0.
    #[default]
    Failure,
    /// Never restart.
    Never,
}

impl RestartOn {
    /// Whether an end for `reason` is followed by a restart.
    pub(crate) const fn wants(self, reason: &Reason) -> bool {
        match self {
            Self::Always => true,
            Self::Failure => reason.is_failure(),
            Self::Never => false,
        }
    }
}

/// How restarts are spaced: the delay grows by `factor` up to a cap, and starts over after a good
/// run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct RestartPolicy {
    pub(crate) on: RestartOn,
    /// Milliseconds before the first restart.
    pub(crate) delay_ms: u64,
    /// What the delay is multiplied by after each further failure.
    pub(crate) factor: f64,
    /// The longest delay in milliseconds, before jitter.
    pub(crate) max_delay_ms: u64,
    /// The fraction by which a delay varies up or down, so that replicas that failed together do
    /// not restart together.
    pub(crate) jitter: f64,
    /// A run of at least this many milliseconds resets the backoff.
    pub(crate) reset_after_ms: u64,
    /// Number of consecutive restarts without a long enough run after which the replica stays
    /// ended; null for no limit.
    pub(crate) give_up_after: Option<u32>,
}

impl Default for RestartPolicy {
    fn default() -> Self {
        Self {
            on: RestartOn::Failure,
            delay_ms: 1_000,
            factor: 2.0,
            max_delay_ms: 60_000,
            jitter: 0.2,
            reset_after_ms: 600_000,
            give_up_after: None,
        }
    }
}

/// The number of consecutive failures since the last run that reset the backoff.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Backoff {
    pub(crate) streak: u32,
}

impl Backoff {
    /// The delay before the next start after a run of `ran_ms`; none when the policy gives up.
    pub(crate) fn next(
        &mut self,
        policy: &RestartPolicy,
        ran_ms: u64,
        chance: &mut Chance,
    ) -> Option<u64> {
        if ran_ms >= policy.reset_after_ms {
            self.streak = 0;
        }
        if policy.give_up_after.is_some_and(|limit| self.streak >= limit) {
            return None;
        }
        let grown = policy.delay_ms as f64 * policy.factor.powi(self.streak.min(1_000) as i32);
        let capped = grown.min(policy.max_delay_ms as f64);
        self.streak = self.streak.saturating_add(1);
        let jittered = capped * (1.0 + policy.jitter * (2.0 * chance.unit() - 1.0));
        Some(jittered.round() as u64)
    }
}
