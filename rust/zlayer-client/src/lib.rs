//! The worker's and the client's end of a connection to a cluster.
//!
//! `session` keeps a worker's session open, and `client` makes calls for locks, values and watches.
//! Servers also use `locks` and `completions`, for the program that embeds them.

pub mod call_refusal;
pub mod client;
pub mod completions;
mod guard_spec;
pub mod locks;
mod response_slot;
pub mod session;
pub mod value_messages;

pub use guard_spec::guard_spec;
