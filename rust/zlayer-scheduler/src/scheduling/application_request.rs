//! Requests and decisions that change an application.

use serde::{Deserialize, Serialize};
use zlayer_core::command::Command;
use zlayer_core::names::qualified::sibling;
use zlayer_core::service::{ServiceVerb, Spec, VersionNote};
use zlayer_core::state::State;

use super::decision::ServiceRequest;
use super::submission_order::Submission;

/// A request to change an application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ApplicationRequest {
    /// Name of the application.
    pub name: String,
    /// The requested operation.
    pub verb: ApplicationVerb,
    /// Name of the caller; may be empty.
    #[serde(default)]
    pub actor: String,
    /// The account of the actor's token, if it has one of its own.
    #[serde(default)]
    pub user: Option<String>,
    /// The actor has the scope `admin`.
    #[serde(default)]
    pub is_admin: bool,
    /// Also cancel the runs of other owners.
    #[serde(default)]
    pub force: bool,
    /// Change nothing, and say what would be changed.
    #[serde(default)]
    pub dry_run: bool,
    /// The apply that the request belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub submission: Option<Submission>,
}

/// An operation that a user requests on an application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ApplicationVerb {
    /// Make a release, and the application if it is new.
    Release {
        /// Its services and jobs, in the order of their needs.
        declarations: Vec<Declaration>,
        /// Message and commit of the release.
        note: VersionNote,
        /// Remove the other members once it has succeeded.
        prune: bool,
    },
    /// Make a release with the declarations of an earlier one.
    RollBack {
        /// Number of that release; none for the one before.
        to: Option<u64>,
    },
    /// Remove all members, and forget the application.
    Remove,
}

/// A service or job in a requested release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "PartDeclaration"))]
#[serde(deny_unknown_fields)]
pub struct Declaration {
    /// Its name within the project.
    pub name: String,
    /// Replicas that are wanted; none keeps the number, or stands for 1 for a new service.
    #[serde(default)]
    pub replicas: Option<u32>,
    /// What is declared.
    pub spec: Box<Spec>,
}

/// A decision about an application, to be committed.
#[derive(Debug)]
pub struct ApplicationDecision {
    /// The entry for the log.
    pub command: Command,
    /// The state after that entry, provided that no other entry is applied first.
    pub after: State,
}

impl ApplicationRequest {
    /// Build a request for one member of the application, with the same caller and options.
    pub(super) fn for_member(&self, name: &str, verb: ServiceVerb) -> ServiceRequest {
        ServiceRequest {
            name: sibling(&self.name, name),
            verb,
            actor: self.actor.clone(),
            user: self.user.clone(),
            is_admin: self.is_admin,
            force: self.force,
            dry_run: self.dry_run,
            if_revision: None,
            submission: None,
        }
    }
}
