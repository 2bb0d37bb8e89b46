//! System calls that some builds of Python lack, for `_bridge/syscalls.py`.
//!
//! These wrappers do not depend on the version of the C library.

use std::os::fd::{IntoRawFd, RawFd};

use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;
use rustix::fs::{self, MemfdFlags};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags};

/// Creates an `OSError`. Python selects its subclass from the errno.
fn os_error(errno: Errno) -> PyErr {
    let text = errno.to_string();
    let reason = text.split(" (os error").next().unwrap_or_default().to_owned();
    PyOSError::new_err((errno.raw_os_error(), reason))
}

/// Return the descriptor of a new file in memory. Child processes do not inherit it.
#[pyfunction]
pub(crate) fn memfd_create(name: &str) -> PyResult<RawFd> {
    fs::memfd_create(name, MemfdFlags::CLOEXEC).map(IntoRawFd::into_raw_fd).map_err(os_error)
}

/// Return a descriptor that refers to a process.
#[pyfunction]
pub(crate) fn pidfd_open(pid: i32) -> PyResult<RawFd> {
    let pid = Pid::from_raw(pid.max(0)).ok_or_else(|| os_error(Errno::INVAL))?;
    let opened = rustix::process::pidfd_open(pid, PidfdFlags::empty());
    opened.map(IntoRawFd::into_raw_fd).map_err(os_error)
}
