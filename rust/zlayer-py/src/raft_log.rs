//! `RaftLog`: the servers' durable log as a Python class.

use std::path::PathBuf;
use std::sync::Arc;

use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{IntoPyDict, PyBytes, PyDict, PyList, PyTuple};
use zlayer_raft::{AppendSize, StandaloneError, StandaloneLog, repair_standalone_log};

use crate::arguments::{self, Int, integer};
use crate::errors::raft_log_error;
use crate::owner_process::OwnerProcess;
use crate::raft_log_repair::RaftLogRepair;

/// A durable log of entries and a vote, in a folder: the servers' own log, without consensus.
///
/// Every change is synced before its call returns. Calls release the GIL, and threads that append
/// at the same time share a sync. Calls raise `RaftLogFailed` if the file system fails, `Closed`
/// after `close`, and `ForkedProcess` in a forked child.
///
/// Args:
///     folder: the log's folder. If it is empty or missing, a new log is created.
///     bytes_max: limit of all entries, which are also kept in memory. Each counts 20 bytes extra.
///     read_only: read the log as it is now, without locking or changing it. It may be in use.
///
/// Raises:
///     RaftLogInUse: the log is already open for writing.
///     NotARaftLog: the folder is a server's, or has other files and no log.
///     RaftLogDamaged: stored entries are damaged or missing; see `repair`.
///     RaftLogFailed: the folder can't be read or written.
#[pyclass(frozen, weakref, module = "zlayer_native")]
pub(crate) struct RaftLog {
    log: Arc<StandaloneLog>,
    folder: PathBuf,
    owner: OwnerProcess,
}

impl RaftLog {
    /// Runs `work` on the log with the GIL released.
    fn with_log<T: Send>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(&StandaloneLog) -> Result<T, StandaloneError> + Send,
    ) -> PyResult<T> {
        self.owner.check()?;
        py.detach(|| work(&self.log)).map_err(|error| raft_log_error(py, &self.folder, &error))
    }

    /// Converts an entry's data, and counts it against the limits of one append.
    fn entry_data(
        &self,
        data: &Bound<'_, PyAny>,
        size: &mut AppendSize,
    ) -> PyResult<PyBackedBytes> {
        arguments::entry_data(data, |len| {
            size.add(len).map_err(|error| raft_log_error(data.py(), &self.folder, &error))
        })
    }
}

impl Drop for RaftLog {
    fn drop(&mut self) {
        if !self.owner.is_current() {
            // Dropping closes the log, and a forked child must not write to its parent's files.
            std::mem::forget(Arc::clone(&self.log));
        }
    }
}

#[pymethods]
impl RaftLog {
    #[new]
    #[pyo3(signature = (folder, *, bytes_max=1_073_741_824, read_only=false))]
    fn new(
        folder: &Bound<'_, PyAny>,
        #[pyo3(from_py_with = integer)] bytes_max: u64,
        read_only: bool,
    ) -> PyResult<Self> {
        if bytes_max == 0 {
            return Err(PyValueError::new_err("bytes_max must be at least 1, got 0"));
        }
        let py = folder.py();
        let folder = arguments::absolute_path(folder)?;
        let opened = py.detach(|| {
            if read_only {
                StandaloneLog::open_read_only(&folder)
            } else {
                StandaloneLog::open(&folder, bytes_max)
            }
        });
        let log = Arc::new(opened.map_err(|error| raft_log_error(py, &folder, &error))?);
        Ok(Self { log, folder, owner: OwnerProcess::current() })
    }

    /// Append one entry, and return its index. Indices count from 1.
    ///
    /// Raises:
    ///     RaftLogGap: `index` is given, and is not the next one.
    ///     EntryTooLarge: the data is longer than 1 MiB.
    ///     RaftLogFull: the log would exceed `bytes_max`.
    ///     ValueError: the term is below that of the previous entry.
    #[pyo3(signature = (term, data, *, index=None))]
    fn append(&self, term: Int, data: &Bound<'_, PyAny>, index: Option<Int>) -> PyResult<u64> {
        let bytes = self.entry_data(data, &mut AppendSize::default())?;
        self.with_log(data.py(), |log| log.append(&[(term.0, &*bytes)], index.map(u64::from)))
    }

    /// Append `(term, data)` pairs with one sync, and return the last index.
    ///
    /// All pairs are stored or none, even in a crash. Together they may take 32 MiB. `index` is
    /// that of the first pair. The errors are those of `append`.
    #[pyo3(signature = (entries, *, index=None))]
    fn append_many(&self, entries: &Bound<'_, PyAny>, index: Option<Int>) -> PyResult<u64> {
        let mut pairs: Vec<(u64, PyBackedBytes)> = Vec::new();
        let mut size = AppendSize::default();
        arguments::for_each(entries, |entry| {
            let Some([term, data]) = arguments::pair(&entry)? else {
                return Err(PyTypeError::new_err(format!(
                    "entries[{}] is not a tuple or other sequence (term, data)",
                    pairs.len()
                )));
            };
            pairs.push((integer(&term)?, self.entry_data(&data, &mut size)?));
            Ok(())
        })?;
        let batch: Vec<(u64, &[u8])> = pairs.iter().map(|(term, data)| (*term, &**data)).collect();
        self.with_log(entries.py(), |log| log.append(&batch, index.map(u64::from)))
    }

    /// Return the `(term, data)` pairs from index `start` up to, but not including, `stop`.
    ///
    /// Args:
    ///     start: by default `first_index`.
    ///     stop: by default the end of the log. It may lie beyond the end.
    ///     max_bytes: limit of the data's total length. The first entry is always returned.
    ///
    /// Raises:
    ///     RaftLogGap: `start` is below `first_index`.
    #[pyo3(signature = (start=None, stop=None, *, max_bytes=None))]
    fn read<'py>(
        &self,
        py: Python<'py>,
        start: Option<Int>,
        stop: Option<Int>,
        max_bytes: Option<Int>,
    ) -> PyResult<Bound<'py, PyList>> {
        let [start, stop, max_bytes] = [start, stop, max_bytes].map(|int| int.map(u64::from));
        let slice = self.with_log(py, |log| log.read(start, stop, max_bytes))?;
        let pairs = PyList::empty(py);
        for entry in slice.entries() {
            pairs.append((entry.term, PyBytes::new(py, entry.data)))?;
        }
        Ok(pairs)
    }

    /// Return the term of an entry from `first_index - 1` on. The term of index 0 is 0.
    ///
    /// Raises:
    ///     RaftLogGap: there is no such entry.
    fn term_at(&self, py: Python<'_>, index: Int) -> PyResult<u64> {
        self.with_log(py, |log| log.term_at(index.0))
    }

    /// Remove the entries after `index`.
    ///
    /// Raises:
    ///     RaftLogGap: some of them were purged.
    fn truncate_after(&self, py: Python<'_>, index: Int) -> PyResult<()> {
        self.with_log(py, |log| log.truncate_after(index.0))
    }

    /// Remove the entries up to and including `index`, and delete the files that this frees.
    ///
    /// If `term` is given, the index may lie beyond the end. The log then continues after it.
    ///
    /// Raises:
    ///     RaftLogGap: the index lies beyond the end, and there is no `term`.
    ///     ValueError: the term contradicts the log.
    #[pyo3(signature = (index, *, term=None))]
    fn purge_through(&self, py: Python<'_>, index: Int, term: Option<Int>) -> PyResult<()> {
        self.with_log(py, |log| log.purge_through(index.0, term.map(u64::from)))
    }

    /// Store the current term, and the id of the candidate that received the vote in it.
    #[pyo3(signature = (term, candidate=None))]
    fn save_vote(&self, py: Python<'_>, term: Int, candidate: Option<Int>) -> PyResult<()> {
        self.with_log(py, |log| log.save_vote(term.0, candidate.map(u64::from)))
    }

    /// Write a consistent copy of the log into a folder that is empty or missing.
    ///
    /// The copy has every change that was acknowledged before the call, and other threads can keep
    /// appending. A backup that fails leaves nothing that opens as a log.
    ///
    /// Raises:
    ///     FolderNotEmpty: the folder has files.
    ///     RaftLogFailed: the copy can't be written. The log itself is not affected.
    fn backup(&self, folder: &Bound<'_, PyAny>) -> PyResult<()> {
        let target = arguments::absolute_path(folder)?;
        self.with_log(folder.py(), |log| log.backup(&target))
    }

    /// Make a damaged log open again, and report what was lost. An intact log is not changed.
    ///
    /// The log keeps its entries up to the first lost one, and the newest readable vote. The
    /// original files are moved into a subfolder; none is deleted.
    ///
    /// Raises:
    ///     RaftLogInUse: the log is open for writing.
    ///     NotARaftLog: the folder is a server's, or has no log.
    ///     RaftLogFailed: the folder can't be read or written.
    #[staticmethod]
    fn repair(folder: &Bound<'_, PyAny>) -> PyResult<RaftLogRepair> {
        let py = folder.py();
        let folder = arguments::absolute_path(folder)?;
        let repaired = py.detach(|| repair_standalone_log(&folder));
        repaired.map(RaftLogRepair).map_err(|error| raft_log_error(py, &folder, &error))
    }

    /// The term and the candidate that were saved last; `(0, None)` in a new log.
    #[getter]
    fn vote(&self, py: Python<'_>) -> PyResult<(u64, Option<u64>)> {
        self.with_log(py, StandaloneLog::vote)
    }

    /// The index of the first entry, or of the next one if the log is empty.
    #[getter]
    fn first_index(&self, py: Python<'_>) -> PyResult<u64> {
        self.with_log(py, StandaloneLog::bounds).map(|(first, _)| first)
    }

    /// The index of the last entry, even if it was purged; 0 in a new log.
    #[getter]
    fn last_index(&self, py: Python<'_>) -> PyResult<u64> {
        self.with_log(py, StandaloneLog::bounds).map(|(_, last)| last)
    }

    /// Return a dict: `bytes` (limited by `bytes_max`), `disk_bytes`, `syncs` (since open).
    fn stats<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        self.with_log(py, StandaloneLog::stats)?.into_py_dict(py)
    }

    /// Close the log and unlock its folder, as the end of a `with` block does.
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
        let (first, last) = self.with_log(py, StandaloneLog::bounds)?;
        Ok((last + 1 - first) as usize)
    }

    fn __repr__(&self) -> String {
        format!("<RaftLog in {}>", self.folder.display())
    }
}
