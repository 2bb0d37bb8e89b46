//! Requests about the artifacts that the servers store.

use serde::{Deserialize, Serialize};

/// A request about one artifact. The server that gets it carries it out, and answers with the file's place on its disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ArtifactRequest {
    /// SHA-256 of the artifact.
    pub sha256: String,
    /// Its size in bytes; `find` and `fetch` ignore it.
    #[serde(default)]
    pub size: u64,
    /// What is asked.
    pub verb: ArtifactVerb,
}

/// What is asked about an artifact.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ArtifactVerb {
    /// Find out whether any server has it.
    Find,
    /// Make sure that this server has it.
    Fetch,
    /// Check that this server can take it.
    Admit,
    /// As `admit`, and create an empty file beside its place, with the space for it. The caller then writes that file, verifies
    /// it and renames it to the hash.
    Reserve,
    /// Make sure that a majority of the servers has it on disk.
    Replicate,
}
