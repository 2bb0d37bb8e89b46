//! What `service ls` tells an operator about the service under test.

use zlayer_scheduler::verdict::HealthState;

use super::release::Release;

/// What the service is declared to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Declared {
    /// The version that its replicas should run. A rollback lowers it.
    pub(super) version: u64,
    pub(super) release: Release,
    /// 0 for a `per_node` service.
    pub(super) replicas: u32,
}

/// How the cluster says that the service is doing. The promises check it against the machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Status {
    pub(super) health: HealthState,
    /// It counts against the health of the cluster.
    pub(super) is_alarm: bool,
    /// Number of replicas that are shown as ready.
    pub(super) ready: usize,
    /// `--wait` would return now.
    pub(super) is_done: bool,
}
