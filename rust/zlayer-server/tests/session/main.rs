//! Tests of a worker's session against servers that work, fail, or are not what they claim.

#![allow(clippy::unwrap_used, clippy::expect_used)] // A test fails by panicking.

mod pki;
mod ports;
mod refusals;
mod server;
mod sessions;
mod worker;
