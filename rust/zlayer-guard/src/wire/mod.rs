//! What the guard and a daemon say to each other over the socket: README.md.

pub(crate) mod frame;
pub(crate) mod message;
