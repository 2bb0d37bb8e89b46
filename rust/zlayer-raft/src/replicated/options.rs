//! Options of a replicated log.

use std::path::PathBuf;
use std::time::Duration;

use openraft::{Config, SnapshotPolicy, StepDownPolicy};
use zlayer_core::servers::running_time::PROMISE_MIN;

use crate::error::OpenError;

/// Options for opening a [`crate::Replicated`].
#[derive(Debug, Clone)]
pub struct ReplicatedOptions {
    /// Directory of the log, created with mode 0700 if there is none. Only one process at a time may open it. The
    /// directory of a [`crate::SingleVoter`] is taken over: it becomes a cluster of one server, with all its state.
    pub dir: PathBuf,
    /// Id of the cluster. A directory of another cluster is refused.
    pub cluster_id: String,
    /// Id of this node. A directory of another node is refused.
    pub node_id: u64,
    /// `host:port` at which the other servers reach this one.
    pub raft_addr: String,
    /// `host:port` of this server's HTTP API.
    pub api_addr: String,
    /// Bytes of entries after which a snapshot is made.
    pub snapshot_bytes: u64,
    /// Timeouts and intervals.
    pub timers: Timers,
    /// Sizes and counts.
    pub limits: ReplicatedLimits,
}

/// Maximum interval between heartbeats. Followers use heartbeats to detect an overdue leader, and the leader an overdue
/// follower.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);

/// Timeouts and intervals. Election timeouts count only the time in which the server was running. docs/performance.md
/// has the failover times with the defaults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timers {
    /// Timeout of a heartbeat, and the interval between two if it is shorter than 100 ms.
    pub heartbeat: Duration,
    /// Lower bound of the election timeout. A follower waits for `election_max` without a sign of the leader, then for
    /// a random time between the two bounds, and then asks to be elected.
    pub election_min: Duration,
    /// Upper bound of the election timeout. Also the time that a leader keeps accepting proposals without a quorum.
    pub election_max: Duration,
    /// Timeout of a proposal, after which it fails with [`crate::ProposeError::Unknown`].
    pub propose: Duration,
    /// Timeout for sending one chunk of a snapshot, and for installing the snapshot.
    pub snapshot: Duration,
}

impl Default for Timers {
    fn default() -> Self {
        Self {
            heartbeat: HEARTBEAT_INTERVAL,
            election_min: Duration::from_millis(200),
            election_max: PROMISE_MIN,
            propose: Duration::from_secs(10),
            snapshot: Duration::from_secs(60),
        }
    }
}

/// Sizes and counts of a replicated log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicatedLimits {
    /// Maximum number of pending proposals.
    pub proposals_max: u64,
    /// Maximum total bytes of pending proposals.
    pub proposal_bytes_max: u64,
    /// Maximum size of an entry, in bytes.
    pub entry_bytes_max: usize,
    /// Maximum bytes of entries in one message to a peer; a single entry may exceed this.
    pub message_bytes: usize,
    /// Bytes of a snapshot in one message.
    pub piece_bytes: usize,
    /// Maximum size in bytes of a snapshot that is accepted from a peer.
    pub snapshot_bytes_max: u64,
    /// Maximum bytes of entries in memory while no snapshot can be saved. Beyond that, proposals
    /// and the leader's entries are rejected with a specific error until a snapshot is saved.
    pub log_bytes_max: u64,
    /// Worker threads of the engine's runtime.
    pub threads: usize,
}

impl Default for ReplicatedLimits {
    /// Sized for a control log of a few KiB a second with bursts of thousands of commands, and for messages well below
    /// gRPC's default limit.
    fn default() -> Self {
        Self {
            proposals_max: 8_192,
            proposal_bytes_max: 32 << 20,
            entry_bytes_max: (1 << 20) - (64 << 10),
            message_bytes: 1 << 20,
            piece_bytes: 512 << 10,
            snapshot_bytes_max: 2 << 30,
            log_bytes_max: 256 << 20,
            threads: 2,
        }
    }
}

/// Time without a response after which an append stream is abandoned, in election timeouts. A disk may then stall for a
/// second without the entries being resent.
const APPEND_PATIENCE: u32 = 4;

impl Timers {
    pub(crate) fn append_timeout(&self) -> Duration {
        self.election_max * APPEND_PATIENCE
    }

    /// Maximum delay between attempts to replicate to an unresponsive server, so that a server that comes back is
    /// reached before it starts an election.
    pub(crate) fn retry_max(&self) -> Duration {
        self.election_min.min(2 * HEARTBEAT_INTERVAL)
    }

    /// Returns openraft's configuration.
    pub(crate) fn config(&self, cluster_id: &str) -> Result<Config, OpenError> {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let election_max = ms(self.election_max);
        let config = Config {
            cluster_name: cluster_id.to_owned(),
            heartbeat_interval: ms(self.heartbeat),
            election_timeout_min: ms(self.election_min),
            election_timeout_max: election_max,
            install_snapshot_timeout: ms(self.snapshot),
            // A message is limited by bytes, not by a number of entries.
            max_payload_entries: 4_096,
            max_append_entries: Some(4_096),
            // Snapshots and purges are triggered by this crate: by bytes, and only when two snapshots are saved.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            replication_lag_threshold: u64::MAX,
            removed_leader_step_down: StepDownPolicy::After(ms(self.heartbeat)),
            // A leader that gets no responses stops its heartbeats, so that the followers that still hear it can elect
            // another leader.
            quorum_loss_probe_interval: Some(2 * election_max),
            enable_pre_vote: Some(true),
            // A restarted leader has lost its lease clock, so it must not resume its leadership.
            enable_leader_restore: Some(false),
            allow_log_reversion: Some(false),
            api_batch_linger_ms: Some(0),
            broadcast_submitted_on_append: Some(true),
            ..Config::default()
        };
        config.validate().map_err(|error| OpenError::Engine { why: error.to_string() })
    }
}
