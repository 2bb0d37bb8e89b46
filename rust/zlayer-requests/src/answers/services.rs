//! Services and their replicas, as users see them.

use std::collections::BTreeMap;

use serde::Serialize;
use zlayer_core::desired::Superseded;
use zlayer_core::record::NodeId;
use zlayer_core::service::{Intent, Kind, Spec, StopCause, VersionNote};
use zlayer_core::time::UnixMs;
use zlayer_scheduler::placement::ReasonKind;
use zlayer_scheduler::scheduling::Trial;
use zlayer_scheduler::verdict::Verdict;

use super::names::{Qualified, localize_fields};
use super::service_watch::ReplicaSummary;

/// The phase of a service's rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Phase"))]
#[serde(rename_all = "snake_case")]
pub enum ShownPhase {
    Rolling,
    Done,
    RollingBack,
    RolledBack,
    Held,
}

impl ShownPhase {
    /// Return the name that it has in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Rolling => "rolling",
            Self::Done => "done",
            Self::RollingBack => "rolling_back",
            Self::RolledBack => "rolled_back",
            Self::Held => "held",
        }
    }
}

/// The state of a replica; `unknown` on a node without a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ReplicaState"))]
#[serde(rename_all = "snake_case")]
pub enum ShownState {
    Fetching,
    Installing,
    Starting,
    Healthy,
    Unhealthy,
    Failed,
    Stopping,
    Unknown,
}

impl ShownState {
    /// Return the name that it has in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Fetching => "fetching",
            Self::Installing => "installing",
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
            Self::Failed => "failed",
            Self::Stopping => "stopping",
            Self::Unknown => "unknown",
        }
    }
}

/// Why a replica is not placed on a group of nodes. The counts in a list add up to the number of
/// nodes, and the group with the node that comes closest is first.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReasonCount {
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub reason: ReasonKind,
    pub nodes: u64,
    /// The reason with concrete figures for the closest of these nodes, `node_id`.
    pub text: String,
    pub node_id: NodeId,
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub node_name: String,
}

/// The result of a change, or of a dry run.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServiceChanged {
    pub name: Qualified,
    /// Revision of the service.
    pub revision: u64,
    pub version: u64,
    pub wanted: usize,
    pub is_new: bool,
    /// In a dry run of a declaration: the declaration is already in effect, no version is waiting,
    /// no update is held, and the last run has not failed or been cancelled.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub up_to_date: bool,
    /// Number of replicas to start; `stop` counts those to stop, and `pending` those that cannot be
    /// placed.
    pub start: usize,
    pub stop: usize,
    /// Number of replicas that are replaced by replicas on other nodes.
    pub r#move: usize,
    pub pending: usize,
    pub reasons: Vec<ReasonCount>,
    /// Human-readable notes.
    pub notes: Vec<String>,
    /// In mode `static`, ids of the nodes that have not received the change yet; they receive it
    /// when they reconnect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub partial: Vec<NodeId>,
    /// For a job, the run that the change created or affected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<u64>,
    /// For a job, the runs that the change cancelled. A new version cancels those that had not
    /// started.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cancelled: Vec<u64>,
    /// For a retry, the runs of other jobs that were cancelled for this one and are queued again;
    /// only the first 1,000.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub revived: Vec<RevivedRun>,
}

localize_fields!(ServiceChanged { name });

/// A run that a retry has queued again.
#[derive(Clone, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RevivedRun {
    /// Name of its job, which is in the same project.
    pub job: String,
    pub run: u64,
}

/// A summary of a service.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ServiceSummary"))]
pub struct ServiceOverview {
    pub name: Qualified,
    pub kind: Kind,
    pub intent: Intent,
    pub wanted: usize,
    /// Slots with a replica that was healthy at its last report. Tables and metrics show `serving`.
    pub ready: usize,
    /// Replicas that the verdict counts as ready: unlike `ready`, none that keeps restarting or
    /// whose worker is out of contact.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub serving: usize,
    pub running: usize,
    pub pending: usize,
    /// Replicas that a rebalance has yet to replace.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub moving: usize,
    /// Slots that have yet to be proven with a new address or secret. Absent below feature level
    /// 10, where those are rolled out as a version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repairing: Option<usize>,
    /// Why a replica does not start with a new address or secret. The cluster keeps trying.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repair_failure: Option<String>,
    pub version: u64,
    pub phase: ShownPhase,
    pub paused: bool,
    /// Version that a rollback would restore; null if there is none, or if the last rollout was a
    /// rollback.
    pub rollback_to: Option<u64>,
    pub revision: u64,
    /// The first thing that the service is waiting for, with its deadline, and the latest error of
    /// a failed update.
    pub message: Option<String>,
    /// Health of the service.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub verdict: Verdict,
    /// The version that waits for its needs, if one does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting: Option<WaitingView>,
    /// Version that the last update was rolled back from; null if there is none.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub abandoned_version: Option<u64>,
    /// Milliseconds until the rollout of `version` is done if nothing else happens: 0 if it is
    /// done, and null if it waits for something other than a timer. A stopped service is done when
    /// no replica is left.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub done_in_ms: Option<u64>,
}

localize_fields!(ServiceOverview { name });

/// A version that is not rolled out until its needs are met.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct WaitingView {
    pub version: u64,
    /// Whether a need has failed.
    pub failed: bool,
    /// What the version is waiting for, or which need has failed.
    pub text: String,
    /// By name, the run of each needed job that has not succeeded, and the version of each needed
    /// service (0 for any).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub awaited: BTreeMap<String, u64>,
}

/// A page of services, sorted by name.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServicesPage {
    pub items: Vec<ServiceOverview>,
    pub revision: u64,
}

localize_fields!(ServicesPage { items });

/// A retained version of a service.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct VersionView {
    pub version: u64,
    pub at_ms: UnixMs,
    pub by: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<Box<VersionNote>>,
    /// Whether it is known to have been rolled out in full.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub proven: bool,
}

/// A replica.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ReplicaView"))]
pub struct ReplicaDetails {
    /// Service and slot, such as `web.3`.
    pub name: Qualified,
    pub fence: u64,
    #[serde(flatten)]
    pub summary: ReplicaSummary,
    pub since_ms_ago: Option<u64>,
    /// Whether the replica has shown that it works on its node.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub trial: Trial,
}

localize_fields!(ReplicaDetails { name });

/// A replica that has ended; its node keeps its output for a while.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "FormerReplica"))]
pub struct FormerView {
    /// Service and slot, such as `web.3`.
    pub name: Qualified,
    pub slot: u32,
    pub fence: u64,
    pub version: u64,
    pub node_id: NodeId,
    /// Empty for a node that was removed.
    pub node_name: String,
    /// Why the replica was stopped or abandoned; absent if that happened below feature level 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_cause: Option<StopCause>,
}

localize_fields!(FormerView { name });

/// The files that a replica has created or changed in its own folder, which no volume has.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct WrittenView {
    pub slot: u32,
    pub fence: u64,
    pub node_id: NodeId,
    pub node_name: String,
    /// Number of files.
    pub files: u32,
    /// Paths of the largest files.
    pub names: Vec<String>,
    /// Paths of the SQLite databases.
    pub databases: Vec<String>,
    /// The folder on the node in which the files are set aside; empty while the replica has them.
    pub folder: String,
}

/// Why a replica is not placed on a node.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodeReason {
    pub node_id: NodeId,
    pub node_name: String,
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub reason: ReasonKind,
    pub text: String,
}

/// The details of a service, without its specs.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServiceDetails {
    #[serde(flatten)]
    pub summary: ServiceOverview,
    pub versions: Vec<VersionView>,
    pub replicas: Vec<ReplicaDetails>,
    /// The most recently ended replica of each slot, newest last.
    pub former: Vec<FormerView>,
    /// The files that replicas have written outside volumes, for up to 100 replicas.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub written: Vec<WrittenView>,
    /// Everything that the service is waiting for, with deadlines.
    pub waits: Vec<String>,
    /// The moves of a rebalance that have ended on their old nodes, until the next change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebalance_failure: Option<String>,
    /// Number of changes queued behind another change.
    pub changes_waiting: usize,
    pub reasons: Vec<ReasonCount>,
    /// The reason for each node; empty unless requested with `why`.
    pub nodes: Vec<NodeReason>,
}

localize_fields!(ServiceDetails { ..summary, replicas, former });

/// Full details of a service.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServiceView {
    #[serde(flatten)]
    pub details: ServiceDetails,
    pub spec: Spec,
    /// The declaration that lost a conflict after a network partition, until the service is changed
    /// again; otherwise null.
    pub superseded: Option<Superseded>,
}

localize_fields!(ServiceView { ..details });
