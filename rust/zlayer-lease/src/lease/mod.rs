//! Table of leases with their deadlines. Knows nothing of workers.
//!
//! ```text
//!   renew ──CAS──> LeaseSlots  one word a slot: generation:24 | deadline:40   lock-free, shared
//!                      ▲ read when a wheel slot fires
//!   grant, expire ─> LeaseTable ─> Wheel   when each slot is checked next   one owner
//! ```
//!
//! A renewal writes one word and never touches the wheel. When a wheel slot fires, leases whose
//! deadline has moved are re-armed (at most once in a window), the rest are due. A deadline never
//! moves backwards within one lease, so the wheel may check too early but never too late.
//!
//! Source: hashed and hierarchical timing wheels, Varghese and Lauck 1987, scheme 7.

mod error;
mod handle;
mod slots;
mod stats;
mod table;
mod wheel;

pub use error::LeaseError;
pub use handle::{LEASES_MAX, LeaseHandle};
pub use slots::LeaseSlots;
pub use stats::LeaseStats;
pub use table::{Expired, LeaseTable};
