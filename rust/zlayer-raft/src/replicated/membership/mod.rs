//! The members of the cluster: who they are, and how that changes.
//!
//! `peer` is one member, `view` the newest membership as this server knows it, `record` a membership as bytes,
//! `change` the changes that a leader makes, `quorum` the check that enough servers would answer afterwards, `error` why
//! one was not made, `transfer` how the leadership is handed over.

pub(crate) mod change;
pub(crate) mod error;
pub(crate) mod peer;
pub(crate) mod quorum;
pub(crate) mod record;
pub(crate) mod transfer;
pub(crate) mod view;
