//! Whether other machines can reach the ports of a replica.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Shortest and longest time between two checks, in milliseconds.
const CHECK_MS: (u64, u64) = (200, 60_000);

/// Makes the guard report the ports that listen only on loopback addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ListeningPolicy {
    /// Name of the port that makes the replica unhealthy while it listens only on loopback.
    #[serde(default)]
    pub(crate) required: Option<String>,
}

/// Where a port is listened on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Nowhere,
    Loopback,
    Network,
}

/// What is known of the ports of one run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Listening {
    /// The ports that listen only on loopback addresses, by name.
    pub(crate) on_loopback: BTreeMap<String, u16>,
    /// When the ports are next checked; `None` once all are reachable from the network.
    pub(crate) check_at: Option<u64>,
}

impl Listening {
    /// Return the initial state of a run that starts now.
    pub(crate) fn begin(now: u64) -> Self {
        Self { on_loopback: BTreeMap::new(), check_at: Some(now + CHECK_MS.0) }
    }

    /// Build the state from a check's result. The longer the run has lasted, the later the next
    /// check is.
    pub(crate) fn from_scopes(
        now: u64,
        started: u64,
        ports: &BTreeMap<String, u16>,
        scopes: &BTreeMap<u16, Scope>,
    ) -> Self {
        let mut on_loopback = ports.clone();
        on_loopback.retain(|_, port| scopes.get(port) == Some(&Scope::Loopback));
        let wait = (now.saturating_sub(started) / 4).clamp(CHECK_MS.0, CHECK_MS.1);
        let is_settled = scopes.values().all(|scope| *scope == Scope::Network);
        Self { on_loopback, check_at: (!is_settled).then_some(now + wait) }
    }
}
