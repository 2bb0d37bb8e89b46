//! The worker's and the client's end of a connection to a cluster.
//!
//! `session` keeps a worker's session open, and `client` makes calls for locks, values and watches.
//! Servers also use `locks` and `completions`, for the program that embeds them.

pub mod call_refusal;
pub mod client;
pub mod completions;
mod guard_spec;
pub mod locks;
pub mod session;

pub use guard_spec::guard_spec;
