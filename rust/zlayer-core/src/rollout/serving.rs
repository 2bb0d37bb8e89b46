//! The one definition of whether a replica serves. The stop rule, health verdicts, tables and
//! metrics all use it.

use crate::time::MonoMs;

/// Lifecycle stage of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// The replica was placed, and has not been healthy yet.
    Starting,
    /// Its probe succeeds, or it has none and runs.
    Healthy {
        /// When the replica became healthy.
        since: MonoMs,
    },
    /// The replica was healthy and no longer is, or it exited and is being restarted.
    Unhealthy {
        /// When the replica became unhealthy.
        since: MonoMs,
    },
    /// The replica exited and is not restarted.
    Failed,
    /// The replica was asked to stop.
    Stopping {
        /// When the replica started stopping.
        since: MonoMs,
    },
}

/// Whether a replica serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Serving {
    /// The replica is starting, unhealthy, in a crash loop, stopping or has ended.
    No,
    /// The worker's last report on the replica may be out of date.
    Unknown,
    /// The replica is healthy.
    Yes,
}

/// How far a replica can be relied on. The worst comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// The replica does not serve.
    Down,
    /// The worker's last report on the replica may be out of date.
    Unknown,
    /// The replica serves, but has not done so for `update.healthy_for`. It may be about to exit.
    Trial,
    /// The replica has served for `update.healthy_for`.
    Proven,
}

impl Serving {
    /// Decide whether a replica serves.
    ///
    /// # Arguments
    /// * `is_in_doubt` - the replica's worker is lost, out of contact or stalled.
    /// * `is_crash_looping` - the replica keeps exiting. Without a probe, it is reported as healthy
    ///   between two exits.
    pub fn judge(stage: Stage, is_in_doubt: bool, is_crash_looping: bool) -> Self {
        match stage {
            Stage::Failed | Stage::Stopping { .. } => Self::No,
            _ if is_in_doubt => Self::Unknown,
            Stage::Healthy { .. } if !is_crash_looping => Self::Yes,
            Stage::Healthy { .. } | Stage::Starting | Stage::Unhealthy { .. } => Self::No,
        }
    }
}
