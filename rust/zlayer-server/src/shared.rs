//! Combines the parts of a server's state. Each submodule of `server` receives only the part that
//! it needs.

use std::sync::Arc;

use rustls::ServerConfig;
use zlayer_requests::options::ServerOptions;
use zlayer_server_admin::admin::state::Admin;
use zlayer_server_admin::artifacts::state::Artifacts;
use zlayer_server_admin::services::state::Services;
use zlayer_server_admin::static_cluster::cluster::StaticCluster;
use zlayer_server_admin::streams::Streams;
use zlayer_server_sessions::common::Common;
use zlayer_server_sessions::leases::engine::SharedLiveness;
use zlayer_server_sessions::leases::state::Leases;
use zlayer_server_sessions::mode::{CommonLog, Mode};
use zlayer_server_sessions::session::metrics::Metrics;
use zlayer_server_sessions::session::state::Sessions;

use super::port::state::Port;

/// The parts of a server's state.
pub(super) struct Shared {
    pub(super) common: Common,
    pub(super) sessions: Arc<Sessions>,
    pub(super) services: Arc<Services>,
    pub(super) admin: Arc<Admin>,
    pub(super) port: Arc<Port>,
    /// Used only to start and stop the cluster's tasks. All other code uses `sessions.mode`.
    pub(super) static_cluster: Option<Arc<StaticCluster>>,
}

impl Shared {
    pub(super) fn new(
        options: &ServerOptions,
        common: Common,
        tls: Arc<ServerConfig>,
        engine: SharedLiveness,
        metrics: Metrics,
    ) -> Self {
        let leases = Leases::new(&common, options, engine);
        let static_cluster = options.static_cluster.clone();
        let static_cluster =
            static_cluster.map(|others| Arc::new(StaticCluster::new(options.node_id, others)));
        let mode: Arc<dyn Mode> = match &static_cluster {
            Some(cluster) => cluster.clone(),
            None => Arc::new(CommonLog),
        };
        let sessions = Arc::new(Sessions::new(common.clone(), mode, options, leases, metrics));
        let services = Arc::new(Services::new(&sessions));
        let artifacts = Arc::new(Artifacts::new(&common, options));
        let admin = Arc::new(Admin::new(&services, &artifacts));
        let streams = Arc::new(Streams::new(options.node_id, artifacts));
        let port = Arc::new(Port::new(&sessions, streams, options, tls));
        Self { common, sessions, services, admin, port, static_cluster }
    }
}
