//! Why an artifact was not stored or fetched.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

/// The kinds of failure, ordered from the least to the most informative for a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// The server does not have the artifact.
    Missing,
    /// A server can't be reached, or the connection broke.
    Unavailable,
    /// The caller may not have the artifact.
    Refused,
    /// Other transfers have to end first.
    Busy,
    /// The received data does not match the expected hash.
    Corrupt,
    /// The artifact is larger than the server allows.
    TooLarge,
    /// A disk is full, or a file can't be used.
    Disk,
}

/// Why an artifact was not stored or fetched.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct ArtifactError {
    /// The kind of failure, for programs.
    pub reason: Reason,
    /// The description, for people.
    pub message: String,
}

impl ArtifactError {
    /// Create an error.
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }

    pub(crate) fn disk(path: &Path, error: &io::Error) -> Self {
        Self::new(Reason::Disk, format!("{}: {error}", path.display()))
    }

    pub(crate) fn network(error: &io::Error) -> Self {
        let message = match error.kind() {
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => "no answer in time".into(),
            io::ErrorKind::UnexpectedEof => "the connection was closed".into(),
            _ => error.to_string(),
        };
        Self::new(Reason::Unavailable, message)
    }

    /// The error of a transfer that was cancelled.
    pub fn cancelled() -> Self {
        Self::new(Reason::Unavailable, "the transfer was cancelled")
    }

    /// Join the failures of several servers, each with the server's name; the most informative
    /// reason wins.
    pub fn combine(summary: &str, failures: &[(String, Self)]) -> Self {
        let reason = failures.iter().map(|(_, error)| error.reason).max();
        let details = failures.iter().map(|(server, error)| format!("{server}: {error}"));
        let parts: Vec<String> = std::iter::once(summary.to_owned()).chain(details).collect();
        Self::new(reason.unwrap_or(Reason::Missing), parts.join("; "))
    }

    /// The stable name of the failure.
    pub fn code(&self) -> &'static str {
        match self.reason {
            Reason::Missing => "artifact_missing",
            Reason::Unavailable | Reason::Busy => "artifact_unavailable",
            Reason::Refused => "artifact_refused",
            Reason::Corrupt => "artifact_corrupt",
            Reason::TooLarge => "artifact_too_large",
            Reason::Disk => "artifact_disk",
        }
    }
}
