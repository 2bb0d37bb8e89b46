//! The state machine: applies what is committed, and makes snapshots of the state.
//!
//! `core` applies entries and is shared with readers, `adapter` implements openraft's trait, and
//! `snapshot_thread` saves snapshots in the background.

pub(crate) mod adapter;
pub(crate) mod core;
pub(crate) mod snapshot_thread;
