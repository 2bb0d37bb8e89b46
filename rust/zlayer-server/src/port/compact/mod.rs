//! The server's end of the compact transport: one session, one watch, and calls.

mod call_stage;
mod framed_calls;
mod framed_session;
mod framed_watch;
mod guest;
mod socket;
mod watch_waker;

pub(super) use guest::{GuestConnection, Served};
pub(super) use socket::Compact;
