//! A machine of the simulated fleet: a guard, a daemon, and a connection.

use zlayer_core::feature_level::MAX;
use zlayer_core::record::{Inventory, NodeId, PortRange};

use super::daemon::Daemon;
use super::guard::Guard;
use crate::Ms;

/// Length of a worker's lease from its last contact, as the worker counts it.
pub(super) const LEASE_MS: Ms = 4_000;
/// Extra time that the leader waits beyond the worker's own count.
pub(super) const GRACE_MS: Ms = 2_000;

/// CPU of each machine, in millicores.
pub(super) const CPU_MILLICORES: u32 = 4_000;

/// Return the resources that each machine offers to replicas.
pub(super) fn inventory() -> Inventory {
    Inventory {
        feature_level: Some(MAX),
        cpu_millicores: CPU_MILLICORES,
        memory_bytes: 8 << 30,
        ports: PortRange { first: 20_000, last: 20_040 },
        ..Inventory::default()
    }
}

/// A machine.
#[derive(Debug)]
pub(super) struct Host {
    pub(super) id: NodeId,
    pub(super) guard: Guard,
    /// `None` while the daemon is down.
    pub(super) daemon: Option<Daemon>,
    /// When the machine, or its daemon, starts again.
    pub(super) starts_at: Ms,
    /// Time until which the connection is cut.
    pub(super) cut_until: Ms,
    /// Time of the last contact with a server.
    pub(super) contact: Ms,
    /// Start of the current uninterrupted contact.
    pub(super) connected_since: Ms,
    /// The leader does not have the newest report.
    pub(super) must_report: bool,
    /// The daemon processes its assignments only occasionally.
    pub(super) is_slow: bool,
    /// Time at which the machine enrols again; set while its identity belongs to a cluster that was
    /// replaced.
    pub(super) enrols_at: Option<Ms>,
}

impl Host {
    pub(super) fn new(id: NodeId) -> Self {
        Self {
            id,
            guard: Guard::default(),
            daemon: Some(Daemon::default()),
            starts_at: 0,
            cut_until: 0,
            contact: 0,
            connected_since: 0,
            must_report: false,
            is_slow: false,
            enrols_at: None,
        }
    }

    /// Whether a server can be reached.
    pub(super) fn is_connected(&self, now: Ms) -> bool {
        self.daemon.is_some() && now >= self.cut_until && self.enrols_at.is_none()
    }
}
