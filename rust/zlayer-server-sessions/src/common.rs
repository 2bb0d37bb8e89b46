//! The state that every part of a server needs: its identity, its clocks, the control log, and its
//! shutdown signal.

use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use zlayer_core::advice::{Advice, AdviceVerb};
use zlayer_core::record::NodeId;
use zlayer_core::servers::reach::ServerReach;
use zlayer_core::state::{State, ValueRead, ValueReading};
use zlayer_net::clock::Clock;
use zlayer_net::wake_fd::WakeFd;
use zlayer_raft::{ControlLog, Leadership, StateView};
use zlayer_requests::options::{ServerLimits, ServerOptions};

use super::backup_reports::BackupReports;
use super::check_clock::CheckClock;
use super::disks::Disks;
use super::migration::Migration;
use super::software::SoftwareTable;
use crate::cluster_clock::ClusterClock;
use crate::expiry_clock::ExpiryClock;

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
    /// The time by which keys expire.
    pub expiry_clock: Arc<ExpiryClock>,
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
    /// Whether the log is at a feature level that servers run.
    pub migration: Arc<Migration>,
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
        // The log of a single server is migrated before the server starts.
        let is_migrated = options.raft.is_none() || !log.state().with_state(State::needs_migration);
        Self {
            migration: Arc::new(Migration::new(Arc::clone(&log), is_migrated)),
            servers_software,
            reach: Arc::new(Mutex::new(reach)),
            cluster_id: options.cluster_id.clone(),
            node_id: options.node_id,
            clock: cluster_clock.monotonic(),
            expiry_clock: Arc::new(ExpiryClock::new(Arc::clone(&cluster_clock))),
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

    /// Return whether a read is linearizable without a barrier, as on the only voter.
    pub fn is_always_current(&self) -> bool {
        self.migration.is_done() && self.log.is_always_current()
    }

    /// Return whether `ExpireValues` must be committed before a read, which may find a due key.
    pub fn must_expire_before(&self, read: &ValueRead) -> bool {
        self.state.with_state(|state| {
            let needs_clock = state.has_expiring_values() || *read == ValueRead::Time {};
            needs_clock && state.must_expire_before(read, self.expiry_clock.now(state))
        })
    }

    /// Return whether any key may be due that the log has not expired yet.
    pub fn has_due_values(&self) -> bool {
        self.state.with_state(|state| {
            let now_ms = || self.expiry_clock.now(state).unwrap_or(u64::MAX);
            state.has_expiring_values()
                && state.has_values_due_between(state.expiry_time().now_ms, now_ms())
        })
    }

    /// Carry out a read on this server's state.
    pub fn read_values(&self, read: &ValueRead) -> ValueReading {
        self.state.with_state(|state| state.read_values(read, self.expiry_clock.now(state)))
    }

    /// Subscribe to changes of the log's leader. There is none until the log has been migrated.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.migration.leadership()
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
