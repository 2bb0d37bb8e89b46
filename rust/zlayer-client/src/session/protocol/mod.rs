//! The session's state machine. It reads no clock and uses no socket.
//!
//! ```text
//!   dials, acks, ends ──> Protocol::handle(now, input) ──> dial, send, watch, close, emit
//! ```
//!
//! At most two links exist. The *primary* carries the session. The *candidate* is its successor: it
//! waits, dials, sends its hello, and takes over when the hello is answered. A candidate exists
//! whenever the primary is missing, does not answer, is too old, or has an outdated certificate, so
//! that a new connection is open before the old one is closed.

mod candidate;
mod dialling;
mod messages;
mod primary;
mod session_end;
mod state_machine;
#[cfg(test)]
mod tests;

pub use messages::SessionConfig;
pub(crate) use messages::{Effect, Input, LinkId};
pub(crate) use state_machine::Protocol;
