//! Changes to an application, as recorded in the log.

use serde::{Deserialize, Serialize};

use crate::job::JobVerb;
use crate::service::{Spec, VersionNote};

/// A change to an application, already validated by the leader. Names of services and jobs are
/// local to the project.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ApplicationChange {
    /// Start a release, superseding any release in progress.
    Release {
        /// Its services and jobs, in dependency order.
        parts: Vec<NewPart>,
        /// Message and commit of the release.
        note: VersionNote,
        /// Members to remove once the release has succeeded.
        prune: Vec<String>,
    },
    /// Begin a release that has the declarations of an earlier one. No job runs for it.
    RollBack {
        /// Number of the earlier release.
        to: u64,
        /// Members to remove once the release has succeeded.
        prune: Vec<String>,
    },
    /// End the newest release as a success, and remove the members that are in its `prune` list.
    Succeed,
    /// Mark the newest release as failed, and roll it back if an earlier release has succeeded.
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
    /// The declaration, with the project's settings applied.
    pub spec: Box<Spec>,
    /// The action for an unchanged job: retry a failed run, or run again after a job that it
    /// depends on.
    pub then: Option<JobVerb>,
}
