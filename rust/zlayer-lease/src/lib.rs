//! The lease table, the adaptive TTL and the pacing of heartbeats.
//!
//! These run on every heartbeat. They read no clock and do no I/O: the caller passes the time as
//! `now`.

pub mod lease;
pub mod pacing;
pub mod time;
pub mod ttl;
