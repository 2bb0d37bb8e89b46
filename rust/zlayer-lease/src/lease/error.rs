//! Errors of lease calls.

use thiserror::Error;

use super::handle::LeaseHandle;

/// The reason why a lease call failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum LeaseError {
    /// Every slot holds a lease.
    #[error("the lease table is full: all {capacity} leases are taken")]
    Full {
        /// The table's maximum number of leases.
        capacity: u32,
    },
    /// The lease has expired, was revoked, or never existed.
    #[error("lease {}/{} is no longer held", .0.slot(), .0.generation())]
    Stale(LeaseHandle),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_lease_and_the_limit() {
        let stale = LeaseError::Stale(LeaseHandle::new(7, 3));
        assert_eq!(stale.to_string(), "lease 7/3 is no longer held");
        let full = LeaseError::Full { capacity: 5 };
        assert_eq!(full.to_string(), "the lease table is full: all 5 leases are taken");
    }
}
