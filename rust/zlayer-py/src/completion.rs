//! Converts completed requests to tuples, for `_bridge/completions.py`.

use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use zlayer_client::completions::Completion;
use zlayer_core::command::Outcome;
use zlayer_requests::{AdminError, AdminResponse};

use crate::errors::{CoreError, request_error};
use crate::key_value::unix_seconds;
use crate::values;

/// `(ticket, outcome, error)`, where either the outcome or the error is `None`. An outcome is JSON
/// in `bytes`, or the result of [`values::response`]. An error is JSON text.
pub(crate) type CompletionTuple<'py> = (u64, Option<Bound<'py, PyAny>>, Option<String>);

/// Converts completed requests to the tuples that Python receives.
pub(crate) fn completion_tuples(
    py: Python<'_>,
    completions: Vec<Completion>,
) -> PyResult<Vec<CompletionTuple<'_>>> {
    let converted = completions
        .into_iter()
        .map(|Completion { ticket, result }| completion_tuple(py, ticket, result));
    converted.collect()
}

/// Converts one completed request.
pub(crate) fn completion_tuple(
    py: Python<'_>,
    ticket: u64,
    result: Result<AdminResponse, AdminError>,
) -> PyResult<CompletionTuple<'_>> {
    let to_core_error = |error: serde_json::Error| CoreError::new_err(error.to_string());
    let error = match result {
        Ok(AdminResponse::Outcome(Outcome::Refused { refusal })) => {
            let mut error = serde_json::to_value(&refusal).map_err(to_core_error)?;
            if let Some(fields) = error.as_object_mut() {
                fields.insert("message".into(), refusal.to_string().into());
            }
            error
        }
        Ok(AdminResponse::Outcome(Outcome::Updated { revision, counter, expires_ms })) => {
            let updated = (revision, counter, expires_ms.map(unix_seconds));
            return Ok((ticket, Some(updated.into_bound_py_any(py)?), None));
        }
        Ok(AdminResponse::Outcome(outcome)) => {
            let bytes = serde_json::to_vec(&outcome).map_err(to_core_error)?;
            return Ok((ticket, Some(PyBytes::new(py, &bytes).into_any()), None));
        }
        Ok(AdminResponse::Document(document)) => {
            return Ok((
                ticket,
                Some(PyBytes::new(py, &document.to_string().into_bytes()).into_any()),
                None,
            ));
        }
        Ok(AdminResponse::Values(response)) => {
            return Ok((ticket, Some(values::response(py, response)?), None));
        }
        Err(error) => request_error(&error),
    };
    Ok((ticket, None, Some(error.to_string())))
}
