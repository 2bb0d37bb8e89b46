//! Label selectors, for `_bridge/selector.py`.

use std::collections::HashMap;

use pyo3::prelude::*;
use zlayer_core::selector::Selector as Core;

use crate::errors::config_error;

/// A label selector, such as `gpu=a100,zone in (eu-1,eu-2),!spot`. An empty selector matches everything.
#[pyclass(frozen, eq, hash, str = "{0}", module = "zlayer_native._bridge.selector")]
#[derive(PartialEq, Eq, Hash)]
pub(crate) struct Selector(Core);

#[pymethods]
impl Selector {
    #[new]
    fn new(py: Python<'_>, text: &str) -> PyResult<Self> {
        text.parse::<Core>().map(Self).map_err(|error| config_error(py, &error))
    }

    /// Whether these labels meet every requirement.
    fn matches(&self, labels: HashMap<String, String>) -> bool {
        self.0.matches(&labels.into_iter().collect())
    }

    fn __repr__(&self) -> String {
        format!("Selector('{}')", self.0)
    }

    fn __getnewargs__(&self) -> (String,) {
        (self.0.to_string(),)
    }
}
