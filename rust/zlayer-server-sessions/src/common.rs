//! The state that every part of a server needs: its identity, its clocks, the control log, and its
//! shutdown signal.

use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use tokio_util::sync::CancellationToken;
use zlayer_core::advice::{Advice, AdviceVerb};
use zlayer_core::record::NodeId;
use zlayer_core::servers::reach::ServerReach;
use zlayer_net::clock::Clock;
use zlayer_net::wake_fd::WakeFd;
use zlayer_raft::{ControlLog, StateView};
use zlayer_requests::options::{ServerLimits, ServerOptions};

use super::backup_reports::BackupReports;
use super::check_clock::CheckClock;
use super::disks::Disks;
use super::software::SoftwareTable;
use crate::cluster_clock::ClusterClock;

/// Constants and handles that all parts of a server share. Each part has its own clone, which saves
/// heartbeats a pointer dereference.
#[derive(Clone)]
pub struct Common {
    /// The cluster's id.
    pub cluster_id: String,
    /// This server's id.
    pub node_id: NodeId,
    /// The monotonic clock, for leases and timeouts.
    pub clock: Clock,
    /// The cluster's time, for stamps, tokens and certificates.
    pub cluster_clock: Arc<ClusterClock>,
    /// The disk usage of this server and of the other servers.
    pub disks: Arc<Disks>,
    /// The latest backup report of each server.
    pub backups: Arc<BackupReports>,
    /// The clock that periodic checks are aligned to.
    pub checks: CheckClock,
    /// The configured limits.
    pub limits: ServerLimits,
    /// The software version of this server, and the version that each other server last reported.
    pub servers_software: Arc<SoftwareTable>,
    /// The log to which commands are proposed.
    pub log: Arc<dyn ControlLog>,
    /// The control state, as far as this server has applied the log.
    pub state: Arc<StateView>,
    /// Wakes the embedding event loop.
    pub wake: Arc<WakeFd>,
    /// Cancelled when the server stops: nothing is accepted or proposed from then on.
    pub stopping: CancellationToken,
    failure: Arc<Failure>,
    reach: Arc<Mutex<ServerReach>>,
}

/// Why the server stopped on its own.
#[derive(Default)]
struct Failure {
    reason: OnceLock<String>,
    /// Whether this server was removed from the cluster.
    removed: AtomicBool,
    /// Whether another machine runs with this server's id.
    copied: AtomicBool,
}

impl Common {
    /// Create the state of a server that is starting.
    pub fn new(
        options: &ServerOptions,
        cluster_clock: Arc<ClusterClock>,
        log: Arc<dyn ControlLog>,
        wake: Arc<WakeFd>,
    ) -> Self {
        let servers_software = Arc::<SoftwareTable>::default();
        servers_software.record(options.node_id, env!("CARGO_PKG_VERSION"), &options.commit);
        let incarnation = RandomState::new().hash_one(options.node_id);
        let reach = ServerReach::new(options.node_id, incarnation, cluster_clock.monotonic().now());
        Self {
            servers_software,
            reach: Arc::new(Mutex::new(reach)),
            cluster_id: options.cluster_id.clone(),
            node_id: options.node_id,
            clock: cluster_clock.monotonic(),
            cluster_clock,
            disks: Arc::new(Disks::new(options.node_id, options.control_dir.clone())),
            backups: Arc::default(),
            checks: CheckClock::new(),
            limits: options.limits.clone(),
            state: log.state(),
            log,
            wake,
            stopping: CancellationToken::new(),
            failure: Arc::default(),
        }
    }

    /// Stop the server permanently. If this is called more than once, the first reason is retained.
    pub fn fail(&self, reason: String) {
        tracing::error!(why = %reason, "the server can't continue");
        let _ = self.failure.reason.set(reason);
        self.stopping.cancel();
        self.wake.wake();
    }

    /// Stop the server permanently because it was removed from the cluster.
    pub fn fail_removed(&self) {
        self.failure.removed.store(true, Ordering::Release);
        self.fail(format!(
            "server {} was removed from cluster {}, for good: ids are not used again; to join once more, move its data \
             folder aside and add it as a new server: with a token for servers, or in mode raft with {}",
            self.node_id, self.cluster_id, Advice::new(AdviceVerb::RaftAdd, "")
        ));
    }

    /// Whether the server stopped because it was removed from the cluster.
    pub fn was_removed(&self) -> bool {
        self.failure.removed.load(Ordering::Acquire)
    }

    /// Stop the server permanently because another machine runs with its id.
    pub fn fail_copied(&self) {
        self.failure.copied.store(true, Ordering::Release);
        self.fail(format!(
            "another machine is server {}, and has run for longer: one of the two has a copy of the other's data folder. \
             Set this machine's data folder aside, and add it as a new server",
            self.node_id
        ));
    }

    /// Whether the server stopped because another machine runs with its id.
    pub fn was_copied(&self) -> bool {
        self.failure.copied.load(Ordering::Acquire)
    }

    /// Lock the record of which servers can reach each other.
    pub fn reach(&self) -> MutexGuard<'_, ServerReach> {
        self.reach.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Why the server stopped on its own, if it did.
    pub fn failure(&self) -> Option<String> {
        self.failure.reason.get().cloned()
    }
}
