//! `RaftLogRepair`: the result of `RaftLog.repair`.

use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::PyRange;
use zlayer_raft::RepairReport;

use crate::host_call;

/// What `RaftLog.repair` has found, and what was lost.
#[pyclass(frozen, module = "zlayer_native")]
pub(crate) struct RaftLogRepair(pub(crate) RepairReport);

#[pymethods]
impl RaftLogRepair {
    /// Why the log could not be opened; None if it was intact.
    #[getter]
    fn damage(&self) -> Option<&str> {
        self.0.damage.as_deref()
    }

    /// The subfolder that now has the original files; None if the log was intact.
    #[getter]
    fn moved_to<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let folder = self.0.moved_to.as_ref().map(|path| path.as_os_str().into_bound_py_any(py));
        folder.map(|folder| host_call::apply("pathlib", "Path", &folder?)).transpose()
    }

    /// The indices of the entries that are known to be lost.
    #[getter]
    fn lost<'py>(&self, py: Python<'py>) -> PyResult<Vec<Bound<'py, PyAny>>> {
        let range = py.get_type::<PyRange>();
        self.0.lost.iter().map(|indexes| range.call1((indexes.start, indexes.end))).collect()
    }

    /// Whether unreadable records at the end may have held more entries, or a truncation.
    #[getter]
    fn may_have_lost_more(&self) -> bool {
        self.0.may_have_lost_more
    }

    /// Whether an unreadable record may have held a newer vote than the log has now.
    #[getter]
    fn may_have_lost_vote(&self) -> bool {
        self.0.may_have_lost_vote
    }

    fn __repr__(&self) -> String {
        let RepairReport { moved_to: Some(moved_to), lost, .. } = &self.0 else {
            return "<RaftLogRepair: the log was intact>".into();
        };
        let spans: Vec<String> = lost
            .iter()
            .map(|indexes| format!("{} to {}", indexes.start, indexes.end - 1))
            .collect();
        let entries = if spans.is_empty() {
            "no known entry".into()
        } else {
            format!("entries {}", spans.join(" and "))
        };
        let more = if self.0.may_have_lost_more { ", possibly later entries" } else { "" };
        let vote = if self.0.may_have_lost_vote { ", possibly a vote" } else { "" };
        let folder = moved_to.display();
        format!("<RaftLogRepair: lost {entries}{more}{vote}; the original files are in {folder}>")
    }
}
