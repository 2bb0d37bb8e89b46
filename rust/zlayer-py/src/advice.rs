//! Extracts the suggested commands from error messages, for `_bridge/advice.py`.

use pyo3::prelude::*;
use zlayer_core::advice::Advice;

/// Return the commands that an error message suggests, as a JSON list.
#[pyfunction]
pub(crate) fn advice_in(message: &str) -> String {
    serde_json::json!(Advice::quoted_in(message)).to_string()
}
