//! Options of a server. Python passes them as one JSON document.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use zlayer_core::feature_level::{FeatureLevel, LevelRange};
use zlayer_core::names::labels::is_dns_label;
use zlayer_core::record::Labels;
use zlayer_lease::ttl::AdaptiveTtlConfig;
use zlayer_net::error::NodeError;
use zlayer_net::handshakes::HandshakeLimits;

/// Options of a `ServerNode`.
#[derive(Clone, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ServerOptions {
    /// Trust domain of every certificate, and part of both server names. A DNS label of
    /// `[a-z0-9-]`.
    pub cluster_id: String,
    /// This server's id, 1..=999.
    pub node_id: u64,
    /// `host:port` of the worker port; port 0 takes a free one.
    pub listen: String,
    /// Unix socket of the Enrollment service.
    pub join_socket: PathBuf,
    /// Directory of the control log.
    pub control_dir: PathBuf,
    /// Server certificate chain, leaf first.
    pub certificate_pem: String,
    /// Its private key.
    pub key_pem: String,
    /// Certificates that worker certificates must be signed by; two during a rotation.
    pub ca_pem: String,
    /// TTL and grace of leases, by the size of the fleet.
    pub ttl: AdaptiveTtlConfig,
    /// Limits of the port.
    #[serde(default)]
    pub limits: ServerLimits,
    /// Consensus with other servers. Absent: this server is the only one.
    #[serde(default)]
    pub raft: Option<RaftOptions>,
    /// The other nodes of a cluster without a vote. Excludes `raft`.
    #[serde(default)]
    pub static_cluster: Option<StaticOptions>,
    /// Limits of the artifacts, which are stored in `artifacts` next to the control log's
    /// directory.
    #[serde(default)]
    pub artifacts: ArtifactOptions,
    /// `ip:port` at which it answers DNS queries for services, over UDP and TCP. Absent: it answers
    /// none.
    #[serde(default)]
    pub dns: Option<String>,
    /// Name of this server, for display. Empty keeps the recorded one.
    #[serde(default)]
    pub name: String,
    /// Commit that this server's software was built from; empty if it is not known.
    #[serde(default)]
    pub commit: String,
    /// Time after which the leader removes a worker that is gone, milliseconds; 0 for never.
    #[serde(default)]
    pub node_retention_ms: u64,
    /// Highest feature level that the server supports, for tests of servers of several versions.
    /// Default: that of this version.
    #[serde(default = "feature_level_max")]
    pub feature_level_max: FeatureLevel,
}

fn feature_level_max() -> FeatureLevel {
    LevelRange::OWN.max
}

impl ServerOptions {
    /// The feature levels that the server supports.
    pub fn levels(&self) -> LevelRange {
        LevelRange { max: self.feature_level_max, ..LevelRange::OWN }
    }
}

/// Limits of the artifacts that a server stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct ArtifactOptions {
    /// Size of the largest artifact that is accepted, bytes. Default 2 GiB.
    pub bytes_max: u64,
    /// Time until an artifact that no kept version names is deleted, milliseconds. Default one
    /// hour.
    pub keep_unused_ms: u64,
    /// Size of all outputs of one job's kept runs, bytes. Default 20 GiB.
    pub outputs_bytes_max: u64,
}

impl Default for ArtifactOptions {
    fn default() -> Self {
        Self { bytes_max: 2 << 30, keep_unused_ms: 3_600_000, outputs_bytes_max: 20 << 30 }
    }
}

/// Options of a cluster without a vote, whose nodes probe each other.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct StaticOptions {
    /// `host:port` of the port for the other nodes.
    pub listen: String,
    /// Name of this node, for display.
    pub name: String,
    /// All nodes, this one included.
    pub peers: Vec<StaticPeerOptions>,
    /// Hash of what the configuration says of all nodes. It tells the nodes that a change of the
    /// list is in progress.
    pub peers_hash: String,
    /// Time between two probes of a node, milliseconds.
    pub interval_ms: u64,
    /// Time without a good answer after which a node has failed, milliseconds.
    pub threshold_ms: u64,
    /// Nodes that have to be alive for the leader to act, itself included; 1 always acts.
    pub act_with: usize,
    /// Path of the Unix datagram socket that is handed the connections for the HTTP API; none where
    /// the port is not shared.
    #[serde(default)]
    pub api_socket: Option<String>,
    /// SHA-256 of this machine's admin secret at the start, hex; empty for none.
    #[serde(default)]
    pub secret_hash: String,
}

/// A node of a cluster without a vote.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct StaticPeerOptions {
    /// The node's id, 1..=999.
    pub id: u64,
    /// `host:port` at which the others probe it.
    pub api_addr: String,
    /// Labels of the node, for placement.
    pub labels: Labels,
}

impl StaticOptions {
    fn check(&self, node_id: u64) -> Result<(), NodeError> {
        check_ids("static_cluster.peers", self.peers.iter().map(|peer| peer.id), node_id)?;
        if self.interval_ms == 0 || self.threshold_ms <= self.interval_ms {
            return Err(NodeError::option(
                "static_cluster.threshold_ms",
                "is not above interval_ms",
            ));
        }
        Ok(())
    }
}

/// Check the ids of a list of servers: each within its range, none twice, this server among them.
fn check_ids(
    field: &'static str,
    ids: impl Iterator<Item = u64>,
    node_id: u64,
) -> Result<(), NodeError> {
    let mut ids: Vec<u64> = ids.collect();
    ids.sort_unstable();
    let reason = if ids.iter().any(|id| !(1..1000).contains(id)) {
        "an id is not within 1..=999"
    } else if ids.windows(2).any(|pair| pair[0] == pair[1]) {
        "an id occurs twice"
    } else if !ids.contains(&node_id) {
        "this server is not among them"
    } else {
        return Ok(());
    };
    Err(NodeError::option(field, reason))
}

/// Options of the consensus between servers.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RaftOptions {
    /// `host:port` of the port for the other servers; port 0 takes a free one.
    pub listen: String,
    /// `host:port` at which the others reach it. Default: `listen`.
    #[serde(default)]
    pub advertise: String,
    /// `host:port` of this server's HTTP API, for clients that another server redirects to it.
    #[serde(default)]
    pub api_addr: String,
    /// `host:port` at which workers reach this server; port 0 means the worker port's own. The
    /// servers announce it to their workers. If empty, it is not announced.
    #[serde(default)]
    pub worker_addr: String,
    /// Another address of the worker port, in the same form, which is announced too; may be empty.
    #[serde(default)]
    pub worker_fallback_addr: String,
    /// All servers that form the cluster, this one included, the same list on each: the one with
    /// the lowest id forms it once all are up. Empty: the server waits until it is added, or until
    /// a call forms a cluster. Once the server is a member, the others are also dialled at these
    /// addresses: that is how servers find each other that all moved.
    #[serde(default)]
    pub members: Vec<MemberOptions>,
    /// Timeout of the leader's heartbeats, milliseconds; 0 takes the engine's default. An election
    /// begins after 5.5 to 7 times as long without one. They are sent at least every 100 ms.
    #[serde(default)]
    pub heartbeat_ms: u64,
}

/// Id and addresses of a server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct MemberOptions {
    /// Server id, from 1 to 999.
    pub id: u64,
    /// `host:port` that the other servers connect to.
    pub raft_addr: String,
    /// `host:port` of its HTTP API.
    #[serde(default)]
    pub api_addr: String,
}

impl RaftOptions {
    fn check(&self, node_id: u64) -> Result<(), NodeError> {
        if self.members.is_empty() {
            return Ok(());
        }
        check_ids("raft.members", self.members.iter().map(|member| member.id), node_id)
    }

    /// Whether the server with this id forms the cluster.
    pub fn forms(&self, node_id: u64) -> bool {
        self.members.iter().map(|member| member.id).min() == Some(node_id)
    }
}

// Implemented by hand, so that the key never gets into a log.
impl std::fmt::Debug for ServerOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ServerOptions")
            .field("cluster_id", &self.cluster_id)
            .field("node_id", &self.node_id)
            .field("listen", &self.listen)
            .field("control_dir", &self.control_dir)
            .field("key_pem", &"***")
            .finish_non_exhaustive()
    }
}

/// Limits of the worker port, which protect it against floods and misbehaving peers.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct ServerLimits {
    /// Threads that serve connections. Default 2.
    pub threads: usize,
    /// Connections that have not sent a whole `ClientHello` yet, both names together; as many again
    /// may have sent one and not finished TLS. One more closes the oldest. Default 1,024: a silent
    /// one costs some KiB.
    pub handshakes_max: usize,
    /// The same for one source, so that one can't starve the others: an IPv4 address, or the /64 of
    /// an IPv6 address. Default 256. Sources with that many finished connections share twice
    /// `handshakes_max` instead.
    pub handshakes_per_source_max: usize,
    /// From accept to the first byte, milliseconds. Default 1 s.
    pub first_byte_timeout_ms: u64,
    /// From accept to the end of the handshake, milliseconds. Default 5 s.
    pub handshake_timeout_ms: u64,
    /// Bytes of a `ClientHello` with its record headers. Default 16 KiB.
    pub hello_bytes_max: usize,
    /// From the handshake to the first request, milliseconds. Default 5 s.
    pub first_request_timeout_ms: u64,
    /// Worker connections in all. Default 20,000: 10,000 workers that all reconnect at once.
    pub connections_max: usize,
    /// Worker connections of one source address. Default 16,000: a fleet behind one NAT.
    pub connections_per_source_max: usize,
    /// Connections of one node; one more closes the oldest. Default 4.
    pub connections_per_node_max: usize,
    /// Connections of one client, whose processes share its identity; one more closes the oldest.
    /// Default 256.
    pub connections_per_client_max: usize,
    /// Age at which a worker is asked to connect again, milliseconds, ± 10 %. Default 1 h.
    pub connection_age_ms: u64,
    /// Concurrent requests on a connection. Default 128; each open watch counts as one.
    pub streams_max: u32,
    /// Bytes of one message. Default 256 KiB.
    pub message_bytes_max: usize,
    /// Bytes of a request's headers. Default 16 KiB.
    pub header_list_bytes_max: u32,
    /// Reports a second of one node, with a burst of four seconds' worth; 0 sets no limit. Default
    /// 10.
    pub beats_per_second_per_worker: u32,
    /// Bytes a second of one connection, with a burst of sixteen seconds' worth; 0 sets no limit.
    /// Default 64 KiB.
    pub bytes_per_second_per_worker: u32,
    /// The same for a worker or client that has grants. Default 16 MiB.
    pub bytes_per_second_with_grants: u32,
    /// Time after which a silent host's connection is given up, milliseconds. Default 9 s.
    pub tcp_user_timeout_ms: u64,
    /// Join connections at once, and as many again from sources that have a worker connection. One
    /// more closes the oldest. Default 256.
    pub splices_max: usize,
    /// The same for one source. Default 64.
    pub splices_per_source_max: usize,
    /// New join connections a second from one source address. Default 50.
    pub splices_per_second_per_source: u32,
    /// New join connections a second in all. Default 500.
    pub splices_per_second: u32,
    /// Bytes of a join connection in each direction. Default 64 KiB.
    pub splice_bytes_max: u64,
    /// Silence after which a join connection is closed, milliseconds. Default 10 s.
    pub splice_idle_ms: u64,
    /// Life of a join connection, milliseconds. Default 30 s.
    pub splice_total_ms: u64,
    /// Commands that wait for their answer. Default 4096.
    pub commands_max: usize,
}

impl Default for ServerLimits {
    fn default() -> Self {
        Self {
            threads: 2,
            handshakes_max: 1_024,
            handshakes_per_source_max: 256,
            first_byte_timeout_ms: 1_000,
            handshake_timeout_ms: 5_000,
            hello_bytes_max: 16 * 1024,
            first_request_timeout_ms: 5_000,
            connections_max: 20_000,
            connections_per_source_max: 16_000,
            connections_per_node_max: 4,
            connections_per_client_max: 256,
            connection_age_ms: 3_600_000,
            streams_max: 128,
            message_bytes_max: zlayer_core::state::REQUEST_BYTES_MAX,
            header_list_bytes_max: 16 * 1024,
            beats_per_second_per_worker: 10,
            bytes_per_second_per_worker: 64 * 1024,
            bytes_per_second_with_grants: 16 * 1024 * 1024,
            tcp_user_timeout_ms: 9_000,
            splices_max: 256,
            splices_per_source_max: 64,
            splices_per_second_per_source: 50,
            splices_per_second: 500,
            splice_bytes_max: 64 * 1024,
            splice_idle_ms: 10_000,
            splice_total_ms: 30_000,
            commands_max: 4_096,
        }
    }
}

impl ServerLimits {
    /// The limits on TLS handshakes.
    pub fn handshakes(&self) -> HandshakeLimits {
        HandshakeLimits {
            total_max: self.handshakes_max,
            source_max: self.handshakes_per_source_max,
            first_byte: Duration::from_millis(self.first_byte_timeout_ms),
            whole: Duration::from_millis(self.handshake_timeout_ms),
        }
    }

    /// How long a new connection may take to send its first request.
    pub fn first_request_timeout(&self) -> Duration {
        Duration::from_millis(self.first_request_timeout_ms)
    }
}

impl ServerOptions {
    /// Read the JSON document.
    ///
    /// # Errors
    /// [`NodeError::Option`] that names the field, or the place in the document.
    pub fn from_json(json: &[u8]) -> Result<Self, NodeError> {
        let options: Self = serde_json::from_slice(json)
            .map_err(|error| NodeError::option("options", error.to_string()))?;
        options.check()?;
        Ok(options)
    }

    /// Check every range that the types don't.
    ///
    /// # Errors
    /// [`NodeError::Option`] with the first field that is out of its range.
    pub fn check(&self) -> Result<(), NodeError> {
        if !is_dns_label(&self.cluster_id) {
            return Err(NodeError::option("cluster_id", "is not a DNS label of a-z, 0-9 and -"));
        }
        if !(1..1000).contains(&self.node_id) {
            return Err(NodeError::option("node_id", "is not within 1..=999"));
        }
        if !LevelRange::OWN.contains(self.feature_level_max) {
            return Err(NodeError::option(
                "feature_level_max",
                "is not a level that this version supports",
            ));
        }
        if let Some(raft) = &self.raft {
            raft.check(self.node_id)?;
        }
        if let Some(others) = &self.static_cluster {
            others.check(self.node_id)?;
            if self.raft.is_some() {
                return Err(NodeError::option("static_cluster", "can't be combined with raft"));
            }
        }
        let limits = &self.limits;
        let positive = [
            ("limits.threads", limits.threads as u64),
            ("limits.handshakes_max", limits.handshakes_max as u64),
            ("limits.handshakes_per_source_max", limits.handshakes_per_source_max as u64),
            ("limits.first_byte_timeout_ms", limits.first_byte_timeout_ms),
            ("limits.handshake_timeout_ms", limits.handshake_timeout_ms),
            ("limits.hello_bytes_max", limits.hello_bytes_max as u64),
            ("limits.first_request_timeout_ms", limits.first_request_timeout_ms),
            ("limits.connections_max", limits.connections_max as u64),
            ("limits.connections_per_source_max", limits.connections_per_source_max as u64),
            ("limits.connections_per_node_max", limits.connections_per_node_max as u64),
            ("limits.connections_per_client_max", limits.connections_per_client_max as u64),
            ("limits.connection_age_ms", limits.connection_age_ms),
            ("limits.streams_max", u64::from(limits.streams_max)),
            ("limits.message_bytes_max", limits.message_bytes_max as u64),
            ("limits.header_list_bytes_max", u64::from(limits.header_list_bytes_max)),
            ("limits.tcp_user_timeout_ms", limits.tcp_user_timeout_ms),
            ("limits.splices_max", limits.splices_max as u64),
            ("limits.splices_per_source_max", limits.splices_per_source_max as u64),
            ("limits.splice_bytes_max", limits.splice_bytes_max),
            ("limits.commands_max", limits.commands_max as u64),
        ];
        match positive.into_iter().find(|(_, value)| *value == 0) {
            Some((field, _)) => Err(NodeError::option(field, "must be at least 1")),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;

    fn document() -> serde_json::Value {
        serde_json::json!({
            "cluster_id": "zl-abc", "node_id": 1, "listen": "127.0.0.1:0", "join_socket": "/run/j",
            "control_dir": "/run/c", "certificate_pem": "", "key_pem": "SECRET", "ca_pem": "",
            "ttl": {"min_ttl_secs": 10, "max_ttl_secs": 600, "grace_secs": 10,
                    "max_heartbeats_per_second": 50, "failover_ttl_secs": 300}
        })
    }

    fn read(document: &serde_json::Value) -> Result<ServerOptions, NodeError> {
        ServerOptions::from_json(document.to_string().as_bytes())
    }

    #[test]
    fn limits_have_defaults_and_unknown_keys_are_named() {
        let options = read(&document()).unwrap();
        assert_eq!(options.limits, ServerLimits::default());
        let mut partial = document();
        partial["limits"] = serde_json::json!({"streams_max": 4});
        assert_eq!(read(&partial).unwrap().limits.streams_max, 4);
        partial["limits"] = serde_json::json!({"stream_max": 4});
        assert!(read(&partial).unwrap_err().to_string().contains("stream_max"));
    }

    #[test]
    fn a_key_never_reaches_a_log() {
        assert!(!format!("{:?}", read(&document()).unwrap()).contains("SECRET"));
    }

    #[test]
    fn ranges_are_checked() {
        for (field, value) in [
            ("cluster_id", serde_json::json!("Zl.Abc")),
            ("cluster_id", serde_json::json!("")),
            ("node_id", serde_json::json!(0)),
            ("node_id", serde_json::json!(1000)),
            ("feature_level_max", serde_json::json!(0)),
            ("feature_level_max", serde_json::json!(LevelRange::OWN.max + 1)),
        ] {
            let mut bad = document();
            bad[field] = value;
            assert!(read(&bad).unwrap_err().to_string().starts_with(field));
        }
        for members in [
            serde_json::json!([{"id": 2, "raft_addr": "b:1"}]),
            serde_json::json!([{"id": 1, "raft_addr": "a:1"}, {"id": 1, "raft_addr": "b:1"}]),
            serde_json::json!([{"id": 1, "raft_addr": "a:1"}, {"id": 1000, "raft_addr": "b:1"}]),
        ] {
            let mut bad = document();
            bad["raft"] = serde_json::json!({"listen": "127.0.0.1:0", "members": members});
            assert!(read(&bad).unwrap_err().to_string().starts_with("raft.members"));
        }
        let listed = |ids: &[u64], threshold_ms: u64| {
            let peer = |id: &u64| serde_json::json!({"id": id, "api_addr": "a:1", "labels": {}});
            let mut options = document();
            options["static_cluster"] = serde_json::json!({
                "listen": "127.0.0.1:0", "name": "one", "peers_hash": "", "interval_ms": 1_000,
                "threshold_ms": threshold_ms, "act_with": 1, "peers": ids.iter().map(peer).collect::<Vec<_>>(),
            });
            read(&options).map(drop).map_err(|error| error.to_string())
        };
        assert_eq!(listed(&[1, 2], 3_000), Ok(()));
        assert!(listed(&[2, 3], 3_000).unwrap_err().starts_with("static_cluster.peers"));
        assert!(listed(&[1, 2], 1_000).unwrap_err().starts_with("static_cluster.threshold_ms"));
        let mut bad = document();
        bad["limits"] = serde_json::json!({"handshakes_max": 0});
        assert!(read(&bad).unwrap_err().to_string().starts_with("limits.handshakes_max"));
    }
}
