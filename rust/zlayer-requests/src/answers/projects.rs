//! Responses about projects.

use serde::Serialize;
use zlayer_core::project::ProjectRecord;
use zlayer_core::time::UnixMs;

/// A project and what is in it.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ProjectView<'a> {
    pub settings: &'a ProjectRecord,
    /// The uid that its programs run as, unless it has a `user`.
    pub uid: u32,
    /// False below feature level 10, where `uid` is the one that the project will get.
    pub is_uid_in_use: bool,
    /// Changes whenever the settings change.
    pub revision: u64,
    pub services: usize,
    pub jobs: usize,
    /// Names of its API tokens.
    pub tokens: Vec<&'a str>,
    /// Up to 100 services and jobs that were applied under other settings and do not meet the
    /// present ones, or that run as the account of a revoked token.
    pub outdated: Vec<&'a str>,
}

/// Projects: `default` first, then by name.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ProjectViews<'a> {
    pub items: Vec<ProjectView<'a>>,
}

/// A service, or a job with a schedule or with runs that have not ended.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OwnedItem<'a> {
    /// `PROJECT..NAME`, or `NAME` alone in the project `default`.
    pub name: &'a str,
    pub is_job: bool,
    /// When the job's schedule starts the owner's next run; null if it does not.
    pub next_run_ms: Option<UnixMs>,
    /// The owner's runs that have not ended.
    pub runs: Vec<u64>,
    /// The owner's account, if the newest version runs under it. The schedule then starts runs only
    /// while the token exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<&'a str>,
}

/// Whether a member of a project may enter a replica, or use the volumes of a service.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "MemberAccess"))]
pub struct Access {
    /// Whether this server knows the service or job.
    pub exists: bool,
    /// Why access is refused; null if it is allowed.
    pub refusal: Option<String>,
    /// Fences of the lanes whose leftover files the member may read; null if this server does not
    /// know the replica.
    pub lanes: Option<Vec<u64>>,
}

/// The services and jobs that an owner has running, queued or scheduled.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OwnedWork<'a> {
    /// The first 100, by name.
    pub items: Vec<OwnedItem<'a>>,
    /// Number of services and jobs, listed or not.
    pub total: usize,
}
