//! The leases of nodes and locks, which the leader keeps in memory, and the liveness engine.

pub(super) mod engine;
pub(super) mod lock_leases;
pub(super) mod open_error;
pub(super) mod session_mover;
pub(super) mod silence;
pub(super) mod state;
