//! The error type of this crate.

use std::io;

/// Why a server or a worker's session can't be started, or refused a call.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// An option is out of its range.
    #[error("{field}: {why}")]
    Option {
        /// Name of the option.
        field: &'static str,
        /// What is wrong with it.
        why: String,
    },
    /// The certificate, its key or the CA can't be used.
    #[error("identity: {0}")]
    Identity(String),
    /// An operation failed in the operating system.
    #[error("can't {what}: {source}")]
    Io {
        /// The operation, as in "can't bind the port".
        what: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// The control log can't be opened.
    #[error("{0}")]
    Log(String),
}

impl NodeError {
    /// Make an I/O error that names the operation.
    pub fn io(what: impl Into<String>, source: io::Error) -> Self {
        Self::Io { what: what.into(), source }
    }

    /// Make the error of an option that is out of its range.
    pub fn option(field: &'static str, why: impl Into<String>) -> Self {
        Self::Option { field, why: why.into() }
    }
}
