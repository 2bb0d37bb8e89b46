//! The types of a verdict: a health state with its reason.

use serde::Serialize;
use zlayer_core::advice::{Advice, Explanation};

/// The health of a service, job, run, node, server or cluster. Worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum HealthState {
    /// Not working at all.
    Down,
    /// Its last update or run has failed.
    Failed,
    /// Working only in part.
    Degraded,
    /// The cluster does not know.
    Unknown,
    /// Changing as requested.
    Updating,
    /// Running as declared.
    Ok,
    /// Stopped on purpose.
    Stopped,
}

impl HealthState {
    /// Return the state's name in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::Failed => "failed",
            Self::Degraded => "degraded",
            Self::Unknown => "unknown",
            Self::Updating => "updating",
            Self::Ok => "ok",
            Self::Stopped => "stopped",
        }
    }
}

/// A health with its reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Verdict {
    /// The health, in one word.
    pub health: HealthState,
    /// Human-readable reason; may be empty if the health is `ok`.
    pub reason: String,
    /// Whether it counts against the cluster's health, and so makes `zlayerd status --check` fail.
    pub alarm: bool,
    /// The commands that the reason suggests; left out if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub advice: Vec<Advice>,
}

impl Verdict {
    /// Make the verdict `ok`, without a reason.
    pub const fn ok() -> Self {
        Self { health: HealthState::Ok, reason: String::new(), alarm: false, advice: Vec::new() }
    }

    /// Make a verdict that counts against the cluster's health.
    pub fn alarm(health: HealthState, reason: impl Into<String>) -> Self {
        Self { health, reason: reason.into(), alarm: true, advice: Vec::new() }
    }

    /// Make a verdict that does not count against the cluster's health.
    pub fn notice(health: HealthState, reason: impl Into<String>) -> Self {
        Self { health, reason: reason.into(), alarm: false, advice: Vec::new() }
    }

    /// Append a detail to the reason.
    #[must_use]
    pub fn with_detail(mut self, detail: Option<impl Into<Explanation>>) -> Self {
        if let Some(Explanation { text, advice }) = detail.map(Into::into) {
            self.reason += if self.reason.is_empty() { "" } else { "; " };
            self.reason += &text;
            self.advice.extend(advice);
        }
        self
    }

    /// Attach a command that the reason suggests.
    #[must_use]
    pub fn advising(mut self, advice: Advice) -> Self {
        self.advice.push(advice);
        self
    }
}

/// Return `1 node` or `2 nodes`.
pub(super) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
