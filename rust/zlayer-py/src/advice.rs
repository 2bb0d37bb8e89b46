//! The advice in error messages. Twin of `_bridge/advice.py`.

use pyo3::prelude::*;
use zlayer_core::advice::Advice;

/// Return the advice that an error message has, as a JSON list.
#[pyfunction]
pub(crate) fn advice_in(message: &str) -> String {
    serde_json::json!(Advice::quoted_in(message)).to_string()
}
