//! Entering the network namespace of a replica. The daemon makes it, and names it in the spec.

// The enabled features of rustix have no safe wrapper for `setns`.
#![allow(unsafe_code)]

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

/// Move this process into the namespace at this path.
pub(crate) fn enter(namespace: &Path) -> io::Result<()> {
    File::open(namespace).and_then(|file| set(&file)).map_err(|error| {
        io::Error::other(format!("its network namespace {}: {error}", namespace.display()))
    })
}

/// Run `work` in `namespace`, if one is given. Sockets and children that it creates stay in that
/// namespace.
pub(crate) fn within<T>(namespace: Option<&Path>, work: impl FnOnce() -> T) -> io::Result<T> {
    let Some(namespace) = namespace else { return Ok(work()) };
    let original = File::open("/proc/self/ns/net")?;
    // Check that this process can return to its own namespace before it leaves.
    set(&original)?;
    enter(namespace)?;
    let result = work();
    // This can now fail only for lack of memory. Retry, or other replicas would start in this
    // replica's network.
    while set(&original).is_err() {
        std::thread::yield_now();
    }
    Ok(result)
}

fn set(namespace: &File) -> io::Result<()> {
    // SAFETY: a plain system call.
    match unsafe { libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNET) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
