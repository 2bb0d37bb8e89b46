//! Options of a load on another kind of server.

use serde::Deserialize;
use zlayer_client::session::{Trust, parse_server};
use zlayer_load::fields::{
    count, default_connect_in_flight, default_connect_timeout_seconds, default_in_flight,
    default_seconds, default_warm_up_seconds, seconds,
};
use zlayer_load::{LoadError, OneOrMore};

/// Options of another kind of server under the same load.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PeerOptions {
    /// `host:port`; a list of which the first is used is accepted as well.
    #[serde(alias = "endpoints")]
    pub(crate) server: OneOrMore,
    /// Name in the server's certificate. Default: the host.
    #[serde(default)]
    pub(crate) server_name: Option<String>,
    /// CA of the server.
    pub(crate) ca_pem: String,
    /// Client certificate.
    pub(crate) cert_pem: String,
    /// Private key of the client certificate.
    pub(crate) key_pem: String,
    /// Number of connections.
    #[serde(alias = "workers")]
    pub(crate) connections: usize,
    /// Beats without an answer, over all connections. Default 64.
    #[serde(default = "default_in_flight")]
    pub(crate) in_flight: usize,
    /// Length of the measured part. Default 10.
    #[serde(default = "default_seconds")]
    pub(crate) seconds: f64,
    /// Beats before it. Default 1.
    #[serde(default = "default_warm_up_seconds")]
    pub(crate) warm_up_seconds: f64,
    /// Process whose CPU time and memory are read.
    pub(crate) server_pid: u32,
    /// Connections that are opened at once. Default 32.
    #[serde(default = "default_connect_in_flight")]
    pub(crate) connect_in_flight: usize,
    /// Time for all to connect. Default 120.
    #[serde(default = "default_connect_timeout_seconds")]
    pub(crate) timeout_seconds: f64,
    /// Threads of the driver; 0 (default) takes one for each core, two at most.
    #[serde(default)]
    pub(crate) threads: usize,
}

// Written by hand, so that the key does not get into a log.
impl std::fmt::Debug for PeerOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PeerOptions")
            .field("server", &self.server)
            .field("connections", &self.connections)
            .finish_non_exhaustive()
    }
}

impl PeerOptions {
    /// Trust the servers by their name in the options, or by the first one's host.
    pub(crate) fn trust(&self) -> Result<Trust, LoadError> {
        let address = parse_server(self.server.first().unwrap_or_default())?;
        let host = address.rsplit_once(':').map_or("", |(host, _)| host);
        Ok(Trust::new(self.server_name.as_deref().unwrap_or(host), &self.ca_pem)?)
    }

    pub(crate) fn check(&self) -> Result<(), LoadError> {
        count("connections", self.connections)?;
        count("in_flight", self.in_flight)?;
        count("connect_in_flight", self.connect_in_flight)?;
        seconds("seconds", self.seconds)?;
        seconds("warm_up_seconds", self.warm_up_seconds)?;
        seconds("timeout_seconds", self.timeout_seconds)?;
        match self.server.first() {
            Some(_) => Ok(()),
            None => Err(LoadError::Options("server: is an empty list".into())),
        }
    }
}
