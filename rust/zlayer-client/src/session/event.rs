//! Events and status of a session, for its owner.

use std::sync::Arc;

use serde::Serialize;

use zlayer_core::time::MonoMs;

/// Something that happened in a session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum SessionEvent {
    /// The session is open: the server answers.
    Connected {
        /// `host:port` of the server.
        server: String,
    },
    /// The server does not answer any more, or the connection is lost. The session keeps dialling.
    Disconnected {
        /// Human-readable cause.
        why: String,
    },
    /// The cluster refuses this worker. The session retries slowly, unless another process took the
    /// session over.
    #[cfg_attr(feature = "schema", schemars(title = "RefusedSession"))]
    Refused {
        /// Human-readable cause.
        why: String,
        /// The node is gone from the cluster: only a new enrolment helps.
        removed: bool,
        /// Another process with the same identity took the session over. Nothing is dialled any
        /// more.
        superseded: bool,
    },
    /// The cluster has sent the addresses of its servers. Store them for the next start.
    #[cfg_attr(feature = "schema", schemars(title = "ServersTold"))]
    Servers {
        /// `host:port` of each.
        servers: Vec<String>,
    },
    /// The cluster asks for output of a replica; answered by [`super::WorkerSession::send_logs`].
    #[cfg_attr(feature = "schema", schemars(title = "LogsAsked"))]
    Logs {
        /// Id of the request, to be repeated in the response.
        id: u64,
        /// Name of the service.
        service: String,
        /// Number of the slot that the replica fills.
        slot: u32,
        /// Fence of the replica.
        fence: u64,
        /// Position to begin at.
        cursor: u64,
        /// Only output from this time on, Unix milliseconds.
        since_ms: u64,
        /// For a job's lane: only the output of the task with this index.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        task: Option<u32>,
    },
    /// A caller asks for a stream; answered by [`super::WorkerSession::open_stream`].
    #[cfg_attr(feature = "schema", schemars(title = "StreamAsked"))]
    Stream {
        /// Id of the server at which the caller waits.
        server: u64,
        /// Id under which the caller waits.
        id: u64,
    },
    /// The cluster changes its CA, and asks for another certificate.
    #[cfg_attr(feature = "schema", schemars(title = "RenewalAsked"))]
    Renewal {
        /// Renew the certificate at a random time within this many milliseconds.
        within_ms: u64,
    },
    /// The desired state has changed.
    Assignments {
        /// Revision that the event brings this worker to.
        revision: u64,
    },
}

/// What the session is doing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "SessionPhase"))]
#[serde(rename_all = "snake_case")]
pub enum SessionState {
    /// Dials, or waits before the next dial.
    #[default]
    Connecting,
    /// The newest beat was answered, or its answer is not overdue.
    Connected,
    /// Has reported that the worker leaves, and waits for the answer.
    Leaving,
    /// Refused by the cluster; retried slowly.
    Refused,
    /// Removed from the cluster; retried slowly.
    Removed,
    /// Ended.
    Stopped,
}

/// State and counters of a session at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SessionStatus {
    /// What the session is doing.
    pub state: SessionState,
    /// `host:port` of the server of the current connection.
    pub server: Option<Arc<str>>,
    /// TTL in the last answer, milliseconds.
    pub ttl_ms: u64,
    /// Whether the node is draining, according to the last response.
    pub draining: bool,
    /// When the next beat is planned.
    pub next_beat: Option<MonoMs>,
    /// Earliest end of the lease on the server, as known here.
    pub lease_until: Option<MonoMs>,
    /// Reports sent.
    pub beats: u64,
    /// Answers received.
    pub acks: u64,
    /// Sessions after the first.
    pub reconnects: u64,
    /// Reports that were not answered in time.
    pub unanswered: u64,
    /// Reports that were sent after the lease could have ended.
    pub lapses: u64,
    /// The server has confirmed that the worker left.
    pub left: bool,
    /// Revision of the last assignments.
    pub revision: u64,
    /// Why the last dial or session failed.
    pub last_error: Option<String>,
}
