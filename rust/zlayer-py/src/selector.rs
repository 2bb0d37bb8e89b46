//! Label selectors, for `_bridge/selector.py`.

use pyo3::prelude::*;
use zlayer_collections::SortedMap;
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
    #[allow(clippy::needless_pass_by_value)] // PyO3 makes the map.
    fn matches(&self, labels: SortedMap<String, String>) -> bool {
        self.0.matches(&labels)
    }

    fn __repr__(&self) -> String {
        format!("Selector('{}')", self.0)
    }

    fn __getnewargs__(&self) -> (String,) {
        (self.0.to_string(),)
    }
}
