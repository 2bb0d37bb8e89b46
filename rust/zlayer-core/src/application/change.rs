//! Changes to an application, as recorded in the log.

use serde::{Deserialize, Serialize};

use crate::job::JobVerb;
use crate::service::{Spec, VersionNote};

/// A change of an application. The leader has checked it, and services and jobs have their names within the project.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ApplicationChange {
    /// Start a release, superseding any release in progress.
    Release {
        /// Its services and jobs, in dependency order.
        parts: Vec<NewPart>,
        /// Message and commit of the release.
        note: VersionNote,
        /// Members to remove once it has succeeded.
        prune: Vec<String>,
    },
    /// Begin a release that has the declarations of an earlier one. No job runs for it.
    RollBack {
        /// Number of the earlier release.
        to: u64,
        /// Members to remove once it has succeeded.
        prune: Vec<String>,
    },
    /// End the newest release as a success, and prune.
    Succeed,
    /// End the newest release as a failure, and undo it unless none has succeeded before.
    Fail {
        /// The service that has failed.
        service: String,
        /// Human-readable reason for the failure.
        why: String,
    },
    /// Remove all members, and forget the application.
    Remove,
}

/// A service or job that a release declares.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewPart {
    /// Name of the service or job, within the project.
    pub name: String,
    /// Desired number of replicas; none keeps the current number.
    pub replicas: Option<u32>,
    /// What is declared, with the project's settings.
    pub spec: Box<Spec>,
    /// What an unchanged job does: it retries a run that has failed, or runs again after a job that it needs.
    pub then: Option<JobVerb>,
}
