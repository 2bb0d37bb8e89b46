//! Answers about artifacts.

use std::path::PathBuf;

use serde::Serialize;

/// An artifact, and its place on this server's disk.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct ArtifactFile {
    /// Size in bytes.
    pub(crate) size: u64,
    /// Where this server has the file, or would put it.
    pub(crate) path: PathBuf,
}

/// An artifact used by a retained version of a service.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct ArtifactInUse {
    /// SHA-256 of the file.
    pub(crate) sha256: String,
    /// Size in bytes.
    pub(crate) size: u64,
    /// Names of the services that use it.
    pub(crate) services: Vec<String>,
    /// Whether the responding server has a copy.
    pub(crate) is_here: bool,
}

/// The artifacts used by retained service versions.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct ArtifactsInUse {
    /// Sorted by hash.
    pub(crate) items: Vec<ArtifactInUse>,
}
