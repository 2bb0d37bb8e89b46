//! The servers' durable log as a class of its own. Twin of `_bridge/raft_log.py`.

use std::path::PathBuf;
use std::sync::Arc;

use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{IntoPyDict, PyBytes, PyDict, PyList, PyTuple};
use zlayer_raft::{StandaloneError, StandaloneLog};

use crate::errors::raft_log_error;
use crate::owner_process::OwnerProcess;

/// Durable log of entries and a vote, in a folder. Every change is synced before its call returns.
#[pyclass(frozen, module = "zlayer_native")]
pub(crate) struct RaftLog {
    log: Arc<StandaloneLog>,
    folder: PathBuf,
    owner: OwnerProcess,
}

impl RaftLog {
    /// Run `work` on the log with the GIL released.
    fn with<T: Send>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(&StandaloneLog) -> Result<T, StandaloneError> + Send,
    ) -> PyResult<T> {
        self.owner.check()?;
        py.detach(|| work(&self.log)).map_err(|error| raft_log_error(&self.folder, &error))
    }
}

impl Drop for RaftLog {
    fn drop(&mut self) {
        if !self.owner.is_current() {
            // The fork may have copied the log in the middle of another thread's change.
            std::mem::forget(Arc::clone(&self.log));
        }
    }
}

#[pymethods]
impl RaftLog {
    #[new]
    #[pyo3(signature = (folder, *, bytes_max=1_073_741_824))]
    fn new(py: Python<'_>, folder: PathBuf, bytes_max: u64) -> PyResult<Self> {
        if bytes_max == 0 {
            return Err(PyValueError::new_err("bytes_max must be at least 1, got 0"));
        }
        // The program may change its working directory before the next segment is made.
        let folder = std::path::absolute(folder)
            .map_err(|error| PyValueError::new_err(format!("folder: {error}")))?;
        let opened = py.detach(|| StandaloneLog::open(&folder, bytes_max));
        let log = Arc::new(opened.map_err(|error| raft_log_error(&folder, &error))?);
        Ok(Self { log, folder, owner: OwnerProcess::current() })
    }

    /// Append one entry, and return its index.
    #[pyo3(signature = (term, data, *, index=None))]
    fn append(&self, term: u64, data: &Bound<'_, PyAny>, index: Option<u64>) -> PyResult<u64> {
        let content = content_of(data)?;
        self.with(data.py(), |log| log.append(&[(term, &*content)], index))
    }

    /// Append `(term, data)` pairs with one sync, all or none, and return the last index.
    #[pyo3(signature = (entries, *, index=None))]
    fn append_many(&self, entries: &Bound<'_, PyAny>, index: Option<u64>) -> PyResult<u64> {
        let mut pairs: Vec<(u64, PyBackedBytes)> = Vec::new();
        for entry in entries.try_iter()? {
            let (term, data): (Bound<'_, PyAny>, Bound<'_, PyAny>) =
                entry?.extract().map_err(|_: PyErr| {
                    PyTypeError::new_err(format!(
                        "entries[{}] is not a tuple (term, data)",
                        pairs.len()
                    ))
                })?;
            pairs.push((term.extract()?, content_of(&data)?));
        }
        let batch: Vec<(u64, &[u8])> = pairs.iter().map(|(term, data)| (*term, &**data)).collect();
        self.with(entries.py(), |log| log.append(&batch, index))
    }

    /// Return the `(term, data)` pairs from index `start` on and before `stop`.
    #[pyo3(signature = (start=None, stop=None))]
    fn read<'py>(
        &self,
        py: Python<'py>,
        start: Option<u64>,
        stop: Option<u64>,
    ) -> PyResult<Bound<'py, PyList>> {
        let entries = self.with(py, |log| log.read(start, stop))?;
        PyList::new(py, entries.iter().map(|entry| (entry.term, PyBytes::new(py, &entry.data))))
    }

    /// Return the term of an entry, which may be the last one that was purged.
    fn term_at(&self, py: Python<'_>, index: u64) -> PyResult<u64> {
        self.with(py, |log| log.term_at(index))
    }

    /// Drop the entries after `index`.
    fn truncate_after(&self, py: Python<'_>, index: u64) -> PyResult<()> {
        self.with(py, |log| log.truncate_after(index))
    }

    /// Drop the entries up to and including `index`.
    #[pyo3(signature = (index, *, term=None))]
    fn purge_through(&self, py: Python<'_>, index: u64, term: Option<u64>) -> PyResult<()> {
        self.with(py, |log| log.purge_through(index, term))
    }

    /// Store the current term, and the candidate that has the vote in it.
    #[pyo3(signature = (term, candidate=None))]
    fn save_vote(&self, py: Python<'_>, term: u64, candidate: Option<u64>) -> PyResult<()> {
        self.with(py, |log| log.save_vote(term, candidate))
    }

    /// The term and the candidate that were saved last.
    #[getter]
    fn vote(&self, py: Python<'_>) -> PyResult<(u64, Option<u64>)> {
        self.with(py, StandaloneLog::vote)
    }

    /// Index of the first entry, or of the next one if the log is empty.
    #[getter]
    fn first_index(&self, py: Python<'_>) -> PyResult<u64> {
        Ok(self.with(py, StandaloneLog::bounds)?.0)
    }

    /// Index of the last entry, even if it was purged.
    #[getter]
    fn last_index(&self, py: Python<'_>) -> PyResult<u64> {
        Ok(self.with(py, StandaloneLog::bounds)?.1)
    }

    /// Return `bytes`, `disk_bytes` and `syncs`.
    fn stats<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        self.with(py, StandaloneLog::stats)?.into_py_dict(py)
    }

    /// Close the log and unlock its folder.
    fn close(&self, py: Python<'_>) {
        if self.owner.is_current() {
            py.detach(|| self.log.close());
        }
    }

    fn __enter__(slf: Bound<'_, Self>) -> Bound<'_, Self> {
        slf
    }

    #[pyo3(signature = (*exception))]
    fn __exit__(&self, exception: &Bound<'_, PyTuple>) {
        self.close(exception.py());
    }

    fn __len__(&self, py: Python<'_>) -> PyResult<usize> {
        let (first, last) = self.with(py, StandaloneLog::bounds)?;
        Ok((last + 1 - first) as usize)
    }

    fn __repr__(&self) -> String {
        format!("<RaftLog in {}>", self.folder.display())
    }
}

fn content_of(data: &Bound<'_, PyAny>) -> PyResult<PyBackedBytes> {
    let Ok(content) = data.extract::<PyBackedBytes>() else {
        let found = data.get_type().name()?;
        return Err(PyTypeError::new_err(format!("an entry's data must be bytes, not {found}")));
    };
    Ok(content)
}
