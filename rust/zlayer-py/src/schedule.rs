//! Computes the run times of a job's cron schedule.

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use zlayer_core::schedule::Schedule;

/// Maximum number of run times in one call.
const COUNT_MAX: usize = 10_000;

/// Return the next run times of a cron expression in a time zone, in Unix milliseconds.
#[pyfunction]
pub(crate) fn schedule_instants(
    py: Python<'_>,
    cron: String,
    zone: String,
    after_ms: u64,
    count: usize,
) -> PyResult<Vec<u64>> {
    if count > COUNT_MAX {
        return Err(PyValueError::new_err(format!("count: must be at most {COUNT_MAX}")));
    }
    let schedule = Schedule { zone, ..Schedule::new(cron) };
    schedule.check().map_err(|error| PyValueError::new_err(error.to_string()))?;
    Ok(py.detach(|| schedule.instants_after(after_ms).take(count).collect()))
}
