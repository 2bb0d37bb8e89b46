//! Queries for applications, and for the files that services were applied from.

use serde::{Deserialize, Serialize};

/// The applications of a project.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct ApplicationsQuery {
    /// Name of the project; none for all.
    pub project: Option<String>,
}

/// One application.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ApplicationQuery {
    /// Name of the application.
    pub name: String,
}

/// The services and jobs that were applied from the files of one folder.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct SourcesQuery {
    /// Identifies the folder: the part of a source before its `/`.
    pub folder: String,
    /// Name of the project; none for `default`.
    #[serde(default)]
    pub project: Option<String>,
}
