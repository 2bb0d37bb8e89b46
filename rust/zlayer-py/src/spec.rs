//! Defaults, limits and derived values of service and job specs, for `_bridge/spec.py`.

use pyo3::prelude::*;
use zlayer_core::job::JobSpec;
use zlayer_core::service::{Disconnect, Fencing, Run, Spec};

use crate::errors::CoreError;

/// Return the defaults of a job's spec and the ranges of its numeric fields, as JSON.
#[pyfunction]
pub(crate) fn spec_keys() -> String {
    let numbers = JobSpec::default().numbers().into_iter();
    let limits: serde_json::Map<_, _> = numbers
        .map(|(key, _, range)| (key.into(), [*range.start(), *range.end()].into()))
        .collect();
    let defaults = Spec { job: Some(Box::default()), ..Spec::new(Run::Attached) };
    serde_json::json!({"defaults": defaults, "limits": limits}).to_string()
}

/// Return the guard's fields for a spec, as JSON.
#[pyfunction]
#[allow(clippy::needless_pass_by_value)] // As pyo3 takes a list.
pub(crate) fn guard_fields(
    spec_json: &str,
    ports: Vec<u16>,
    run: Option<u64>,
    version: u32,
) -> PyResult<String> {
    let spec = serde_json::from_slice(spec_json.as_bytes()).map_err(|error| {
        CoreError::new_err(format!(
            "this worker's version does not support this declaration: upgrade the worker ({error})"
        ))
    })?;
    let fields = zlayer_client::guard_spec(&spec, &ports, run, version).map_err(|feature| {
        CoreError::new_err(format!(
            "the worker's guard process is too old for {feature}: see the worker's log"
        ))
    })?;
    Ok(fields.to_string())
}

/// Return when a replica gets its stop signal and when it is killed, in milliseconds after the end of the lease.
#[pyfunction]
pub(crate) fn fencing_deadlines(
    stop_on_worker_after_ms: Option<u64>,
    lost_after_ms: u64,
    stop_timeout_ms: u64,
    is_singleton: bool,
) -> Option<(u64, u64)> {
    let policy = Disconnect { lost_after_ms, stop_on_worker_after_ms, ..Disconnect::default() };
    Fencing::new(&policy, is_singleton, stop_timeout_ms)
        .map(|fencing| (fencing.stop_ms, fencing.kill_ms))
}
