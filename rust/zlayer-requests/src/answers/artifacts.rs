//! Responses about artifacts.

use std::path::PathBuf;

use serde::Serialize;
use serde_json::Value;
use zlayer_core::access::scope::Scope;

use super::names::{Localize, Qualified, localize_fields};

/// An artifact, and its path on this server's disk.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ArtifactFile {
    /// Size in bytes.
    pub size: u64,
    /// Where this server has the file, or would put it.
    pub path: PathBuf,
}

/// An artifact used by a retained version of a service.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ArtifactInUse {
    /// SHA-256 of the file.
    pub sha256: String,
    /// Size in bytes.
    pub size: u64,
    /// Names of the services that use it.
    pub services: Vec<Qualified>,
    /// Whether the responding server has a copy.
    pub is_here: bool,
}

impl Localize for ArtifactInUse {
    /// An artifact is visible to a project if one of the project's services uses it.
    fn localize(json: &mut Value, scope: &Scope) -> bool {
        let Some(services) = json.get_mut("services") else { return false };
        Vec::<Qualified>::localize(services, scope);
        services.as_array().is_some_and(|visible| !visible.is_empty())
    }
}

/// The artifacts used by retained service versions.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ArtifactsInUse {
    /// Sorted by hash.
    pub items: Vec<ArtifactInUse>,
}

localize_fields!(ArtifactsInUse { items });
