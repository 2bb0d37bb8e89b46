//! The threads that connections between servers are served on.

use tokio::runtime::{Builder, Handle, Runtime};
use zlayer_net::error::NodeError;

/// Handles of the threads.
#[derive(Debug, Clone)]
pub struct Threads {
    /// The thread of the consensus engine and of the connections that it waits for. Nothing on it
    /// may take long.
    pub raft: Handle,
    /// The threads for everything else. There are two, as one may wait for the planner or be busy
    /// with a snapshot.
    pub others: Handle,
}

/// Start a runtime with `count` worker threads.
pub(super) fn start_threads(name: &str, count: usize) -> Result<Runtime, NodeError> {
    let started =
        Builder::new_multi_thread().worker_threads(count).thread_name(name).enable_all().build();
    started.map_err(|error| NodeError::io("start a thread", error))
}
