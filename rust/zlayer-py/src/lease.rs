//! `LeaseTable` and `ExpiredLease` as Python classes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use pyo3::exceptions::{PyOSError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{IntoPyDict, PyBytes, PyDict};
use zlayer_core::time::MonoMs;
use zlayer_lease::lease::{LeaseHandle, LeaseSlots, LeaseTable as Table};

use crate::arguments::{self, Int, Millis, integer, milliseconds};
use crate::errors::lease_error;
use crate::fork_barrier;

/// A lease that `LeaseTable.expire` has ended.
#[pyclass(frozen, get_all, eq, hash, module = "zlayer_native")]
#[derive(PartialEq, Eq, Hash)]
pub(crate) struct ExpiredLease {
    /// The lease's handle, which is now stale.
    handle: u64,
    /// When the lease was due.
    deadline_ms: u64,
    /// How long after its deadline the lease was expired.
    overdue_ms: u64,
}

#[pymethods]
impl ExpiredLease {
    fn __repr__(&self) -> String {
        let Self { handle, deadline_ms, overdue_ms } = self;
        format!("ExpiredLease(handle={handle}, deadline_ms={deadline_ms}, overdue_ms={overdue_ms})")
    }
}

/// A table of leases with O(1) renewal and an exact expiry order. Threads can share it.
///
/// The table reads no clock: `now_ms` is the time of a monotonic clock, in milliseconds. A duration
/// is a number of milliseconds, or a `timedelta`. A handle is an `int` below 2**63. Each table
/// starts at a random generation, so the handles of other tables and earlier runs are stale.
///
/// Args:
///     capacity_max: the maximum number of leases. Memory is allocated as leases are granted.
#[pyclass(frozen, weakref, module = "zlayer_native")]
pub(crate) struct LeaseTable {
    /// Renewals use the slots directly, without a lock, unless the table is frozen.
    slots: Arc<LeaseSlots>,
    is_frozen: AtomicBool,
    table: Mutex<Table>,
}

impl LeaseTable {
    /// Runs `work` on the table with the GIL released, so that the holder of the lock never waits
    /// for the GIL.
    fn with_table<T: Send>(&self, py: Python<'_>, work: impl FnOnce(&mut Table) -> T + Send) -> T {
        fork_barrier::detach(py, || {
            work(&mut self.table.lock().unwrap_or_else(PoisonError::into_inner))
        })
    }
}

#[pymethods]
impl LeaseTable {
    #[new]
    #[pyo3(signature = (capacity_max=1_000_000))]
    fn new(#[pyo3(from_py_with = integer)] capacity_max: u32) -> PyResult<Self> {
        if capacity_max == 0 {
            return Err(PyValueError::new_err("capacity_max must be at least 1, got 0"));
        }
        fork_barrier::install();
        let seed = getrandom::u32().map_err(|error| PyOSError::new_err(error.to_string()))?;
        let table = Table::with_seed(capacity_max, seed);
        Ok(Self {
            slots: table.slots(),
            is_frozen: AtomicBool::new(false),
            table: Mutex::new(table),
        })
    }

    /// Grant a lease until `now_ms + window_ms`, and return its handle.
    ///
    /// Raises:
    ///     LeaseTableFull: the table has `capacity_max` leases.
    #[pyo3(signature = (*, now_ms, window_ms))]
    fn grant(&self, py: Python<'_>, now_ms: Int, window_ms: Millis) -> PyResult<u64> {
        self.with_table(py, |table| table.grant(MonoMs(now_ms.0), window_ms.0))
            .map(LeaseHandle::as_u64)
            .map_err(|error| lease_error(py, error))
    }

    /// Grant `count` leases, and return their handles packed for `array("Q", handles)`.
    ///
    /// Raises:
    ///     LeaseTableFull: not all of them fit, so none was granted.
    #[pyo3(signature = (count, *, now_ms, window_ms))]
    fn grant_many<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = integer)] count: usize,
        now_ms: Int,
        window_ms: Millis,
    ) -> PyResult<Bound<'py, PyBytes>> {
        let granted = self.with_table(py, |table| {
            let mut handles = Vec::new();
            table.grant_many(count, MonoMs(now_ms.0), window_ms.0, &mut handles)?;
            Ok(handles.iter().flat_map(|handle| handle.as_u64().to_ne_bytes()).collect::<Vec<_>>())
        });
        granted.map(|bytes| PyBytes::new(py, &bytes)).map_err(|error| lease_error(py, error))
    }

    /// Extend a lease to at least `now_ms + window_ms`, and return its deadline.
    ///
    /// Raises:
    ///     StaleLease: the lease has expired or was revoked.
    #[pyo3(signature = (handle, *, now_ms, window_ms))]
    fn renew(&self, py: Python<'_>, handle: Int, now_ms: Int, window_ms: Millis) -> PyResult<u64> {
        let handle = LeaseHandle::from_u64(handle.0);
        let renewed = if self.is_frozen.load(Ordering::Relaxed) {
            self.with_table(py, |table| table.renew(handle, MonoMs(now_ms.0), window_ms.0))
        } else {
            self.slots.renew(handle, MonoMs(now_ms.0), window_ms.0)
        };
        renewed.map(|deadline| deadline.0).map_err(|error| lease_error(py, error))
    }

    /// Renew many leases without holding the GIL, and return the handles that are stale.
    ///
    /// `handles` is a buffer of 64-bit integers, such as an `array("Q")`, a NumPy array, or the
    /// result of `grant_many`.
    #[pyo3(signature = (handles, *, now_ms, window_ms))]
    fn renew_many(
        &self,
        py: Python<'_>,
        handles: &Bound<'_, PyAny>,
        now_ms: Int,
        window_ms: Millis,
    ) -> PyResult<Vec<u64>> {
        let handles = arguments::handles(handles)?;
        let now = MonoMs(now_ms.0);
        let mut stale = Vec::new();
        if self.is_frozen.load(Ordering::Relaxed) {
            self.with_table(py, |table| table.renew_many(&handles, now, window_ms.0, &mut stale));
        } else {
            py.detach(|| self.slots.renew_many(&handles, now, window_ms.0, &mut stale));
        }
        Ok(stale)
    }

    /// End a lease before its deadline.
    ///
    /// Raises:
    ///     StaleLease: the lease has expired or was revoked.
    fn revoke(&self, py: Python<'_>, handle: Int) -> PyResult<()> {
        self.with_table(py, |table| table.revoke(LeaseHandle::from_u64(handle.0)))
            .map_err(|error| lease_error(py, error))
    }

    /// End and return at most `max` leases that are due, earliest deadline first.
    #[pyo3(signature = (*, now_ms, max=1000))]
    fn expire(
        &self,
        py: Python<'_>,
        now_ms: Int,
        #[pyo3(from_py_with = integer)] max: usize,
    ) -> Vec<ExpiredLease> {
        let mut expired = Vec::new();
        self.with_table(py, |table| {
            table.expire_each(MonoMs(now_ms.0), max, &mut |lease| {
                expired.push(ExpiredLease {
                    handle: lease.handle.as_u64(),
                    deadline_ms: lease.deadline.0,
                    overdue_ms: lease.overdue_ms,
                });
            })
        });
        expired
    }

    /// As `expire`, but return only the handles, packed as `grant_many` packs them.
    #[pyo3(signature = (*, now_ms, max=1000))]
    fn expire_many<'py>(
        &self,
        py: Python<'py>,
        now_ms: Int,
        #[pyo3(from_py_with = integer)] max: usize,
    ) -> Bound<'py, PyBytes> {
        let mut handles = Vec::new();
        self.with_table(py, |table| {
            table.expire_each(MonoMs(now_ms.0), max, &mut |lease| {
                handles.push(lease.handle.as_u64().to_ne_bytes());
            })
        });
        PyBytes::new(py, handles.as_flattened())
    }

    /// Return a time before which no lease is due; None if the table is empty or frozen.
    fn next_deadline_ms(&self, py: Python<'_>) -> Option<u64> {
        self.with_table(py, |table| table.next_deadline().map(|deadline| deadline.0))
    }

    /// Return a lease's deadline, or None if the handle is stale.
    fn deadline_ms(&self, handle: Int) -> Option<u64> {
        self.slots.deadline(LeaseHandle::from_u64(handle.0)).map(|deadline| deadline.0)
    }

    /// Postpone every deadline by `ms`, for example after this process was paused.
    fn shift_by(&self, py: Python<'_>, ms: Millis) {
        self.with_table(py, |table| table.shift_by(ms.0));
    }

    /// Give every lease at least a new window, and spread the deadlines over `spread_ms`.
    #[pyo3(signature = (*, now_ms, window_ms, spread_ms=0))]
    fn promote(
        &self,
        py: Python<'_>,
        now_ms: Int,
        window_ms: Millis,
        #[pyo3(from_py_with = milliseconds)] spread_ms: u64,
    ) {
        self.with_table(py, |table| table.promote(MonoMs(now_ms.0), |_| window_ms.0, spread_ms));
    }

    /// Stop the time of all leases until `thaw`. Grants and renewals still work.
    #[pyo3(signature = (*, now_ms))]
    fn freeze(&self, py: Python<'_>, now_ms: Int) {
        self.with_table(py, |table| {
            table.freeze(MonoMs(now_ms.0));
            self.is_frozen.store(true, Ordering::Relaxed);
        });
    }

    /// Resume expiry.
    ///
    /// Each lease has the time that it had left at `freeze`, or the window of a later renewal.
    #[pyo3(signature = (*, now_ms))]
    fn thaw(&self, py: Python<'_>, now_ms: Int) {
        self.with_table(py, |table| {
            table.thaw(MonoMs(now_ms.0));
            self.is_frozen.store(false, Ordering::Relaxed);
        });
    }

    /// Return the counters `live`, `granted`, `expired`, `revoked` and `rearmed`.
    fn stats<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let stats = self.with_table(py, |table| table.stats());
        let counters = [
            ("live", stats.live),
            ("granted", stats.granted),
            ("expired", stats.expired),
            ("revoked", stats.revoked),
            ("rearmed", stats.rearmed),
        ];
        counters.into_py_dict(py)
    }

    fn __len__(&self, py: Python<'_>) -> usize {
        self.with_table(py, |table| table.len())
    }

    fn __repr__(&self, py: Python<'_>) -> String {
        format!("<LeaseTable of {} leases>", self.__len__(py))
    }
}
