//! The response that a blocking call waits for, in `_bridge/blocking_calls.py`.

use std::sync::Arc;
use std::time::Duration;

use pyo3::prelude::*;
use zlayer_client::completions::ResponseSlot;

use crate::completion::{CompletionTuple, completion_tuple};

/// The response to one ticket, which does not go through `drain`.
#[pyclass(frozen, module = "zlayer_native._native")]
pub(crate) struct ExpectedResponse(pub(crate) Arc<ResponseSlot>);

#[pymethods]
impl ExpectedResponse {
    /// Wait up to `limit_ms` with the GIL released; return the completion, or None if there is none yet.
    ///
    /// The first wait also runs the request. If `may_sync`, that may include a sync, which has no limit.
    fn wait<'py>(
        &self,
        py: Python<'py>,
        limit_ms: u64,
        may_sync: bool,
    ) -> PyResult<Option<CompletionTuple<'py>>> {
        let completion = py.detach(|| self.0.wait(Duration::from_millis(limit_ms), may_sync));
        completion.map(|done| completion_tuple(py, done.ticket, done.result)).transpose()
    }
}
