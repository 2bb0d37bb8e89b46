//! The admin requests. Each is declared once, with its handler, response type, routing, effect,
//! time limit, feature level and scope; `declare.rs` explains the keys. The variants' names and
//! fields are the JSON format between servers, and never change.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use zlayer_core::command::{HeldLock, Refusal};
use zlayer_core::feature_level::FeatureLevel;
use zlayer_core::record::NodeId;
use zlayer_raft::backup::BackupHeader;
use zlayer_scheduler::scheduling::{ApplicationRequest, DrainPreview, DrainQuery};
use zlayer_scheduler::verdict::{BackupReport, ClusterHealth};

use super::applications::{ApplicationQuery, ApplicationsQuery, SourcesQuery};
use super::artifacts::ArtifactRequest;
use super::declare::admin_requests;
use super::jobs::{JobQuery, JobsQuery};
use super::policy::{Effect, Policy, Route, TimeLimit};
use super::queue::{AccountingQuery, QueueQuery};
use super::response::{AdminError, AdminResponse, Done, Handled};
use super::scoped::{InProject, Narrowing};
use super::services::{
    LogsQuery, NodeReplicasQuery, SelectedNewsQuery, ServiceQuery, ServiceRequest,
    ServiceWatchQuery, ServicesQuery, StreamQuery,
};
use super::sign_in::SignInCode;
use super::volumes::VolumesQuery;
use crate::answers::applications::{
    ApplicationChanged, ApplicationView, ApplicationsPage, SourcesPage,
};
use crate::answers::artifacts::{ArtifactFile, ArtifactsInUse};
use crate::answers::coordination::{LastRenewals, LocksRenewed};
use crate::answers::disks::DisksView;
use crate::answers::jobs::{JobView, JobsPage};
use crate::answers::load::{ClusterLoad, NodeLoads};
use crate::answers::logs::LogsPart;
use crate::answers::members::{MembersView, Transferred, WallClock};
use crate::answers::names::Localize;
use crate::answers::nodes::ObservedView;
use crate::answers::queue::{QueueView, UsageReport};
use crate::answers::service_watch::{ReplicasOnNode, SelectedNews, TablePage};
use crate::answers::services::{ServiceChanged, ServiceView, ServicesPage};
use crate::options::MemberOptions;

admin_requests! {
    // The servers.

    /// Form a cluster of these servers, including this one. All others must be running and new.
    Form {
        /// All servers of the cluster.
        members: Vec<MemberOptions>,
    } => fn form -> Done,
        route: Local, effect: Once, limit: Long, since: 1, scope: Cluster;

    /// Add a new server as a learner, which receives the log and does not vote.
    Add(member: MemberOptions) => fn add_server -> Done,
        route: RaftLeader, effect: Once, limit: Long, since: 1, scope: Cluster;

    /// Promote learners to voters, once they have caught up.
    Promote {
        /// Ids of the learners.
        ids: Vec<u64>,
    } => fn promote_servers -> Done,
        route: RaftLeader, effect: Once, limit: Long, since: 1, scope: Cluster;

    /// Remove a server permanently.
    Remove {
        /// Id of the server.
        id: u64,
        /// Remove the server even if too few reachable servers would remain for a quorum.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        even_without_quorum: bool,
        /// Remove the server even if its node has named volumes.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        even_with_volumes: bool,
        /// Name of the caller, for the event; may be empty.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        actor: String,
    } => fn remove_server -> Done,
        route: RaftLeader, effect: EndsLeadership, limit: Long, since: 1, scope: Cluster;

    /// Change the addresses of a server.
    Move(member: MemberOptions) => fn move_server -> Done,
        route: RaftLeader, effect: Once, limit: Long, since: 1, scope: Cluster;

    /// Transfer the leadership.
    Transfer {
        /// Id of the new leader; the most up-to-date voter if absent.
        #[serde(default)]
        to: Option<u64>,
    } => fn transfer_leadership -> Transferred,
        route: RaftLeader, effect: EndsLeadership, limit: Long, since: 1, scope: Cluster;

    /// Wait until reads on this server see every write that any server acknowledged before.
    Barrier {} => fn barrier -> Done,
        route: Local, effect: Read, limit: Short, since: 1, scope: Shared;

    /// List the servers, as the leader sees them.
    Members {} => fn members -> MembersView,
        route: RaftLeader, effect: Read, limit: Short, since: 1, scope: Cluster;

    /// Read a server's wall clock. Servers send this to each other.
    Clock {} => fn clock -> WallClock,
        route: RaftLeader, effect: Read, limit: Long, since: 3, scope: Cluster;

    /// Save a backup of all acknowledged writes in a new file on this server's machine.
    Snapshot {
        /// Path of the file.
        path: PathBuf,
    } => fn snapshot -> BackupHeader,
        route: Local, effect: Once, limit: Long, since: 1, scope: Cluster;

    /// Record the state of this server's scheduled backups, for the cluster's health.
    ReportBackups(report: BackupReport) => fn report_backups -> Done,
        route: Local, effect: Once, limit: Short, since: 8, scope: Cluster;

    // Nodes and health.

    /// Get the cluster's health. There is a response also without a leader.
    Health {
        /// Include only the services and jobs of this project.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        project: Option<String>,
    } => fn health -> ClusterHealth,
        route: Leader, effect: Read, limit: Short, since: 5, scope: Filter(project);

    /// Get what the leader observes of nodes, such as their heartbeats, by node id.
    Observed {
        /// Ids of the nodes.
        ids: Vec<u64>,
    } => fn observed -> BTreeMap<String, ObservedView>,
        route: Observer, effect: Read, limit: Long, since: 3, scope: Shared;

    /// List the replicas for which a drain would find no other node.
    PreviewDrain(query: DrainQuery) => fn preview_drain -> DrainPreview,
        route: Leader, effect: Read, limit: Short, since: 7, scope: Cluster;

    /// Refuse to drain a node if a replica there has a database that is in no volume.
    CheckDrain {
        /// Id of the node.
        node_id: u64,
    } => fn check_drain -> Done,
        route: Leader, effect: Read, limit: Short, since: 10, scope: Cluster;

    /// List the replicas and tasks on a node.
    NodeReplicas(query: NodeReplicasQuery) => fn node_replicas -> ReplicasOnNode,
        route: Leader, effect: Read, limit: Short, since: 7, scope: Filter(&mut query.project);

    /// Get the cluster's capacity, reservations and measured use, and count its tasks.
    ClusterLoad {} => fn cluster_load -> ClusterLoad,
        route: Leader, effect: Read, limit: Short, since: 8, scope: Cluster;

    /// Get the capacity, reservations and measured use of nodes, and what runs on them.
    NodeLoads {
        /// Ids of the nodes; only the first 100 are used.
        ids: Vec<u64>,
        /// Name only the services and jobs of this project.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        project: Option<String>,
    } => fn node_loads -> NodeLoads,
        route: Leader, effect: Read, limit: Short, since: 8, scope: Filter(project);

    /// Count the replicas of each node in this server's state, as pairs of node id and count.
    ReplicaCounts {} => fn replica_counts -> Vec<(NodeId, usize)>,
        route: Local, effect: Read, limit: Long, since: 7, scope: Shared;

    /// Ask a worker for a heartbeat. The response is true if the worker has a session with this
    /// server and sent one. Servers send this to each other.
    ProbeSession {
        /// Id of the worker's node.
        node_id: u64,
    } => fn probe_session -> bool,
        route: RaftLeader, effect: Once, limit: Long, since: 7, scope: Cluster;

    /// List the volumes on the workers' disks.
    Volumes(query: VolumesQuery) => fn volumes -> DisksView<'static>,
        route: Leader, effect: Read, limit: Short, since: 6, scope: Cluster;

    // Services and jobs.

    /// Change a service or job. The response describes the change, also in a dry run.
    ChangeService(request: ServiceRequest) => fn change_service -> ServiceChanged,
        route: Leader, effect: Queued, limit: Long, since: 2, scope: Name(&mut request.name);

    /// List the services.
    Services(query: ServicesQuery) => fn services -> ServicesPage,
        route: Leader, effect: Read, limit: Short, since: 2,
        scope: Page(&mut query.after, &mut query.project);

    /// Get one service.
    Service(query: ServiceQuery) => fn service -> ServiceView,
        route: Leader, effect: Read, limit: Short, since: 2, scope: Name(&mut query.name);

    /// List the jobs.
    Jobs(query: JobsQuery) => fn jobs -> JobsPage,
        route: Leader, effect: Read, limit: Short, since: 4,
        scope: Page(&mut query.after, &mut query.project);

    /// Get one job, or wait for its next change.
    Job(query: JobQuery) => fn job -> JobView,
        route: Leader, effect: Read, limit: Long, since: 4, scope: Name(&mut query.name);

    /// List the running and waiting work.
    Queue(query: QueueQuery) => fn queue -> QueueView,
        route: Leader, effect: Read, limit: Short, since: 5, scope: Filter(&mut query.project);

    /// Sum up the usage of projects and owners.
    Usage(query: AccountingQuery) => fn usage -> UsageReport,
        route: Leader, effect: Read, limit: Short, since: 5, scope: Filter(&mut query.project);

    /// Read a part of a replica's output. The response is null if no server has a session with its
    /// worker.
    ReadLogs(query: LogsQuery) => fn read_logs -> Option<LogsPart>,
        route: Worker(query.node_id), effect: Read, limit: Short, since: 2,
        scope: Name(&mut query.service);

    /// Ask a worker to open a stream. The response is false if the worker is too old, and null if
    /// it has no session.
    OpenStream(query: StreamQuery) => fn open_stream -> Option<bool>,
        route: Worker(query.node_id), effect: Once, limit: Short, since: 5, scope: Shared;

    // The feed of services.

    /// Wait for changes of some services in this server's copy of the feed.
    ServiceWatch(query: ServiceWatchQuery) => fn watch_services -> TablePage,
        route: Local, effect: Read, limit: Long, since: 5,
        scope: Names(&mut query.names, &mut query.project);

    /// Wait for changes of the watched services in the leader's feed. Followers send this.
    SelectedNews(query: SelectedNewsQuery) => fn selected_news -> SelectedNews,
        route: Leader, effect: Background, limit: Long, since: 7, scope: Cluster;

    // Applications.

    /// Release, roll back or remove an application. The response describes the change, also in a
    /// dry run.
    ChangeApplication(request: ApplicationRequest) => fn change_application -> ApplicationChanged,
        route: RaftLeader, effect: Once, limit: Long, since: 6, scope: Name(&mut request.name);

    /// List the applications.
    Applications(query: ApplicationsQuery) => fn applications -> ApplicationsPage,
        route: RaftLeader, effect: Read, limit: Short, since: 6, scope: Filter(&mut query.project);

    /// Get one application.
    Application(query: ApplicationQuery) => fn application -> ApplicationView,
        route: RaftLeader, effect: Read, limit: Short, since: 6, scope: Name(&mut query.name);

    /// List the services and jobs that were applied from the files of a folder, from this server's
    /// state.
    Sources(query: SourcesQuery) => fn sources -> SourcesPage,
        route: Local, effect: Read, limit: Long, since: 6, scope: Filter(&mut query.project);

    // Artifacts, locks and sign-in.

    /// Find, fetch, admit or replicate an artifact. `server::within` checks which project it
    /// belongs to.
    Artifact(request: ArtifactRequest) => fn artifact -> ArtifactFile,
        route: Local, effect: Once, limit: Long, since: 4, scope: Shared;

    /// List the artifacts that are in use, from this server's state.
    Artifacts {} => fn artifacts -> ArtifactsInUse,
        route: Local, effect: Read, limit: Long, since: 4, scope: ResponseOnly;

    /// Renew the leases of locks. The response lists the locks that are no longer held.
    RenewLocks {
        /// The locks.
        items: Vec<HeldLock>,
    } => fn renew_locks -> LocksRenewed,
        route: RaftLeader, effect: Read, limit: Long, since: 1, scope: Cluster;

    /// Read the renewals of locks that a server recorded when it last led; null if it has none.
    LastRenewals {
        /// Id of the server.
        server: u64,
    } => fn last_renewals -> Option<LastRenewals>,
        route: Server(*server), effect: Read, limit: Short, since: 10, scope: Cluster;

    /// Store a one-time sign-in code of the dashboard on this server.
    KeepCode(code: SignInCode) => fn keep_code -> Done,
        route: Local, effect: Once, limit: Long, since: 5, scope: Cluster;

    /// Redeem a one-time sign-in code. The response is its session, or null.
    TakeCode {
        /// Id of the server that stores the code.
        server: u64,
        /// SHA-256 of the code.
        hash: String,
    } => fn take_code -> Option<String>,
        route: Server(*server), effect: Once, limit: Short, since: 5, scope: Cluster;
}

impl AdminRequest {
    /// Return the refusal for a request that a leader at feature level `level` does not support,
    /// either entirely or in one of its fields.
    pub fn too_new_for(&self, level: FeatureLevel) -> Refusal {
        let needed = self.policy().since.max(level + 1);
        Refusal::FeatureLevelTooLow { command: "this request".into(), needed, level }
    }
}

/// The response type of a request.
#[cfg(feature = "schema")]
pub struct ResponseType {
    /// Name of the request's variant.
    pub request: &'static str,
    pub schema: fn(&mut schemars::SchemaGenerator) -> schemars::Schema,
    /// What is applied to the response within a project; `None` if the request is rejected there.
    #[cfg_attr(not(test), expect(dead_code, reason = "a test compares it with the schema"))]
    pub(crate) localizer: Option<crate::answers::names::Localizer>,
}

#[cfg(test)]
mod tests;
