//! Rejects the use of a handle in a forked child.

use pyo3::prelude::*;

use crate::errors::ForkedProcess;

/// Id of the process that created a handle. `fork` copies only the calling thread, so a handle in
/// the child would wait for threads that do not exist.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OwnerProcess(u32);

impl OwnerProcess {
    /// Return the current process.
    pub(crate) fn current() -> Self {
        Self(std::process::id())
    }

    /// Return false in a forked child.
    pub(crate) fn is_current(self) -> bool {
        std::process::id() == self.0
    }

    /// Fail in a forked child.
    pub(crate) fn check(self) -> PyResult<()> {
        let current = std::process::id();
        if current == self.0 {
            return Ok(());
        }
        Err(ForkedProcess::new_err(format!(
            "this handle was created in process {} and used in its child {current}: create it after \
             the fork",
            self.0
        )))
    }

    /// Run `work` with the GIL released; fail in a forked child.
    pub(crate) fn run_detached<T, E>(
        self,
        py: Python<'_>,
        work: impl FnOnce() -> Result<T, E> + Send,
    ) -> PyResult<T>
    where
        T: Send,
        E: Into<PyErr> + Send,
    {
        self.check()?;
        py.detach(work).map_err(Into::into)
    }
}
