//! The async runtime of a load, and the form of its result.

use serde::Serialize;
use tokio::runtime::{Builder, Runtime};

use crate::error::LoadError;

/// Threads of a swarm at most, unless more are asked for: the server needs the other cores.
const THREADS_MAX: usize = 2;

/// Make a runtime with this many threads; 0 takes one for each core, two at most.
///
/// # Errors
/// [`LoadError::Threads`]: they can't be started.
pub fn runtime(threads: usize) -> Result<Runtime, LoadError> {
    Builder::new_multi_thread()
        .worker_threads(threads_of(threads))
        .thread_name("zlayer-load")
        .enable_all()
        .build()
        .map_err(LoadError::Threads)
}

/// Write a report as JSON.
///
/// # Errors
/// [`LoadError::Options`]: the report has no JSON form.
pub fn to_json(report: &impl Serialize) -> Result<Vec<u8>, LoadError> {
    serde_json::to_vec(report).map_err(|error| LoadError::Options(error.to_string()))
}

fn threads_of(asked: usize) -> usize {
    match asked {
        0 => std::thread::available_parallelism().map_or(1, usize::from).min(THREADS_MAX),
        asked => asked,
    }
}
