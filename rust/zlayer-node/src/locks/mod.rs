//! Holding locks: what a server's embedding program, a worker and a client have in common. Renewals
//! wait for neither an event loop nor the GIL.

mod hold_clock;
mod lock_client;
mod lock_renewals;
mod lock_request;
mod lock_service;

pub(crate) use hold_clock::HoldClock;
pub(crate) use lock_client::LockClient;
pub use lock_request::LockRequest;
pub(crate) use lock_service::{Answer, LOCKS_PER_CALL, LockService};
