//! What a verdict consists of.

use serde::Serialize;

/// The health of a service, job, run, node, server or cluster. Worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum HealthState {
    /// It does not work at all.
    Down,
    /// Its last update or run has failed.
    Failed,
    /// It works in part.
    Degraded,
    /// The cluster does not know.
    Unknown,
    /// It is changing as it was asked to.
    Updating,
    /// It is as it was declared.
    Ok,
    /// It was stopped on purpose.
    Stopped,
}

impl HealthState {
    /// Return the name that it has in JSON.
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
    /// Why, for people; may be empty if the health is `ok`.
    pub reason: String,
    /// Whether it counts against the cluster's health, and so makes `zlayerd status --check` fail.
    pub alarm: bool,
}

impl Verdict {
    /// Make the verdict `ok`, without a reason.
    pub const fn ok() -> Self {
        Self { health: HealthState::Ok, reason: String::new(), alarm: false }
    }

    /// Make a verdict that counts against the cluster's health.
    pub fn alarm(health: HealthState, reason: impl Into<String>) -> Self {
        Self { health, reason: reason.into(), alarm: true }
    }

    /// Make a verdict that does not count against the cluster's health.
    pub fn notice(health: HealthState, reason: impl Into<String>) -> Self {
        Self { health, reason: reason.into(), alarm: false }
    }

    /// Append a detail to the reason.
    #[must_use]
    pub fn with_detail(mut self, detail: Option<String>) -> Self {
        if let Some(detail) = detail {
            self.reason += if self.reason.is_empty() { "" } else { "; " };
            self.reason += &detail;
        }
        self
    }
}

/// Return `1 node` or `2 nodes`.
pub(super) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
