//! Health of a control log: the role of this server, the other servers, counters and times.

use std::time::Duration;

use zlayer_wal::Histogram;

use crate::peer::Peer;

/// Role of a server in its cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Role {
    /// The server replicates the log but does not vote. This is also its role before it joins a
    /// cluster.
    #[default]
    Learner,
    /// The server follows a leader, or waits for one.
    Follower,
    /// The server is requesting votes.
    Candidate,
    /// The server leads.
    Leader,
    /// The server's engine has stopped.
    Stopped,
}

impl Role {
    /// Returns the name of the role in output and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Learner => "learner",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
            Self::Stopped => "stopped",
        }
    }
}

/// Health of another server, as this one sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerHealth {
    /// Node id of the server.
    pub id: u64,
    /// Addresses and store of the server.
    pub peer: Peer,
    /// Whether the server votes.
    pub is_voter: bool,
    /// Index of the newest entry that the server is known to have; 0 while unknown.
    pub matched: u64,
    /// Number of entries by which the server lags.
    pub lag: u64,
    /// Milliseconds since the server's last response; `None` if there was none, or if this server
    /// does not lead.
    pub silent_ms: Option<u64>,
    /// Why the server rejected the last request; `None` once it accepts a request again.
    pub refused: Option<String>,
}

/// The latency of this leader's commits by stage, in order. Each is a sum since the log was opened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CommitStages {
    /// Number of commits.
    pub commits: u64,
    /// From the proposal until the entry reaches the log's thread.
    pub engine: Duration,
    /// Until this server's disk has the entry, or a quorum of the others if they are quicker.
    pub log: Duration,
    /// Until a quorum has the entry: the round trip to the others, including their disks.
    pub others: Duration,
    /// Until the entry is applied.
    pub apply: Duration,
    /// Until the caller has the result.
    pub hand_over: Duration,
}

/// Health of an engine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogHealth {
    /// Why the engine stopped permanently; `None` while it runs.
    pub stopped: Option<String>,
    /// Role of this server.
    pub role: Role,
    /// Newest term. Grows with every election, and whenever a single voter is opened.
    pub term: u64,
    /// Id of the leader, if one is known.
    pub leader: Option<u64>,
    /// Whether a member has reported that this server was removed.
    pub is_retired: bool,
    /// Index of the newest applied entry.
    pub last_index: u64,
    /// Index of the newest entry in the log.
    pub log_index: u64,
    /// Index of the newest entry that is known to be committed.
    pub commit_index: u64,
    /// Number of leaderships seen since opening.
    pub elections: u64,
    /// The other servers. Only the leader knows how much of the log they have.
    pub peers: Vec<PeerHealth>,
    /// Records made durable since opening.
    pub appended: u64,
    /// Number of entries kept in memory for replication to lagging servers.
    pub entries_kept: u64,
    /// Bytes of the entries kept in memory.
    pub bytes_kept: u64,
    /// Whether entries are refused until a snapshot is saved, since the log in memory has reached its limit.
    pub is_full: bool,
    /// Bytes of log on disk, without snapshots.
    pub log_bytes: u64,
    /// Failed attempts to remove a segment of the log that is no longer needed.
    pub purges_failed: u64,
    /// Durations of all syncs of the log since opening.
    pub fsync: Histogram,
    /// Median time of a sync, microseconds.
    pub fsync_p50_us: u64,
    /// 99th percentile of the time of a sync, microseconds.
    pub fsync_p99_us: u64,
    /// Latencies from each proposal on this server to its result.
    pub commit: Histogram,
    /// Median latency from a proposal on this server to its result, microseconds.
    pub commit_p50_us: u64,
    /// 99th percentile of the latency from a proposal to its result, microseconds.
    pub commit_p99_us: u64,
    /// Commit latency by stage. Only the leader of several servers counts it.
    pub commit_stages: CommitStages,
    /// Number of pending proposals.
    pub proposals_waiting: u64,
    /// Number of records that are waiting to be written.
    pub records_waiting: u64,
    /// Whether a snapshot is being saved.
    pub is_saving: bool,
    /// Snapshots saved since opening.
    pub snapshots: u64,
    /// Snapshots that could not be saved. The log is kept then, and the next snapshot is tried later.
    pub snapshots_failed: u64,
}
