//! Applications and their releases. Their services and jobs always have their names within the
//! project.

use serde::Serialize;
use zlayer_core::time::UnixMs;
use zlayer_scheduler::verdict::{MemberStanding, Verdict};

use super::names::{Localize, Qualified, localize_fields};

/// The applications.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ApplicationsPage {
    /// All of them, by name.
    pub items: Vec<ApplicationSummary>,
    /// Revision of the newest event.
    pub revision: u64,
}

localize_fields!(ApplicationsPage { items });

/// A summary of an application.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ApplicationSummary {
    /// Name of the application.
    pub name: Qualified,
    /// Its health: that of its newest release, or of its worst member.
    pub verdict: Verdict,
    /// The application's newest release.
    pub release: ReleaseView,
    /// Number of the newest release that has succeeded; null if none has.
    pub current: Option<u64>,
    /// Number of the release that a rollback without a number goes to; null if that is refused.
    pub rollback_to: Option<u64>,
    /// Nothing is being rolled out, rolled back or removed.
    pub is_settled: bool,
    /// Number of its services.
    pub services: usize,
    /// Number of its jobs.
    pub jobs: usize,
}

localize_fields!(ApplicationSummary { name });

/// An application with its releases and members.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ApplicationView {
    #[serde(flatten)]
    pub summary: ApplicationSummary,
    /// The kept releases, newest first.
    pub releases: Vec<ReleaseView>,
    /// Its services and jobs, by name.
    pub members: Vec<ApplicationMember>,
}

localize_fields!(ApplicationView { ..summary });

/// The state of a release.
#[derive(Debug, Clone, Copy, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ReleaseStatus {
    /// Some of its services are still rolling out.
    Rolling,
    /// All of its services have rolled out.
    Succeeded,
    /// One of its services has failed.
    Failed,
    /// Another release started before this one had ended.
    Superseded,
}

/// One release.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReleaseView {
    /// Its number, from 1.
    pub number: u64,
    /// Whether the release is rolling out, or how it has ended.
    pub state: ReleaseStatus,
    /// Why it failed; otherwise empty.
    pub reason: String,
    /// The service that failed; otherwise empty.
    pub failed: String,
    /// The release that its services returned to after its failure; otherwise null.
    pub returned_to: Option<u64>,
    /// A one-line description; may be empty.
    pub message: String,
    /// The git commit of its files, with `-dirty` if there were uncommitted changes; may be empty.
    pub commit: String,
    /// Name of the token that made it.
    pub owner: String,
    /// Time at which the release began.
    pub at_ms: UnixMs,
    /// When it ended; null while it rolls out.
    pub ended_ms: Option<UnixMs>,
    /// If it is a rollback, the release that first had its declarations; otherwise null.
    pub rollback_of: Option<u64>,
    /// Members that are removed once it has succeeded.
    pub prune: Vec<String>,
    /// Its services and jobs, in the order of their needs.
    pub parts: Vec<ReleasePart>,
}

/// The kind of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum PartKind {
    /// A service.
    Service,
    /// A job.
    Job,
}

/// A service or job of a release.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReleasePart {
    /// Name of the service or job, within the project.
    pub name: String,
    /// Whether it is a service or a job.
    pub kind: PartKind,
    /// The version that the release gave it.
    pub version: u64,
    /// For a job without a schedule, its newest run at the time of the release; otherwise null.
    pub run: Option<u64>,
    /// Whether the release has changed it.
    pub changed: bool,
}

/// A service or job of an application, as it is now.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ApplicationMember {
    /// Name of the service or job, within the project.
    pub name: String,
    /// Whether it is a service or a job.
    pub kind: PartKind,
    /// The version that it runs or rolls out; null if it was removed.
    pub version: Option<u64>,
    /// How it relates to the release that is in force.
    pub standing: MemberStanding,
    /// Health of the service or job itself.
    pub verdict: Verdict,
}

/// What a request has done to an application, or would do.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ApplicationChanged {
    /// Name of the application.
    pub name: Qualified,
    /// Number of the new release; null after a removal.
    pub release: Option<u64>,
    /// If that is a rollback, the release that first had its declarations; otherwise null.
    pub rollback_of: Option<u64>,
    /// What happened to each service and job.
    pub parts: Vec<PartChanged>,
    /// Members that are removed once the release has succeeded.
    pub prune: Vec<String>,
    /// Members that are not in the release, and stay.
    pub left_over: Vec<String>,
    /// Human-readable notes.
    pub notes: Vec<String>,
}

localize_fields!(ApplicationChanged { name });

/// What a request has done to a service or job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum PartAction {
    /// It is new.
    Created,
    /// It has a new version, or another number of replicas.
    Updated,
    /// It is unchanged.
    Unchanged,
    /// The job runs again, after a job that it needs.
    Rerun,
    /// The job's last run had failed, and is tried again.
    Retried,
    /// It is being removed.
    Removed,
}

/// A service or job that a change of its application affected.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PartChanged {
    /// Name of the service or job, within the project.
    pub name: String,
    /// Whether it is a service or a job.
    pub kind: PartKind,
    /// What was done.
    pub action: PartAction,
    /// The version that is declared now.
    pub version: u64,
    /// Revision of the service or job after the request.
    pub revision: u64,
    /// For a job without a schedule, its newest run; otherwise null.
    pub run: Option<u64>,
}

/// The services and jobs that were applied from the files of one folder.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SourcesPage {
    /// The first thousand, by name.
    pub items: Vec<Sourced>,
}

impl Localize for SourcesPage {}

/// A service or job with the file that it was last applied from.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Sourced {
    /// Name of the service or job, within the project.
    pub name: String,
    /// Whether it is a service or a job.
    pub kind: PartKind,
    /// `FOLDER/FILE`, as `apply` gave it.
    pub source: String,
}
