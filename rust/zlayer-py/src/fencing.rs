//! The deadlines of a replica whose worker has lost its lease. Twin of `_bridge/fencing.py`.

use pyo3::prelude::*;
use zlayer_core::service::{Disconnect, Fencing};

/// Return when a replica gets its stop signal and when it is killed, in milliseconds after the end of the lease.
#[pyfunction]
pub(crate) fn fencing_deadlines(
    stop_on_worker_after_ms: Option<u64>,
    lost_after_ms: u64,
    stop_timeout_ms: u64,
    is_singleton: bool,
) -> Option<(u64, u64)> {
    let policy = Disconnect { lost_after_ms, stop_on_worker_after_ms, ..Disconnect::default() };
    Fencing::new(&policy, is_singleton, stop_timeout_ms).map(|one| (one.stop_ms, one.kill_ms))
}
