//! The lease of a lock that is held or waited for, as its holder counts it.

use std::time::Duration;

use zlayer_core::command::HeldLock;

/// A lease is renewed after the TTL divided by this.
const RENEW_DIVISOR: u32 = 3;

/// The holder gives up its lock early by the TTL divided by this, to allow for clock drift.
const MARGIN_DIVISOR: u32 = 10;

/// A lease. Its times refer to the holder's clock.
pub(super) struct Lease {
    pub(super) lock: HeldLock,
    ttl: Duration,
    /// When the lease expires unless it is renewed.
    pub(super) ends: Duration,
    /// When the next renewal is due.
    pub(super) next: Duration,
}

impl Lease {
    /// The lease that was granted to a request sent at `sent`.
    pub(super) fn new(lock: HeldLock, ttl: Duration, sent: Duration) -> Self {
        let mut lease = Self { lock, ttl, ends: sent, next: sent };
        lease.renewed(sent);
        lease
    }

    /// Extend the lease, because the renewal that was sent at `sent` has succeeded.
    pub(super) fn renewed(&mut self, sent: Duration) {
        self.ends = lease_end(sent, self.ttl);
        self.next = sent + self.ttl / RENEW_DIVISOR;
    }
}

/// When a lease that was requested at `sent` ends for its holder.
fn lease_end(sent: Duration, ttl: Duration) -> Duration {
    (sent + ttl).saturating_sub(ttl / MARGIN_DIVISOR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_ends_for_its_holder_before_it_ends_for_the_leader() {
        // The leader counts the TTL from the arrival of the request.
        for ttl_ms in [1_000, 15_000, 3_600_000] {
            let sent = Duration::from_secs(7);
            let ttl = Duration::from_millis(ttl_ms);
            assert!(lease_end(sent, ttl) + ttl / 100 < sent + ttl, "{ttl:?}");
            assert!(lease_end(sent, ttl) > sent + ttl / 2, "{ttl:?}");
        }
    }
}
