//! The file that holds a service's program.

use serde::{Deserialize, Serialize};

use super::error::{ServiceError, invalid};

/// Longest file name, bytes: what file systems allow.
const NAME_BYTES_MAX: usize = 255;

/// Longest URL, bytes. Signed URLs of object stores fit.
const URL_BYTES_MAX: usize = 4096;

/// A file that workers fetch before they start a replica. The control log only has this
/// description, never the bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Artifact {
    /// SHA-256 of the file, as 64 lower-case hexadecimal digits.
    pub sha256: String,
    /// Size in bytes; 0 with a URL.
    pub size: u64,
    /// File name. Its suffix says whether and how the file is unpacked.
    pub name: String,
    /// URL from which workers download the file; none if the servers store it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
}

/// A file or folder of the artifact that a container mounts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ArtifactMount {
    /// Its path in the artifact; empty for the whole artifact.
    pub path: String,
    /// Whether the replica may change its own copy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub writable: bool,
}

impl Artifact {
    /// Whether the servers store the file.
    pub fn is_stored(&self) -> bool {
        self.url.is_none()
    }

    pub(super) fn check(&self) -> Result<(), ServiceError> {
        if !is_sha256(&self.sha256) {
            return invalid("artifact.sha256", "64 lower-case hexadecimal digits");
        }
        let name = self.name.as_str();
        if matches!(name, "" | "." | "..")
            || name.len() > NAME_BYTES_MAX
            || name.contains(|c: char| c == '/' || c.is_control())
        {
            return invalid("artifact.name", "a file name without a folder");
        }
        let is_url = |url: &String| {
            (url.starts_with("https://") || url.starts_with("http://"))
                && url.len() <= URL_BYTES_MAX
                && !url.contains(char::is_control)
        };
        if self.url.as_ref().is_some_and(|url| !is_url(url)) {
            return invalid("artifact.url", "an http or https URL");
        }
        Ok(())
    }
}

/// Whether the text is a SHA-256 in the format that names artifacts. Such a text is safe as a file
/// name.
pub fn is_sha256(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}
