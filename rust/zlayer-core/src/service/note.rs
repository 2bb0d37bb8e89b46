//! Why a version was made, and from what.

use serde::{Deserialize, Serialize};

use super::error::{ServiceError, invalid};

/// Most characters of a message, and of a commit. Chosen: a long subject line, and a SHA-256 with a suffix.
const CHARS_MAX: (usize, usize) = (200, 80);

/// Why a version was made, and from what. Another note alone makes no new version.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct VersionNote {
    /// One line for people; may be empty.
    pub message: String,
    /// The git commit of its file, with `-dirty` if there were changes beside it; may be empty.
    pub commit: String,
}

impl VersionNote {
    pub(super) fn check(&self) -> Result<(), ServiceError> {
        let texts =
            [("message", &self.message, CHARS_MAX.0), ("commit", &self.commit, CHARS_MAX.1)];
        for (field, text, most) in texts {
            if text.chars().count() > most || text.contains(char::is_control) {
                return invalid(field, format!("one line of at most {most} characters"));
            }
        }
        Ok(())
    }
}
