//! Requests about the artifacts that the servers store.

use serde::{Deserialize, Serialize};

/// A request about one artifact. The receiving server handles it, and responds with the file's path
/// on its disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ArtifactRequest {
    /// SHA-256 of the artifact.
    pub sha256: String,
    /// Its size in bytes; `find` and `fetch` ignore it.
    #[serde(default)]
    pub size: u64,
    /// The operation.
    pub verb: ArtifactVerb,
}

/// An operation on an artifact.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ArtifactVerb {
    /// Find out whether any server has it.
    Find,
    /// Make sure that this server has it.
    Fetch,
    /// Check that this server has space for it.
    Admit,
    /// As `admit`, and also create a temporary file with that space reserved. The caller writes the
    /// file, verifies it, and renames it to the hash.
    Reserve,
    /// Make sure that a majority of the servers has it on disk.
    Replicate,
}
