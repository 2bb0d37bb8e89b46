//! How a service is updated.

use serde::{Deserialize, Serialize};

/// How a service is updated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct UpdatePolicy {
    /// Slots that are changed at a time, at least 1.
    pub parallel: u32,
    /// Which of a slot's two replicas comes first.
    pub order: Order,
    /// Time for which a new replica must be healthy before its slot counts as updated,
    /// milliseconds.
    pub healthy_for_ms: u64,
    /// Time within which a slot's new replica must become healthy, counted from the start of the
    /// slot's update, in milliseconds.
    pub healthy_within_ms: u64,
    /// Failures that are tolerated.
    pub max_failures: u32,
    /// What happens when there are more than `max_failures` failures.
    pub on_failure: OnFailure,
    /// Time that a replica has to stop before it is killed, milliseconds.
    pub stop_within_ms: u64,
    /// Time from a replica's removal from the endpoints until its stop signal, milliseconds.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub unready_first_ms: u64,
}

#[allow(clippy::trivially_copy_pass_by_ref)] // serde passes a reference.
fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl Default for UpdatePolicy {
    fn default() -> Self {
        Self {
            parallel: 1,
            order: Order::StartFirst,
            healthy_for_ms: 10_000,
            healthy_within_ms: 300_000,
            max_failures: 0,
            on_failure: OnFailure::Rollback,
            stop_within_ms: 60_000,
            unready_first_ms: 0,
        }
    }
}

/// Which of a slot's two replicas comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// The new replica is healthy before the old one is stopped.
    StartFirst,
    /// The old replica is gone before the new one is started.
    StopFirst,
}

/// What happens after too many failures.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum OnFailure {
    /// Return to the former version.
    Rollback,
    /// Change nothing until an operator decides.
    Hold,
}
