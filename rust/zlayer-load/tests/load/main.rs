//! Whole runs against servers inside this process: the figures must agree with the servers' counts.

#![allow(clippy::unwrap_used, clippy::expect_used)] // A test fails by panicking.

mod cluster;
mod pki;
mod swarm;
