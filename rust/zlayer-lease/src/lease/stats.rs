//! Counters of a lease table.

/// Counters since the table was created, and the gauge `live`.
///
/// `live == granted - expired - revoked`. Renewals are not counted, because all renewing threads
/// would contend for that counter's cache line.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LeaseStats {
    /// Leases held now.
    pub live: u64,
    /// Leases granted.
    pub granted: u64,
    /// Leases ended by their deadline.
    pub expired: u64,
    /// Leases ended by [`revoke`](super::LeaseTable::revoke).
    pub revoked: u64,
    /// Number of times that a renewed lease was moved to a later bucket of the wheel.
    pub rearmed: u64,
    /// Sum of all shifts, in milliseconds, thaws included.
    pub shifted_ms: u64,
}
