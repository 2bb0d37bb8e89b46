//! The worker's lease as the guard knows it.

use serde::{Deserialize, Serialize};

/// The moment up to which the worker holds its lease. It only ever moves forward.
///
/// The daemon sends an absolute `CLOCK_BOOTTIME`. So a message that was delayed in a paused daemon
/// or in a socket can't extend the lease, and a late message from a replaced daemon can't shorten
/// it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lease {
    until: u64,
}

impl Lease {
    /// Applies a renewal; returns whether it extended the lease.
    pub(crate) fn renew(&mut self, until: u64) -> bool {
        let moved = until > self.until;
        self.until = self.until.max(until);
        moved
    }

    /// The end of the lease; 0 when there never was one.
    pub(crate) const fn until(self) -> u64 {
        self.until
    }

    /// When a replica that may outlive the lease by `after_ms` must be gone.
    pub(crate) const fn fence_at(self, after_ms: u64) -> u64 {
        self.until.saturating_add(after_ms)
    }
}
