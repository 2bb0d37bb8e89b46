//! Checks grants for the HTTP API, through `_bridge/grants.py`.

use pyo3::prelude::*;
use zlayer_core::access::grant::{Grant, GrantError, allows};

use crate::errors::CoreError;

/// Return whether one of `grants` covers the grant `needed`.
#[pyfunction]
#[allow(clippy::needless_pass_by_value)] // PyO3 makes the list.
pub(crate) fn grants_allow(grants: Vec<String>, needed: &str) -> PyResult<bool> {
    let to_core_error = |error: GrantError| CoreError::new_err(error.to_string());
    let granted = grants.iter().map(|text| text.parse()).collect::<Result<Vec<Grant>, _>>();
    Ok(allows(&granted.map_err(to_core_error)?, &needed.parse().map_err(to_core_error)?))
}
