//! The response that a blocking call waits for, in `_bridge/blocking_calls.py`.

use std::sync::Arc;
use std::time::Duration;

use pyo3::prelude::*;
use zlayer_client::completions::ResponseSlot;

use crate::completion::{CompletionTuple, completion_tuple};

/// Longest wait of one call. Python runs its signal handlers between two waits.
const WAIT_MAX: Duration = Duration::from_millis(50);

/// The response to one ticket, which does not go through `drain`.
#[pyclass(frozen, module = "zlayer_native._native")]
pub(crate) struct ExpectedResponse(pub(crate) Arc<ResponseSlot>);

#[pymethods]
impl ExpectedResponse {
    /// Wait up to 50 ms with the GIL released; return the completion, or None if there is none yet.
    fn wait<'py>(&self, py: Python<'py>) -> PyResult<Option<CompletionTuple<'py>>> {
        let completion = py.detach(|| self.0.wait(WAIT_MAX));
        completion.map(|done| completion_tuple(py, done.ticket, done.result)).transpose()
    }
}
