//! The budget of file descriptors: how many connections may use, and how many are reserved for the
//! log and the program's own files.

use std::os::fd::RawFd;

/// Descriptors that no accepted connection takes: the log's next segment and the program's own
/// files need some.
const RESERVED: u64 = 64;

/// Minimum number of connections of a kind that are admitted, however low the descriptor limit is.
const SHARE_MIN: usize = 16;

/// Return the process's limit of open files; `None` if there is none.
fn descriptors_max() -> Option<u64> {
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current
}

/// Whether so few descriptors are left that this one is reserved. The kernel gives the lowest free
/// number, so all below it are in use.
pub(crate) fn is_reserved(descriptor: RawFd) -> bool {
    descriptors_max().is_some_and(|max| descriptor as u64 >= max.saturating_sub(RESERVED))
}

/// Return `limit`, or the process's descriptor limit divided by `divisor` if that is less.
pub fn cap_by_descriptor_share(limit: usize, divisor: u64) -> usize {
    let share = descriptors_max().map_or(usize::MAX, |max| (max / divisor) as usize);
    limit.min(share.max(SHARE_MIN))
}
