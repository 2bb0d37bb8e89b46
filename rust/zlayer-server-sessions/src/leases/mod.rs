//! The leases of nodes and locks, which the leader keeps in memory, and the liveness engine.

pub mod engine;
pub(super) mod lock_leases;
pub mod open_error;
pub(super) mod session_mover;
pub mod silence;
pub mod state;
