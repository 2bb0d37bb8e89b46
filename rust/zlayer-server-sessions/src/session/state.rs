//! The connections and sessions of a server.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use zlayer_core::feature_level::FeatureLevel;
use zlayer_net::refusal::SessionRefusal;
use zlayer_requests::StreamQuery;
use zlayer_requests::options::ServerOptions;
use zlayer_wire::v1::StreamRequest;
use zlayer_wire::v1::watch_assignments_response::Kind;

use super::addresses::Addresses;
use super::claims::Claims;
use super::connection::Connection;
use super::freshness::Freshness;
use super::host_watch::HostWatch;
use super::local_sessions::LocalSessions;
use super::log_requests::LogRequests;
use super::material_requests::MaterialRequests;
use super::metrics::Metrics;
use super::registry::Registry;
use super::remote_sessions::RemoteSessions;
use super::server_list::ServerList;
use super::worker_reports::WorkerReports;
use crate::common::Common;
use crate::leases::state::Leases;
use crate::mode::Mode;

/// Feature level from which workers can deliver streams.
const STREAMS_FROM: FeatureLevel = 5;

/// The connections of workers and clients, and their sessions. It contains `common` and `leases` by
/// value: a heartbeat reaches all that it needs through one pointer.
pub struct Sessions {
    /// The state that all parts of a server share.
    pub common: Common,
    /// How the cluster finds its leader.
    pub mode: Arc<dyn Mode>,
    /// The leases of nodes and locks.
    pub leases: Leases,
    /// Counters of connections, sessions and heartbeats.
    pub metrics: Metrics,
    /// The open connections, by node.
    pub registry: Registry,
    /// Chooses the addresses of workers.
    pub addresses: Addresses,
    /// Hellos that wait for a ruling on which machine may use their node's identity.
    pub claims: Claims,
    /// Detects dead hosts.
    pub(crate) hosts: HostWatch,
    /// The server addresses that are sent to workers.
    pub server_list: ServerList,
    /// Sessions on this server's connections.
    pub local: LocalSessions,
    /// Sessions that followers serve, on the leader.
    pub remote: RemoteSessions,
    /// Confirms that the control state is as new as the cluster's.
    pub freshness: Freshness,
    /// Requests for the output of replicas.
    pub log_requests: LogRequests,
    /// Requests for the private material of replicas.
    pub material_requests: MaterialRequests,
    /// Number of open watches of values and events.
    pub watches: AtomicU32,
    /// The reports of this server's workers, queued for the leader.
    pub worker_reports: WorkerReports,
    /// Whether there has been no leader for a long time, so that no worker is served here.
    outage: AtomicBool,
}

impl Sessions {
    /// Create the state of a server without sessions.
    pub fn new(
        common: Common,
        mode: Arc<dyn Mode>,
        options: &ServerOptions,
        leases: Leases,
        metrics: Metrics,
    ) -> Self {
        let own_addresses = options
            .raft
            .as_ref()
            .map(|raft| [raft.worker_addr.clone(), raft.worker_fallback_addr.clone()]);
        Self {
            common,
            mode,
            leases,
            metrics,
            registry: Registry::default(),
            addresses: Addresses::default(),
            claims: Claims::default(),
            hosts: HostWatch::default(),
            server_list: ServerList::new(options.node_id, own_addresses.unwrap_or_default()),
            local: LocalSessions::default(),
            remote: RemoteSessions::default(),
            freshness: Freshness::default(),
            log_requests: LogRequests::default(),
            material_requests: MaterialRequests::default(),
            watches: AtomicU32::new(0),
            worker_reports: WorkerReports::default(),
            outage: AtomicBool::new(false),
        }
    }

    /// Record whether there has been no leader for a long time; return true when the outage begins.
    pub fn set_outage(&self, lasts: bool) -> bool {
        !self.outage.swap(lasts, Ordering::AcqRel) && lasts
    }

    /// Whether there has been no leader for a long time.
    pub fn has_outage(&self) -> bool {
        self.outage.load(Ordering::Acquire)
    }

    /// Set a new connection's draining flag from the control state.
    ///
    /// # Errors
    /// [`SessionRefusal::Removed`] or [`SessionRefusal::Unknown`].
    pub fn prepare(&self, connection: &Connection) -> Result<(), SessionRefusal> {
        if connection.replica.is_some() {
            // A replica needs no check here: each of its calls is checked against its assignment.
            return Ok(());
        }
        let is_client = self.common.state.with_state(|state| state.is_client(connection.node_id));
        if is_client {
            connection.is_client.store(true, Ordering::Relaxed);
            return Ok(());
        }
        let mut draining = self.leases.member(connection.node_id)?;
        loop {
            connection.draining.store(draining, Ordering::Relaxed);
            // If the flag changes after this second read, the event follower sets it, and does so
            // after our store.
            match self.leases.member(connection.node_id)? {
                same if same == draining => return Ok(()),
                newer => draining = newer,
            }
        }
    }

    /// Ask a worker to deliver a stream; return whether it supports that, or `None` if it has no
    /// session with this server.
    pub fn ask_for_stream(&self, query: StreamQuery) -> Option<bool> {
        let StreamQuery { node_id, server, id } = query;
        let connection = self.registry.in_session(node_id)?;
        let level = self
            .common
            .state
            .with_state(|state| state.node(node_id)?.inventory.as_ref()?.feature_level);
        let has_streams = node_id == self.common.node_id || level >= Some(STREAMS_FROM);
        if has_streams {
            connection.ask(Kind::Stream(StreamRequest { server, id }));
        }
        Some(has_streams)
    }

    /// Probe the hosts of workers that have gone silent, and close the connections of those that
    /// stay so.
    pub fn watch_hosts(&self) {
        let nodes = self.common.state.with_state(zlayer_core::state::State::node_count);
        self.hosts.tick(self.common.clock.now(), nodes, self.common.limits.tcp_user_timeout_ms);
    }

    /// Tell all workers where the servers are, if that has changed.
    pub fn refresh_server_list(&self) {
        if self.common.state.with_state(|state| self.server_list.refresh(state)) {
            self.registry.each(Connection::wake);
        }
    }
}
