//! The time between making a process and the start of its program, which lasts for ever on a file system that hangs.

use serde::{Deserialize, Serialize};

/// Time after which a start counts as slow, in milliseconds. Chosen: far more than a container takes on a busy machine.
pub(crate) const SLOW_MS: u64 = 3_000;

/// Time after which a start is killed, in milliseconds. Chosen: an automatic mount may take half of it.
pub(crate) const TIMEOUT_MS: u64 = 60_000;

/// Time after that kill from which on the replica no longer waits for the process, in milliseconds.
pub(crate) const ABANDON_MS: u64 = 1_000;

/// The start of a main process whose program does not run yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PendingStart {
    Fresh,
    /// With what it waits for.
    Slow(String),
}
