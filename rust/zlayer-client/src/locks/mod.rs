//! Holding locks: what a server's embedding program, a worker and a client have in common. Renewals
//! wait for neither an event loop nor the GIL.

mod held_locks;
mod hold_clock;
mod lease;
mod lock_client;
mod lock_renewals;
mod lock_request;
mod lock_service;
mod lock_tasks;
mod request_gate;
mod request_timeout;

pub use hold_clock::HoldClock;
pub use lock_client::{CLOSE_PATIENCE, LockClient};
pub use lock_request::LockRequest;
pub use lock_service::{Answer, LOCKS_PER_CALL, LockService};
