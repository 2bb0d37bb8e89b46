//! The Python packages that a worker installs before it starts a replica.

use serde::{Deserialize, Serialize};

use super::error::{ServiceError, invalid};

/// Maximum number of entries in a list, and maximum length of an entry or a path in bytes. Longer
/// lists belong in a file.
const ENTRIES_MAX: usize = 100;
const BYTES_MAX: usize = 300;

/// The Python packages of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Requirements {
    /// Path of a requirements file or a `pyproject.toml`, relative to the root of the artifact.
    File(String),
    /// Requirements such as `fastapi>=0.110`.
    List(Vec<String>),
}

impl Requirements {
    pub(super) fn check(&self, has_artifact: bool) -> Result<(), ServiceError> {
        let is_line = |text: &String| {
            (1..=BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control)
        };
        let reason = match self {
            Self::File(_) if !has_artifact => "a list: a file needs an artifact".to_owned(),
            Self::File(path)
                if !is_line(path)
                    || path.starts_with('/')
                    || path.split('/').any(|part| part == "..") =>
            {
                format!("a path inside the artifact, of at most {BYTES_MAX} bytes")
            }
            Self::List(list) if list.len() > ENTRIES_MAX || !list.iter().all(is_line) => {
                format!("at most {ENTRIES_MAX} lines of 1 to {BYTES_MAX} bytes")
            }
            Self::File(_) | Self::List(_) => return Ok(()),
        };
        invalid("requirements", reason)
    }
}
