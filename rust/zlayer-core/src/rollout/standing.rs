//! The one definition of whether a replica serves. The stop rule, health verdicts, tables and
//! metrics all use it.

use serde::{Deserialize, Serialize};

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

/// How far a replica can be relied on. The worst comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// The replica is starting, unhealthy, in a crash loop, stopping or has ended.
    Down,
    /// The worker's last report on the replica may be out of date.
    Unknown,
    /// The replica serves, but has not done so for `update.healthy_for`. It may be about to exit.
    Trial,
    /// The replica has served for `update.healthy_for`.
    Proven,
}

impl Standing {
    /// Decide how far a replica can be relied on.
    ///
    /// # Arguments
    /// * `is_in_doubt` - the replica's worker is lost, out of contact or stalled.
    /// * `is_crash_looping` - the replica keeps exiting. Without a probe, it is reported as healthy
    ///   between two exits.
    /// * `trial_ms` - how long the replica has to be healthy to be proven.
    pub fn judge(
        stage: Stage,
        is_in_doubt: bool,
        is_crash_looping: bool,
        trial_ms: u64,
        now: MonoMs,
    ) -> Self {
        match stage {
            Stage::Failed | Stage::Stopping { .. } => Self::Down,
            _ if is_in_doubt => Self::Unknown,
            Stage::Starting | Stage::Unhealthy { .. } => Self::Down,
            Stage::Healthy { .. } if is_crash_looping => Self::Down,
            Stage::Healthy { since } if now.since(since) < trial_ms => Self::Trial,
            Stage::Healthy { .. } => Self::Proven,
        }
    }
}

/// How far a worker has fetched and installed a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Preparation {
    /// The worker is preparing the version, or retrying after a fault that is not the version's.
    UnderWay,
    /// The version can start at once.
    Ready,
    /// The version is at fault.
    Failed,
}

/// What is to blame for a replica that does not run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Cause {
    /// The version. The failure counts towards `max_failures`.
    #[default]
    Version,
    /// The node. The replica is retried there for a while, and then elsewhere.
    Node,
    /// Neither: a transient fault, such as a port collision. The replica is retried immediately.
    Passing,
}
