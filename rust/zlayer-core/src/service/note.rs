//! The message and git commit that describe a version.

use serde::{Deserialize, Serialize};

use super::error::{ServiceError, invalid};

/// Maximum lengths of a message and of a commit id, in characters. They allow for a long subject
/// line, and for a SHA-256 with a suffix.
const CHARS_MAX: (usize, usize) = (200, 80);

/// The message and git commit of a version. Changing only the note does not create a new version.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct VersionNote {
    /// A one-line description; may be empty.
    pub message: String,
    /// The git commit of the service's file, with `-dirty` if there were uncommitted changes; may
    /// be empty.
    pub commit: String,
    /// Only in a request: `FOLDER/FILE`, which stands for the file that declares the service.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub source: String,
    /// Only in a request: the application for whose release the declaration is checked.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub application: String,
    /// Only in a request: the volumes that may start empty after a rename, or get the data of
    /// another service. The leader removes this field before it writes the log.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accept_volumes: Vec<String>,
}

impl VersionNote {
    /// Whether any request-only field is set.
    pub(crate) fn has_request_keys(&self) -> bool {
        !self.source.is_empty() || !self.application.is_empty() || !self.accept_volumes.is_empty()
    }

    /// Return the note without its request-only fields; none if it had only those.
    pub(super) fn kept(mut self: Box<Self>) -> Option<Box<Self>> {
        let had_request_keys = self.has_request_keys();
        self.source = String::new();
        self.application = String::new();
        self.accept_volumes = Vec::new();
        (!had_request_keys || *self != Self::default()).then_some(self)
    }

    pub(crate) fn check(&self) -> Result<(), ServiceError> {
        let texts = [
            ("message", &self.message, CHARS_MAX.0),
            ("commit", &self.commit, CHARS_MAX.1),
            ("source", &self.source, CHARS_MAX.0),
        ];
        for (field, text, chars_max) in texts {
            if text.chars().count() > chars_max || text.contains(char::is_control) {
                return invalid(field, format!("one line of at most {chars_max} characters"));
            }
        }
        Ok(())
    }
}
