//! A member of the cluster: its addresses and its disk.

use std::fmt::{self, Display};

use serde::{Deserialize, Serialize};

/// Addresses and store of a server, as the membership records them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Peer {
    /// `host:port` at which the other servers reach it.
    pub raft_addr: String,
    /// `host:port` of its HTTP API, for clients that are redirected to it.
    pub api_addr: String,
    /// Random id of the server's log directory, generated when the directory is created. A server
    /// that lost its disk therefore has a different id. 0 if unknown.
    pub store: u64,
}

impl Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.raft_addr)
    }
}
