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
pub enum ServerRole {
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
pub enum ReadFrom {
    Leader,
    Stale,
}

/// Node counts by state, their total, and the number with a session (null if the server is not the
/// leader).
#[derive(Default, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct WorkerCounts {
    #[serde(rename = "Ready")]
    pub ready: u64,
    #[serde(rename = "Suspect")]
    pub suspect: u64,
    #[serde(rename = "Unreachable")]
    pub unreachable: u64,
    #[serde(rename = "Draining")]
    pub draining: u64,
    #[serde(rename = "Left")]
    pub left: u64,
    pub total: u64,
    pub connected: Option<u64>,
}

/// Time spent in each consecutive stage of a commit, in microseconds, summed since the server
/// started.
///
/// Measured by the leader of a multi-server cluster, for the commits that it proposed.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "CommitStages"))]
pub struct CommitTimes {
    pub commits: u64,
    /// From the proposal until the log thread receives the entry.
    pub engine_us: u64,
    /// Until the entry is on the leader's disk, or on a quorum of the followers if they are faster.
    pub log_us: u64,
    /// Until a quorum has the entry: the network round trip and the followers' disk writes.
    pub others_us: u64,
    /// Until the entry is applied.
    pub apply_us: u64,
    /// Until the caller has the result.
    pub hand_over_us: u64,
}

/// The control log of the responding server.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LogStatus {
    pub last_index: u64,
    pub log_index: u64,
    pub commit_index: u64,
    pub commit_p50_us: u64,
    pub commit_p99_us: u64,
    pub commit_stages: CommitTimes,
    pub bytes: u64,
    pub fsync_p50_us: u64,
    pub fsync_p99_us: u64,
}

/// Another server, as seen by the responding server.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Peer"))]
pub struct PeerView {
    pub id: NodeId,
    pub raft_addr: String,
    pub api_addr: String,
    pub voter: bool,
    pub matched: u64,
    pub lag: u64,
    pub silent_ms: Option<u64>,
    pub refused: Option<String>,
}

/// A server's wall clock, as measured by the responding server.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServerClock {
    pub id: NodeId,
    /// The server's time minus the cluster's time, in milliseconds; null until the servers have
    /// agreed on a time.
    pub skew_ms: Option<i64>,
    /// Round-trip time of the measurement, in milliseconds.
    pub rtt_ms: u64,
}

/// The cluster's time, and the servers' wall clocks.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClusterTime {
    /// The cluster's time, in Unix milliseconds.
    pub time_ms: UnixMs,
    /// Whether a majority of the servers' clocks currently agree.
    pub agreed: bool,
    pub servers: Vec<ServerClock>,
}

/// The inclusive range of feature levels that a server supports.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServerLevels {
    pub id: NodeId,
    pub min: FeatureLevel,
    pub max: FeatureLevel,
}

/// The cluster's active feature level. `servers` is empty in a single-server cluster.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "FeatureLevel"))]
pub struct LevelView {
    pub level: FeatureLevel,
    /// Whether an operator has held the level at its current value.
    pub held: bool,
    pub servers: Vec<ServerLevels>,
}

/// A summary of the cluster, as seen by the responding server.
///
/// Only the leader tracks worker heartbeats, so those fields are null in the responses of other
/// servers.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Status"))]
pub struct StatusView {
    pub cluster_id: String,
    pub node_id: NodeId,
    pub version: String,
    pub role: ServerRole,
    pub term: u64,
    pub leader: Option<NodeId>,
    /// In mode `static`, other nodes that some healthy node considers the leader, which indicates a
    /// network partition.
    pub other_leaders: Vec<NodeId>,
    pub consistency: ReadFrom,
    pub elections: u64,
    pub peers: Vec<PeerView>,
    pub uptime_ms: u64,
    pub workers: WorkerCounts,
    /// The GPUs of the nodes that are up. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gpus: Option<GpuCounts>,
    pub ttl_ms: Option<u64>,
    pub beats_per_second: Option<u64>,
    pub max_heartbeats_per_second: u32,
    pub revision: u64,
    pub expiry_held: Option<bool>,
    pub clock: ClusterTime,
    pub feature_level: LevelView,
    pub log: LogStatus,
    /// `host:port` of the worker port.
    pub listen: String,
}

/// The GPUs of a cluster.
#[derive(Default, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct GpuCounts {
    /// Number of GPUs.
    pub total: usize,
    /// Thousandths of a GPU that each service or job holds, by its name.
    pub held: std::collections::BTreeMap<String, u64>,
}
