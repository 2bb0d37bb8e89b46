//! Converts key-value writes and results between Rust and the tuples of `model/values.py`.

use pyo3::IntoPyObjectExt;
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBool, PyBytes, PyTuple};
use zlayer_core::command::{Condition, HeldLock, ValueUpdate, Write};
use zlayer_core::record::Value;
use zlayer_core::state::{ValueRead, ValueReading};
use zlayer_requests::{ChangedValue, ValueAnswer, ValueWrite};

use crate::errors::CoreError;
use crate::key_value::key_values;

/// Converts writes and passes the valid ones to `send`. Returns the ticket and error of each
/// invalid write, so that one caller's mistake does not fail the others' writes.
pub(crate) fn send_writes(
    writes: Vec<(u64, Bound<'_, PyTuple>)>,
    send: impl FnOnce(Vec<(u64, ValueWrite)>),
) -> Vec<(u64, String)> {
    let mut converted = Vec::with_capacity(writes.len());
    let mut invalid = Vec::new();
    for (ticket, fields) in writes {
        match value_write(&fields) {
            Ok(write) => converted.push((ticket, write)),
            Err(error) => invalid.push((ticket, error.value(fields.py()).to_string())),
        }
    }
    send(converted);
    invalid
}

/// Converts `(key, value, if_revision)` to a put, and `(write, locks)` to any other write. `write` is
/// a prefix to delete, a [`ValueUpdate`] as JSON in `bytes`, or a transaction:
/// `(writes, conditions, ttls_ms)`.
fn value_write(fields: &Bound<'_, PyTuple>) -> PyResult<ValueWrite> {
    type Any<'py> = Bound<'py, PyAny>;
    if fields.len() == 3 {
        let (name, value, expected): (Any<'_>, PyBackedBytes, Option<Any<'_>>) =
            fields.extract()?;
        let if_revision = expected.as_ref().map(revision).transpose()?;
        return Ok(ValueWrite::Put { key: key(&name)?, value: Value(value.to_vec()), if_revision });
    }
    let (write, locks): (Any<'_>, Vec<(String, u64)>) = fields.extract()?;
    let locks = locks.into_iter().map(|(name, fence)| HeldLock { name, fence }).collect();
    if let Ok(prefix) = write.extract() {
        return Ok(ValueWrite::DeletePrefix { prefix, locks });
    }
    if let Ok(json) = write.cast::<PyBytes>() {
        let update = serde_json::from_slice(json.as_bytes())
            .map_err(|error| PyTypeError::new_err(error.to_string()))?;
        return Ok(ValueWrite::Update { update, locks });
    }
    let (writes, conditions, ttls_ms): (Vec<Any<'_>>, Vec<Any<'_>>, Vec<(String, u64)>) =
        write.extract()?;
    let conditions = conditions.iter().map(condition).collect::<PyResult<_>>()?;
    let writes = writes.iter().map(key_write).collect::<PyResult<_>>()?;
    if ttls_ms.is_empty() {
        return Ok(ValueWrite::Transact { conditions, writes, locks });
    }
    let ttls_ms = ttls_ms.into_iter().collect();
    Ok(ValueWrite::Update { update: ValueUpdate::Transact { conditions, writes, ttls_ms }, locks })
}

fn condition(fields: &Bound<'_, PyAny>) -> PyResult<Condition> {
    let (name, expected): (Bound<'_, PyAny>, Bound<'_, PyAny>) = fields.extract()?;
    Ok(Condition { key: key(&name)?, revision: revision(&expected)? })
}

fn key_write(fields: &Bound<'_, PyAny>) -> PyResult<Write> {
    let (name, value, binding): (Bound<'_, PyAny>, Option<PyBackedBytes>, Option<String>) =
        fields.extract()?;
    let binding = binding.map(|json| serde_json::from_slice(json.as_bytes())).transpose();
    Ok(Write {
        key: key(&name)?,
        value: value.map(|value| Value(value.to_vec())),
        binding: binding.map_err(|error| PyTypeError::new_err(format!("bound: {error}")))?,
    })
}

fn key(key: &Bound<'_, PyAny>) -> PyResult<String> {
    key.extract().map_err(|_: PyErr| PyTypeError::new_err(format!("a key is text, not {key:?}")))
}

fn revision(revision: &Bound<'_, PyAny>) -> PyResult<u64> {
    let number = revision.extract().ok().filter(|_| !revision.is_instance_of::<PyBool>());
    number.ok_or_else(|| {
        PyTypeError::new_err(format!("a revision is a whole number from 0 on, not {revision:?}"))
    })
}

/// Converts a read from JSON.
pub(crate) fn value_read(json: &[u8]) -> PyResult<ValueRead> {
    let invalid = |reason: String| CoreError::new_err(format!("read: {reason}"));
    let read: ValueRead =
        serde_json::from_slice(json).map_err(|error| invalid(error.to_string()))?;
    read.check().map_err(|refusal| invalid(refusal.to_string()))?;
    Ok(read)
}

/// Converts the result of a read on a server to what [`response`] returns for a client's.
pub(crate) fn reading(py: Python<'_>, reading: ValueReading) -> PyResult<Bound<'_, PyAny>> {
    match reading {
        ValueReading::Values(listing) => {
            let records = listing.remaining().map(|record| (record, listing.expiry_time()));
            (key_values(py, records)?, listing.revision()).into_bound_py_any(py)
        }
        ValueReading::Count(listing) => listing.count().into_bound_py_any(py),
        ValueReading::Time(now) => now.0.into_bound_py_any(py),
    }
}

/// Converts a response. The result is never `bytes`, because `bytes` in a completion mean JSON.
pub(crate) fn response(py: Python<'_>, answer: ValueAnswer) -> PyResult<Bound<'_, PyAny>> {
    match answer {
        ValueAnswer::Revision(number)
        | ValueAnswer::Deleted(number)
        | ValueAnswer::Number(number) => number.into_bound_py_any(py),
        ValueAnswer::Found(values) => key_values(py, &values).map(Bound::into_any),
        ValueAnswer::Snapshot { values, revision } => {
            (key_values(py, &values)?, revision).into_bound_py_any(py)
        }
        ValueAnswer::Unsupported => Ok(py.NotImplemented().into_bound(py)),
        ValueAnswer::Changes { changes, revision, reset, more, reopened } => {
            let change = |ChangedValue { key, value, revision }| {
                (key, value.map(|value| PyBytes::new(py, &value.0)), revision)
            };
            let changes: Vec<_> = changes.into_iter().map(change).collect();
            (changes, revision, reset, more, reopened).into_bound_py_any(py)
        }
        ValueAnswer::Material(content) => (PyBytes::new(py, &content.0),).into_bound_py_any(py),
    }
}
