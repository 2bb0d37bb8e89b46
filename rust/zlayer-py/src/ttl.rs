//! `AdaptiveTtlConfig`: the heartbeat TTL as a Python class.

use pyo3::prelude::*;
use zlayer_lease::ttl::AdaptiveTtlConfig as Config;

use crate::arguments::{Int, integer, seconds};
use crate::errors::config_error;

/// The heartbeat TTL as a function of the number of workers.
///
/// Each duration is a whole number of seconds, or a `timedelta`.
///
/// Args:
///     min_ttl_secs: the shortest TTL; at least 1.
///     max_ttl_secs: the longest TTL; not below the shortest.
///     grace_secs: how long a lease outlasts the TTL.
///     max_heartbeats_per_second: the rate of the whole fleet; 0 selects the longest TTL.
///     failover_ttl_secs: the minimum time that a new leader waits for a disconnected worker.
///
/// Raises:
///     ConfigError: the limits contradict each other.
#[pyclass(frozen, eq, hash, module = "zlayer_native")]
#[derive(PartialEq, Eq, Hash)]
pub(crate) struct AdaptiveTtlConfig(Config);

#[pymethods]
impl AdaptiveTtlConfig {
    #[new]
    #[pyo3(signature = (min_ttl_secs=10, max_ttl_secs=600, grace_secs=10, max_heartbeats_per_second=50, failover_ttl_secs=300))]
    fn new(
        py: Python<'_>,
        #[pyo3(from_py_with = seconds)] min_ttl_secs: u32,
        #[pyo3(from_py_with = seconds)] max_ttl_secs: u32,
        #[pyo3(from_py_with = seconds)] grace_secs: u32,
        #[pyo3(from_py_with = integer)] max_heartbeats_per_second: u32,
        #[pyo3(from_py_with = seconds)] failover_ttl_secs: u32,
    ) -> PyResult<Self> {
        Config::new(
            min_ttl_secs,
            max_ttl_secs,
            grace_secs,
            max_heartbeats_per_second,
            failover_ttl_secs,
        )
        .map(Self)
        .map_err(|error| config_error(py, &error))
    }

    /// The shortest TTL, in seconds.
    #[getter]
    fn min_ttl_secs(&self) -> u32 {
        self.0.min_ttl_secs
    }

    /// The longest TTL, in seconds.
    #[getter]
    fn max_ttl_secs(&self) -> u32 {
        self.0.max_ttl_secs
    }

    /// How long a lease outlasts the TTL, in seconds.
    #[getter]
    fn grace_secs(&self) -> u32 {
        self.0.grace_secs
    }

    /// The heartbeat rate of the whole fleet above which the TTL grows.
    #[getter]
    fn max_heartbeats_per_second(&self) -> u32 {
        self.0.max_heartbeats_per_second
    }

    /// The minimum time that a new leader waits for a disconnected worker, in seconds.
    #[getter]
    fn failover_ttl_secs(&self) -> u32 {
        self.0.failover_ttl_secs
    }

    /// Return the TTL in seconds for a fleet of this size.
    ///
    /// It is `ceil(n_workers / max_heartbeats_per_second)`, within the shortest and longest TTL.
    fn compute_ttl(&self, n_workers: Int) -> u32 {
        self.0.compute_ttl(n_workers.0)
    }

    fn __repr__(&self) -> String {
        let Config {
            min_ttl_secs,
            max_ttl_secs,
            grace_secs,
            max_heartbeats_per_second,
            failover_ttl_secs,
        } = self.0;
        format!(
            "AdaptiveTtlConfig(min_ttl_secs={min_ttl_secs}, max_ttl_secs={max_ttl_secs}, \
             grace_secs={grace_secs}, max_heartbeats_per_second={max_heartbeats_per_second}, \
             failover_ttl_secs={failover_ttl_secs})"
        )
    }

    fn __reduce__<'py>(slf: &Bound<'py, Self>) -> (Bound<'py, PyAny>, (u32, u32, u32, u32, u32)) {
        let Config {
            min_ttl_secs,
            max_ttl_secs,
            grace_secs,
            max_heartbeats_per_second,
            failover_ttl_secs,
        } = slf.get().0;
        let fields =
            (min_ttl_secs, max_ttl_secs, grace_secs, max_heartbeats_per_second, failover_ttl_secs);
        (slf.get_type().into_any(), fields)
    }
}
