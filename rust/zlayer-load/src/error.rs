//! Errors of a load. A run with a failed part gives no figures, since they would not be comparable.

use zlayer_net::error::NodeError;

/// Why a load could not be run.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// An option is missing, unknown or out of its range.
    #[error("load options: {0}")]
    Options(String),
    /// A limit of this machine is too low for the asked load.
    #[error("{what}: this machine allows {allowed}, the load needs {needed}; {mend}")]
    Host {
        /// Name of the limit.
        what: &'static str,
        /// Current value.
        allowed: u64,
        /// Needed value.
        needed: u64,
        /// How to raise it.
        mend: &'static str,
    },
    /// A certificate, a key or an address can't be used.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// A key or a certificate can't be made.
    #[error("make keys: {0}")]
    Keys(String),
    /// The server's process can't be read.
    #[error("server process {pid}: {why}")]
    Process {
        /// Id of the process.
        pid: u32,
        /// Description of the error.
        why: String,
    },
    /// A worker could not enrol.
    #[error("enrol worker {worker} of {workers}: {why}")]
    Enroll {
        /// Counted from 1.
        worker: usize,
        /// Number of workers.
        workers: usize,
        /// What the server or the connection said.
        why: String,
    },
    /// Not every connection could be opened.
    #[error("{connected} of {wanted} connections opened; the last error: {why}")]
    Connect {
        /// Number of open connections.
        connected: usize,
        /// Number of wanted connections.
        wanted: usize,
        /// Last error of one that failed.
        why: String,
    },
    /// A connection failed while it was driven in turn.
    #[error("a connection failed in turn: {0}")]
    Turn(String),
    /// A change that others watch was not made.
    #[error("a change failed: {0}")]
    Change(String),
    /// Threads can't be started.
    #[error("start threads: {0}")]
    Threads(std::io::Error),
}
