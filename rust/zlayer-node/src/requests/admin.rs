//! Requests about the cluster of servers, and their answers. As JSON between the embedding program and the servers.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use zlayer_core::command::{HeldLock, Outcome};
use zlayer_raft::{MembershipError, ProposeError};
use zlayer_scheduler::scheduling::{ApplicationRequest, DrainQuery};

use super::applications::{ApplicationQuery, ApplicationsQuery, SourcesQuery};
use super::artifacts::ArtifactRequest;
use super::jobs::{JobQuery, JobsQuery};
use super::queue::{AccountingQuery, QueueQuery};
use super::services::{
    LogsQuery, NodeReplicasQuery, SelectedNewsQuery, ServiceQuery, ServiceRequest,
    ServiceWatchQuery, ServicesQuery, StreamQuery, TablePosition,
};
use super::values::ValueAnswer;
use super::volumes::VolumesQuery;
use crate::artifacts::ArtifactError;
use crate::options::MemberOptions;

/// A request to [`crate::server::ServerNode::admin_request`]. As JSON: `{"remove": {"id": 3}}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum AdminRequest {
    /// Form a cluster of these servers, this one among them. All others must be up and new.
    Form {
        /// All servers of the cluster.
        members: Vec<MemberOptions>,
    },
    /// Add a new server as a learner: it gets the log and does not vote. Carried out by the leader, as those below.
    Add(MemberOptions),
    /// Make learners voters, once they have caught up.
    Promote {
        /// Ids of the learners.
        ids: Vec<u64>,
    },
    /// Remove a server for good.
    Remove {
        /// Id of the server.
        id: u64,
        /// Remove the server even if too few reachable servers would remain for a quorum.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        even_without_quorum: bool,
        /// Remove the server even if its node has named volumes.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        even_with_volumes: bool,
        /// Who asked for it, for the event; may be empty.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        actor: String,
    },
    /// Change the addresses of a server.
    Move(MemberOptions),
    /// Transfer the leadership. Answered by a document: `leader` is the id of the new leader.
    Transfer {
        /// Id of the new leader; the most up-to-date voter if absent.
        #[serde(default)]
        to: Option<u64>,
    },
    /// Wait until reads on this server see everything that any server acknowledged before. On any server.
    Barrier {},
    /// The members, as the leader sees them. Answered by a document.
    Members {},
    /// Judge the cluster's health. Answered by a document, also without a leader.
    Health {
        /// Of services and jobs, judge only those of this project.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        project: Option<String>,
    },
    /// Tell what the leader observes of nodes, such as heartbeats. Answered by a document, by the ids as text.
    Observed {
        /// Ids of the nodes.
        ids: Vec<u64>,
    },
    /// Renew the leases of locks. Answered by a document: `gone` are the locks that are no longer held.
    RenewLocks {
        /// The locks.
        items: Vec<HeldLock>,
    },
    /// Change a service. Answered by a document: what was changed, or would be.
    ChangeService(ServiceRequest),
    /// List the services. Answered by a document.
    Services(ServicesQuery),
    /// Look at one service. Answered by a document.
    Service(ServiceQuery),
    /// Release, roll back or remove an application. Answered by a document: what was changed, or would be.
    ChangeApplication(ApplicationRequest),
    /// List the applications. Answered by a document.
    Applications(ApplicationsQuery),
    /// Look at one application. Answered by a document.
    Application(ApplicationQuery),
    /// List what was applied from the files of a folder, as this server knows it. Answered by a document.
    Sources(SourcesQuery),
    /// List the jobs. Answered by a document.
    Jobs(JobsQuery),
    /// List what runs and waits. Answered by a document.
    Queue(QueueQuery),
    /// Sum up what projects and owners have used. Answered by a document.
    Usage(AccountingQuery),
    /// Tell which volumes are on the workers' disks. Answered by a document.
    Volumes(VolumesQuery),
    /// Tell which replicas a drain finds no other place for. Answered by a document.
    PreviewDrain(DrainQuery),
    /// Look at one job, or wait for its next change. Answered by a document.
    Job(JobQuery),
    /// Wait for changes of services since a position; all 0 for all services. Answered by a document.
    ServiceNews(TablePosition),
    /// The same for the services that are watched anywhere, from a leader that has feature level 7.
    SelectedNews(SelectedNewsQuery),
    /// The same from this server's copy, which all its watches share. Never sent to another server.
    ServiceWatch(ServiceWatchQuery),
    /// List the replicas of services on a node. Answered by a document.
    NodeReplicas(NodeReplicasQuery),
    /// Count the replicas of each node, as this server knows them. Answered by a document: pairs of id and count.
    ReplicaCounts {},
    /// Read a part of a replica's output. Answered by a document, of the server that the worker has a session with; null on
    /// another one.
    ReadLogs(LogsQuery),
    /// Ask a worker to bring a stream. Answered by whether its version can; null if it has no session.
    OpenStream(StreamQuery),
    /// Ask a worker for a heartbeat, for another server. Answered by whether it has a session here, and sent one.
    ProbeSession {
        /// Id of its node.
        node_id: u64,
    },
    /// Find, fetch, admit or replicate an artifact. Answered by a document.
    Artifact(ArtifactRequest),
    /// List the artifacts that are in use, as this server knows them. Answered by a document.
    Artifacts {},
    /// Keep a one-time code of the dashboard on this server.
    KeepCode(SignInCode),
    /// Use up a one-time code, on the server that keeps it. Answered by a document: its session, or null.
    TakeCode {
        /// Id of that server.
        server: u64,
        /// SHA-256 of the code.
        hash: String,
    },
    /// Read this server's wall clock, for another server. Answered by a document: `wall_ms`.
    Clock {},
    /// Save a backup of everything acknowledged by now in a new file on this server's machine. Answered by a document.
    Snapshot {
        /// Path of the file.
        path: PathBuf,
    },
}

/// A one-time code that signs a browser in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "KeptCode"))]
#[serde(deny_unknown_fields)]
pub struct SignInCode {
    /// SHA-256 of the code.
    pub hash: String,
    /// SHA-256 of the API token that asked for it.
    pub owner: String,
    /// Secret of the session that it is exchanged for.
    pub session: String,
    /// How long it can be used, milliseconds.
    pub ttl_ms: u64,
}

impl AdminRequest {
    /// Whether the server that gets the request carries it out, whichever server leads.
    pub(crate) fn is_local(&self) -> bool {
        matches!(
            self,
            Self::Form { .. }
                | Self::Barrier {}
                | Self::KeepCode(_)
                | Self::Sources(_)
                | Self::ReplicaCounts {}
                | Self::Snapshot { .. }
        )
    }
}

/// The answer to a command or an admin request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AdminResponse {
    /// The outcome of the command; [`Outcome::Done`] for an admin request without a document.
    Outcome(Outcome),
    /// The document that was requested, as JSON.
    Document(Value),
    /// Values as bytes. Only for the embedding program: it is never sent to another server.
    #[serde(skip)]
    Values(ValueAnswer),
}

impl AdminResponse {
    /// Answer with a type of `crate::answers`. That can't fail: keys are text and numbers are finite.
    pub(crate) fn document(answer: &impl Serialize) -> Self {
        Self::Document(serde_json::to_value(answer).unwrap_or_default())
    }
}

impl From<ValueAnswer> for AdminResponse {
    fn from(answer: ValueAnswer) -> Self {
        Self::Values(answer)
    }
}

impl From<Outcome> for AdminResponse {
    fn from(outcome: Outcome) -> Self {
        Self::Outcome(outcome)
    }
}

/// Why a command or an admin request failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum AdminError {
    /// The control log did not commit the command, or could not confirm the leader.
    #[error(transparent)]
    Log(#[from] ProposeError),
    /// The membership was not changed.
    #[error(transparent)]
    Members(#[from] MembershipError),
    /// An artifact is missing, or could not be stored.
    #[error(transparent)]
    Artifact(#[from] ArtifactError),
    /// The backup was not made.
    #[error("{why}")]
    Backup {
        /// The file, and the reason.
        why: String,
    },
    /// This is a single server: it has no members.
    #[error(
        "this server was started without Raft, so servers can't be added or removed; in mode \
         static, change cluster.peers on every node; on a single node, switch to another mode \
         first"
    )]
    Alone,
}
