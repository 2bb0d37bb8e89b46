//! What `service ls` tells an operator about the service under test.

use zlayer_scheduler::verdict::HealthState;

use super::release::Release;

/// The service's declaration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Declared {
    /// The version that the replicas should run. A rollback lowers it.
    pub(super) version: u64,
    pub(super) release: Release,
    /// Number of replicas, or 0 for a `per_node` service.
    pub(super) replicas: u32,
    /// An operator has paused the update or the rollback, and it has not ended.
    pub(super) is_paused: bool,
}

/// The status that the cluster reports for the service. The promises compare it with the machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Status {
    pub(super) health: HealthState,
    /// The service counts against the health of the cluster.
    pub(super) is_alarm: bool,
    /// Number of replicas that are shown as ready.
    pub(super) ready: usize,
    /// `--wait` would return now.
    pub(super) is_done: bool,
}
