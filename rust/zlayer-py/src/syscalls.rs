//! System calls that some builds of Python lack, for `_bridge/syscalls.py`.
//!
//! These wrappers do not depend on the version of the C library.

use std::os::fd::{BorrowedFd, IntoRawFd, RawFd};

use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;
use rustix::fs::{self, MemfdFlags, XattrFlags};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags};

/// Linux's limit for an attribute's value, and for the list of a file's attributes.
const BYTES_MAX: usize = 65_536;

/// A file, by its descriptor or by its path.
#[derive(FromPyObject)]
pub(crate) enum FileArgument {
    Descriptor(RawFd),
    Path(Vec<u8>),
}

/// Creates an `OSError`. Python selects its subclass from the errno.
fn os_error(errno: Errno) -> PyErr {
    let text = errno.to_string();
    let reason = text.split(" (os error").next().unwrap_or_default().to_owned();
    PyOSError::new_err((errno.raw_os_error(), reason))
}

fn borrowed<'call>(descriptor: RawFd) -> Result<BorrowedFd<'call>, Errno> {
    if descriptor < 0 {
        return Err(Errno::BADF);
    }
    // SAFETY: the descriptor is not -1, and the caller keeps it open for the duration of the system
    // call, as with Python's `os`.
    Ok(unsafe { BorrowedFd::borrow_raw(descriptor) })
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

/// Move this thread into the namespace with this descriptor.
#[pyfunction]
pub(crate) fn setns(descriptor: RawFd) -> PyResult<()> {
    // SAFETY: a plain system call, which only reads the descriptor.
    if unsafe { libc::setns(descriptor, 0) } == 0 {
        return Ok(());
    }
    Err(os_error(Errno::from_io_error(&std::io::Error::last_os_error()).unwrap_or(Errno::INVAL)))
}

/// Return the value of an extended attribute.
#[pyfunction]
pub(crate) fn getxattr(py: Python<'_>, file: FileArgument, name: &[u8]) -> PyResult<Vec<u8>> {
    read_into_buffer(py, move |buffer| match file {
        FileArgument::Descriptor(descriptor) => fs::fgetxattr(borrowed(descriptor)?, name, buffer),
        FileArgument::Path(path) => fs::getxattr(path, name, buffer),
    })
}

/// Return the names of a file's extended attributes, each followed by a NUL byte.
#[pyfunction]
pub(crate) fn listxattr(py: Python<'_>, file: FileArgument) -> PyResult<Vec<u8>> {
    read_into_buffer(py, move |buffer| match file {
        FileArgument::Descriptor(descriptor) => fs::flistxattr(borrowed(descriptor)?, buffer),
        FileArgument::Path(path) => fs::listxattr(path, buffer),
    })
}

/// Set an extended attribute.
#[pyfunction]
pub(crate) fn setxattr(
    py: Python<'_>,
    file: FileArgument,
    name: &[u8],
    value: &[u8],
) -> PyResult<()> {
    let flags = XattrFlags::empty();
    let written: Result<(), Errno> = py.detach(move || match file {
        FileArgument::Descriptor(descriptor) => {
            fs::fsetxattr(borrowed(descriptor)?, name, value, flags)
        }
        FileArgument::Path(path) => fs::setxattr(path, name, value, flags),
    });
    written.map_err(os_error)
}

/// Returns the bytes that `call` writes into a buffer. Releases the GIL, because a file system may
/// hang.
fn read_into_buffer(
    py: Python<'_>,
    call: impl FnOnce(&mut [u8]) -> Result<usize, Errno> + Send,
) -> PyResult<Vec<u8>> {
    let mut buffer = vec![0_u8; BYTES_MAX];
    let length = py.detach(|| call(&mut buffer)).map_err(os_error)?;
    buffer.truncate(length);
    Ok(buffer)
}
