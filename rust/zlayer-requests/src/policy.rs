//! How a request travels: where it is routed, whether it may be retried, and how long it may take.

use zlayer_core::feature_level::FeatureLevel;
use zlayer_core::record::NodeId;

/// Everything that forwarding needs to know about a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// Which server handles the request.
    pub route: Route,
    /// What the request changes, which decides whether it may be retried.
    pub effect: Effect,
    /// How long to wait for another server's response.
    pub limit: TimeLimit,
    /// Feature level of the first release that knows the request. It is rejected while the leader
    /// is older.
    pub since: FeatureLevel,
}

/// The server that handles a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// The server that the caller talks to. The request is never forwarded, and is not accepted
    /// from other servers.
    Local,
    /// The leader, in every mode.
    Leader,
    /// The Raft leader. In mode `static`, where each node has its own log, the node that the caller
    /// talks to.
    RaftLeader,
    /// The leader. In mode `static` every node observes its peers, so it responds itself until the
    /// leader has answered a probe.
    Observer,
    /// The server that has a session with this worker.
    Worker(NodeId),
    /// The server with this id.
    Server(NodeId),
}

/// What a request changes. That decides whether it is retried when its response is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// It writes nothing to the log, and is retried.
    Read,
    /// As `Read`, but servers send it periodically and no user waits for it.
    Background,
    /// Applying it twice has the same effect and response as applying it once, so it is retried.
    Idempotent,
    /// It is not retried: the caller is told that the outcome is unknown.
    Once,
    /// As `Once`, and it may first wait in the queue of its service.
    Queued,
    /// As `Once`, and it may end the leadership of the server that handles it.
    EndsLeadership,
}

impl Effect {
    /// Whether the request may be sent again when it is unknown whether it was handled.
    pub const fn may_retry(self) -> bool {
        match self {
            Self::Read | Self::Background | Self::Idempotent => true,
            Self::Once | Self::Queued | Self::EndsLeadership => false,
        }
    }

    /// Whether the request changes the cluster.
    pub const fn is_write(self) -> bool {
        match self {
            Self::Read | Self::Background => false,
            Self::Idempotent | Self::Once | Self::Queued | Self::EndsLeadership => true,
        }
    }
}

/// How long a server waits for another server's response. `server::control_request` has the
/// durations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeLimit {
    /// For a message that its sender repeats anyway.
    Notice,
    /// For a request that needs at most one commit.
    Short,
    /// For a request that waits: for a queue, for changes, or for a new server to receive the log.
    Long,
}
