//! A table of leases and their deadlines. It is independent of what the leases stand for.
//!
//! ```text
//!   renew ──CAS──> LeaseSlots  one word a slot: generation:24 | deadline:40   lock-free, shared
//!                      ▲ read when a wheel slot fires
//!   grant, expire ─> LeaseTable ─> Wheel   when each slot is checked next   one owner
//! ```
//!
//! A renewal writes one atomic word, and never touches the timing wheel. When a bucket of the wheel
//! fires, its renewed leases are re-armed (at most once per window), and the others are due. A
//! lease's deadline never decreases, so the wheel may check a lease too early, but never too late.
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
