//! The leases of nodes and locks, which the leader keeps in memory, and the liveness engine.

pub mod engine;
pub mod lock_leases;
pub mod open_error;
mod renewal_file;
pub(super) mod session_mover;
pub mod silence;
pub mod state;
