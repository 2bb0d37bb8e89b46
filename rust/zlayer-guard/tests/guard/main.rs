//! The guard as a real process, with real children.

#![allow(clippy::expect_used, clippy::needless_pass_by_value)] // A test fails by panicking; specs are written in place.

mod harness;

mod adoption;
mod cgroups;
mod death;
mod hostile;
mod lease;
mod lifecycle;
mod log_requests;
mod probes;
mod refusals;
mod stopping;
mod upgrade;
