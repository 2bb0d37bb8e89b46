//! Wrappers for the kernel interfaces that the guard uses.

pub(crate) mod cgroup;
pub(crate) mod clock;
pub(crate) mod deletion;
pub(crate) mod fds;
pub(crate) mod fork;
pub(crate) mod listeners;
pub(crate) mod marks;
pub(crate) mod network;
mod oom;
pub(crate) mod paths;
pub(crate) mod poller;
pub(crate) mod process;
pub(crate) mod process_table;
pub(crate) mod signals;
pub(crate) mod soft_limits;
pub(crate) mod start_report;
pub(crate) mod tree;
