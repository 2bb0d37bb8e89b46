//! Timeouts for the step between fork and exec, which can block for ever on a hung file system.

use serde::{Deserialize, Serialize};

/// Time after which a start counts as slow, in milliseconds. This is far more than a container
/// takes on a busy machine.
pub(crate) const SLOW_MS: u64 = 3_000;

/// Time after which a start is killed, in milliseconds. An automount may take half of it.
pub(crate) const TIMEOUT_MS: u64 = 60_000;

/// Time after that kill until the replica stops waiting for the process, in milliseconds.
pub(crate) const ABANDON_MS: u64 = 1_000;

/// The start of a main process whose program does not run yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PendingStart {
    Fresh,
    /// A slow start, with what it is blocked on.
    Slow(String),
}
