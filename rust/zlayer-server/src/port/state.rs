//! The identity and the limits of the worker port.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use rustls::ServerConfig;
use zlayer_net::handshakes::{Handshake, HandshakeLimits, Handshakes};
use zlayer_net::limits::ConnectionLimit;
use zlayer_requests::options::ServerOptions;
use zlayer_server_admin::streams::Streams;
use zlayer_server_sessions::common::Common;
use zlayer_server_sessions::session::state::Sessions;

use super::direct_threads::DirectThreads;
use super::joins::Joins;
use super::sni::Names;

/// The state that the worker port needs to admit a connection.
pub(crate) struct Port {
    pub(crate) common: Common,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) streams: Arc<Streams>,
    pub(crate) names: Names,
    pub(crate) join_socket: PathBuf,
    /// TLS configuration of `server.<cluster>`, for new connections.
    pub(crate) tls: ArcSwap<ServerConfig>,
    /// Whether connections to the join name are accepted.
    pub(crate) join_open: AtomicBool,
    handshakes: Handshakes,
    /// The handshakes from NATs and TCP balancers, from which thousands of workers return at once
    /// after the loss of a server. Under the limit of one source, they would displace each other's
    /// half-finished handshakes.
    gateway_handshakes: Handshakes,
    pub(crate) connections: Arc<ConnectionLimit>,
    pub(crate) joins: Joins,
    pub(crate) direct_threads: DirectThreads,
}

impl Port {
    pub(crate) fn new(
        sessions: &Arc<Sessions>,
        streams: Arc<Streams>,
        options: &ServerOptions,
        tls: Arc<ServerConfig>,
    ) -> Self {
        let limits = &options.limits;
        let gateways_max = limits.handshakes_max.saturating_mul(2);
        Self {
            common: sessions.common.clone(),
            sessions: Arc::clone(sessions),
            streams,
            names: Names::new(&options.cluster_id),
            join_socket: options.join_socket.clone(),
            tls: ArcSwap::new(tls),
            join_open: AtomicBool::new(false),
            handshakes: Handshakes::new(limits.handshakes()),
            gateway_handshakes: Handshakes::new(HandshakeLimits {
                total_max: gateways_max,
                source_max: gateways_max,
                ..limits.handshakes()
            }),
            connections: ConnectionLimit::new(
                limits.connections_max,
                limits.connections_per_source_max,
            ),
            joins: Joins::new(sessions.common.clock, limits),
            direct_threads: DirectThreads::new(),
        }
    }

    /// Admit a connection that was accepted now. A source counts as a gateway once it has as many
    /// authenticated connections as another source may have handshakes.
    pub(crate) fn admit(&self, address: IpAddr) -> Handshake {
        let is_gateway =
            self.connections.used_by(address) >= self.common.limits.handshakes_per_source_max;
        let class = if is_gateway { &self.gateway_handshakes } else { &self.handshakes };
        class.admit(address)
    }

    /// How much of each limit is in use, by metric name.
    pub(crate) fn gauges(&self) -> [(&'static str, u64); 3] {
        [
            (
                "handshakes_in_flight",
                (self.handshakes.used() + self.gateway_handshakes.used()) as u64,
            ),
            ("open_connections", self.connections.used() as u64),
            ("open_joins", self.joins.used() as u64),
        ]
    }

    /// Accept connections to the join name only while they can be of use: a token is valid, or a
    /// node or client may renew.
    pub(crate) fn refresh_join_open(&self) {
        let now = self.common.cluster_clock.now();
        let open = self.common.state.with_state(|state| {
            state.nodes().next().is_some()
                || state.clients().next().is_some()
                || state.tokens().any(|token| {
                    let unused = (token.uses.len() as u64) < u64::from(token.uses_max);
                    !token.revoked && now < token.expires_ms && unused
                })
        });
        self.join_open.store(open, Ordering::Relaxed);
    }
}
