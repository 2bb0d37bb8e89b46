//! Options of loads of changes that many watch.

use std::time::Duration;

use serde::Deserialize;

use super::fields::{default_seconds, default_value_bytes, seconds, value_bytes};
use super::swarm::SwarmOptions;
use crate::error::LoadError;

/// Most changes of a run: what a control state has room for.
const CHANGES_MAX: f64 = 100_000.0;

/// Workers that watch values and nodes.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WatchOptions {
    /// Workers with the grants `nodes:read` and `kv:rw:bench/`. The last of them don't watch: each is a change of a node when it
    /// joins.
    pub swarm: Box<SwarmOptions>,
    /// The changes.
    pub changes: ChangeOptions,
    /// Watch on plain gRPC connections, as clients do, and not on those of sessions. Default false.
    #[serde(default)]
    pub as_clients: bool,
}

/// Changes at a pace.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangeOptions {
    /// New values a second. Default 100.
    #[serde(default = "default_values_per_second")]
    pub values_per_second: f64,
    /// Changes of nodes a second; at etcd values under a prefix of their own. Default 10.
    #[serde(default = "default_nodes_per_second")]
    pub nodes_per_second: f64,
    /// How long there are changes. Default 10.
    #[serde(default = "default_seconds")]
    pub seconds: f64,
    /// Bytes of each value. Default 100.
    #[serde(default = "default_value_bytes")]
    pub value_bytes: usize,
    /// What has not been delivered so long after the last change is lost. Default 60.
    #[serde(default = "default_delivery_seconds")]
    pub delivery_seconds: f64,
    /// Processes whose CPU time and memory are read: all servers.
    pub server_pids: Vec<u32>,
}

fn default_values_per_second() -> f64 {
    100.0
}

fn default_nodes_per_second() -> f64 {
    10.0
}

fn default_delivery_seconds() -> f64 {
    60.0
}

impl WatchOptions {
    pub(super) fn check(&self) -> Result<(), LoadError> {
        self.swarm.check()?;
        self.changes.check()?;
        if self.changes.nodes() < self.swarm.workers {
            return Ok(());
        }
        Err(LoadError::Options(
            "workers: all of them join as changes, none is left to watch".into(),
        ))
    }
}

impl ChangeOptions {
    /// Check the ranges of the fields.
    ///
    /// # Errors
    /// [`LoadError::Options`] that names the field.
    pub fn check(&self) -> Result<(), LoadError> {
        seconds("seconds", self.seconds)?;
        seconds("delivery_seconds", self.delivery_seconds)?;
        value_bytes(self.value_bytes)?;
        for (field, rate) in [
            ("values_per_second", self.values_per_second),
            ("nodes_per_second", self.nodes_per_second),
        ] {
            if !(0.0..=CHANGES_MAX).contains(&(rate * self.seconds.max(1.0))) {
                let why = format!(
                    "{field}: {rate} makes more than {CHANGES_MAX} changes, or less than 0"
                );
                return Err(LoadError::Options(why));
            }
        }
        if self.server_pids.is_empty() {
            return Err(LoadError::Options("server_pids: is an empty list".into()));
        }
        Ok(())
    }

    /// Number of values that are written.
    pub(crate) fn values(&self) -> usize {
        (self.values_per_second * self.seconds) as usize
    }

    /// Number of nodes that change.
    pub(crate) fn nodes(&self) -> usize {
        (self.nodes_per_second * self.seconds) as usize
    }

    pub(crate) fn delivery_limit(&self) -> Duration {
        Duration::from_secs_f64(self.delivery_seconds)
    }
}
