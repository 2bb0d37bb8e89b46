//! Makes `fork` wait for short computations that run without the GIL, so that a child never
//! inherits a locked mutex.

use std::sync::Once;
use std::sync::atomic::{AtomicUsize, Ordering};

use pyo3::prelude::*;

/// Number of threads inside [`detach`].
static RUNNING: AtomicUsize = AtomicUsize::new(0);

struct Running;

impl Drop for Running {
    fn drop(&mut self) {
        RUNNING.fetch_sub(1, Ordering::Release);
    }
}

/// Installs the fork handler. Idempotent.
pub(crate) fn install() {
    extern "C" fn before_fork() {
        // The forking thread holds the GIL, so no new computation can start.
        while RUNNING.load(Ordering::Acquire) > 0 {
            std::thread::yield_now();
        }
    }
    static INSTALLED: Once = Once::new();
    // SAFETY: the handler only reads an atomic and yields.
    INSTALLED.call_once(|| unsafe {
        libc::pthread_atfork(Some(before_fork), None, None);
    });
}

/// Runs `work` with the GIL released. `work` must not wait for I/O or for the GIL.
pub(crate) fn detach<T: Send>(py: Python<'_>, work: impl FnOnce() -> T + Send) -> T {
    RUNNING.fetch_add(1, Ordering::Relaxed);
    py.detach(|| {
        let _running = Running;
        work()
    })
}
