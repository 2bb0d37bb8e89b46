//! Rejects the use of a handle in a forked child.

use std::sync::Once;
use std::sync::atomic::{AtomicU32, Ordering};

use pyo3::prelude::*;

use crate::errors::ForkedProcess;

/// Id of this process, which a fork handler keeps current. Each call of a handle needs it, and
/// `getpid` is a system call.
static PROCESS_ID: AtomicU32 = AtomicU32::new(0);

extern "C" fn record_process_id() {
    PROCESS_ID.store(std::process::id(), Ordering::Relaxed);
}

/// Id of the process that created a handle. `fork` copies only the calling thread, so a handle in
/// the child would wait for threads that do not exist.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OwnerProcess(u32);

impl OwnerProcess {
    /// Return the current process.
    pub(crate) fn current() -> Self {
        static INSTALLED: Once = Once::new();
        // SAFETY: the handler only calls `getpid` and stores an atomic.
        INSTALLED.call_once(|| unsafe {
            libc::pthread_atfork(None, None, Some(record_process_id));
        });
        record_process_id();
        Self(PROCESS_ID.load(Ordering::Relaxed))
    }

    /// Return false in a forked child.
    pub(crate) fn is_current(self) -> bool {
        PROCESS_ID.load(Ordering::Relaxed) == self.0
    }

    /// Fail in a forked child.
    pub(crate) fn check(self) -> PyResult<()> {
        let current = PROCESS_ID.load(Ordering::Relaxed);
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
