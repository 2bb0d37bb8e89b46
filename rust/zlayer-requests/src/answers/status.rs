//! The state of a server, and of the cluster as that server sees it.

use serde::Serialize;
use zlayer_core::feature_level::FeatureLevel;
use zlayer_core::record::NodeId;
use zlayer_core::time::UnixMs;
use zlayer_raft::Role;

/// Role of a server in the consensus.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum ServerRole {
    Leader,
    Follower,
    Candidate,
    Learner,
    Stopped,
}

impl From<Role> for ServerRole {
    fn from(role: Role) -> Self {
        match role {
            Role::Leader => Self::Leader,
            Role::Follower => Self::Follower,
            Role::Candidate => Self::Candidate,
            Role::Learner => Self::Learner,
            Role::Stopped => Self::Stopped,
        }
    }
}

/// Whether the response comes from the leader, or from a server that may be behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReadFrom {
    Leader,
    Stale,
}

/// Node counts by state, their total, and the number with a session (null if the server is not the
/// leader).
#[derive(Default, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct WorkerCounts {
    #[serde(rename = "Ready")]
    pub(crate) ready: u64,
    #[serde(rename = "Suspect")]
    pub(crate) suspect: u64,
    #[serde(rename = "Unreachable")]
    pub(crate) unreachable: u64,
    #[serde(rename = "Draining")]
    pub(crate) draining: u64,
    #[serde(rename = "Left")]
    pub(crate) left: u64,
    pub(crate) total: u64,
    pub(crate) connected: Option<u64>,
}

/// Time spent in each consecutive stage of a commit, in microseconds, summed since the server
/// started.
///
/// Measured by the leader of a multi-server cluster, for the commits that it proposed.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "CommitStages"))]
pub(crate) struct CommitTimes {
    pub(crate) commits: u64,
    /// From the proposal until the log thread receives the entry.
    pub(crate) engine_us: u64,
    /// Until the entry is on the leader's disk, or on a quorum of the followers if they are faster.
    pub(crate) log_us: u64,
    /// Until a quorum has the entry: the network round trip and the followers' disk writes.
    pub(crate) others_us: u64,
    /// Until the entry is applied.
    pub(crate) apply_us: u64,
    /// Until the caller has the result.
    pub(crate) hand_over_us: u64,
}

/// The control log of the responding server.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct LogStatus {
    pub(crate) last_index: u64,
    pub(crate) log_index: u64,
    pub(crate) commit_index: u64,
    pub(crate) commit_p50_us: u64,
    pub(crate) commit_p99_us: u64,
    pub(crate) commit_stages: CommitTimes,
    pub(crate) bytes: u64,
    pub(crate) fsync_p50_us: u64,
    pub(crate) fsync_p99_us: u64,
}

/// Another server, as seen by the responding server.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Peer"))]
pub(crate) struct PeerView {
    pub(crate) id: NodeId,
    pub(crate) raft_addr: String,
    pub(crate) api_addr: String,
    pub(crate) voter: bool,
    pub(crate) matched: u64,
    pub(crate) lag: u64,
    pub(crate) silent_ms: Option<u64>,
    pub(crate) refused: Option<String>,
}

/// A server's wall clock, as measured by the responding server.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct ServerClock {
    pub(crate) id: NodeId,
    /// The server's time minus the cluster's time, in milliseconds; null until the servers have
    /// agreed on a time.
    pub(crate) skew_ms: Option<i64>,
    /// Round-trip time of the measurement, in milliseconds.
    pub(crate) rtt_ms: u64,
}

/// The cluster's time, and the servers' wall clocks.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct ClusterTime {
    /// The cluster's time, in Unix milliseconds.
    pub(crate) time_ms: UnixMs,
    /// Whether a majority of the servers' clocks currently agree.
    pub(crate) agreed: bool,
    pub(crate) servers: Vec<ServerClock>,
}

/// The inclusive range of feature levels that a server supports.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct ServerLevels {
    pub(crate) id: NodeId,
    pub(crate) min: FeatureLevel,
    pub(crate) max: FeatureLevel,
}

/// The cluster's active feature level. `servers` is empty in a single-server cluster.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "FeatureLevel"))]
pub(crate) struct LevelView {
    pub(crate) level: FeatureLevel,
    /// Whether an operator has held the level at its current value.
    pub(crate) held: bool,
    pub(crate) servers: Vec<ServerLevels>,
}

/// A summary of the cluster, as seen by the responding server.
///
/// Only the leader tracks worker heartbeats, so those fields are null in the responses of other
/// servers.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Status"))]
pub(crate) struct StatusView {
    pub(crate) cluster_id: String,
    pub(crate) node_id: NodeId,
    pub(crate) version: String,
    pub(crate) role: ServerRole,
    pub(crate) term: u64,
    pub(crate) leader: Option<NodeId>,
    /// In mode `static`, other nodes that some healthy node considers the leader, which indicates a
    /// network partition.
    pub(crate) other_leaders: Vec<NodeId>,
    pub(crate) consistency: ReadFrom,
    pub(crate) elections: u64,
    pub(crate) peers: Vec<PeerView>,
    pub(crate) uptime_ms: u64,
    pub(crate) workers: WorkerCounts,
    /// The GPUs of the nodes that are up. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) gpus: Option<GpuCounts>,
    pub(crate) ttl_ms: Option<u64>,
    pub(crate) beats_per_second: Option<u64>,
    pub(crate) max_heartbeats_per_second: u32,
    pub(crate) revision: u64,
    pub(crate) expiry_held: Option<bool>,
    pub(crate) clock: ClusterTime,
    pub(crate) feature_level: LevelView,
    pub(crate) log: LogStatus,
    /// `host:port` of the worker port.
    pub(crate) listen: String,
}

/// The GPUs of a cluster.
#[derive(Default, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct GpuCounts {
    /// Number of GPUs.
    pub(crate) total: usize,
    /// Thousandths of a GPU that each service or job holds, by its name.
    pub(crate) held: zlayer_collections::SortedMap<String, u64>,
}
