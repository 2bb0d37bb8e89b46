//! Answers about projects.

use serde::Serialize;
use zlayer_core::project::ProjectRecord;

/// A project and what is in it.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct ProjectView<'a> {
    pub(crate) settings: &'a ProjectRecord,
    /// Changes with the settings.
    pub(crate) revision: u64,
    pub(crate) services: usize,
    pub(crate) jobs: usize,
    /// Names of its API tokens.
    pub(crate) tokens: Vec<&'a str>,
    /// Up to 100 services and jobs that were applied under other settings, and do not meet the present ones.
    pub(crate) outdated: Vec<&'a str>,
}

/// Projects: `default` first, then by name.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct ProjectViews<'a> {
    pub(crate) items: Vec<ProjectView<'a>>,
}
