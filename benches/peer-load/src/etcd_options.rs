//! Options of the loads of puts and watches on etcd.

use serde::Deserialize;
use zlayer_load::fields::count;
use zlayer_load::{ChangeOptions, InFlightOptions, LoadError, PaceOptions};

use crate::peer_options::PeerOptions;

/// Puts in flight at one etcd, over plain HTTP/2.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EtcdCommitOptions {
    /// `host:port` of the leader's client port.
    pub(crate) server: String,
    /// Connections that the puts are spread over. Default 4.
    #[serde(default = "default_connections")]
    pub(crate) connections: usize,
    /// Options of the load, as for our own server.
    pub(crate) load: InFlightOptions,
}

/// Puts at a pace at several etcds, until one of them acknowledges one in a newer term.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EtcdTakeoverOptions {
    /// `host:port` of the client ports.
    pub(crate) servers: Vec<String>,
    /// Term of the leader that is to be replaced.
    pub(crate) after_term: u64,
    /// Pace of the puts at each server, as for our own server.
    pub(crate) pace: PaceOptions,
}

/// Connections to etcd that watch two prefixes.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EtcdWatchOptions {
    /// The connections; all servers of `server` are used.
    pub(crate) peer: PeerOptions,
    /// The changes, as for our own servers.
    pub(crate) changes: ChangeOptions,
}

fn default_connections() -> usize {
    4
}

impl EtcdCommitOptions {
    pub(crate) fn check(&self) -> Result<(), LoadError> {
        count("connections", self.connections)?;
        self.load.check()
    }
}

impl EtcdTakeoverOptions {
    pub(crate) fn check(&self) -> Result<(), LoadError> {
        if self.servers.is_empty() {
            return Err(LoadError::Options("servers: is an empty list".into()));
        }
        self.pace.check()
    }
}

impl EtcdWatchOptions {
    pub(crate) fn check(&self) -> Result<(), LoadError> {
        self.peer.check()?;
        self.changes.check()
    }
}
