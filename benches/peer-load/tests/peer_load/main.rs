//! Whole runs of the program against servers inside this process: the figures must agree with the servers' counts.

#![allow(clippy::unwrap_used, clippy::expect_used)] // A test fails by panicking.

#[allow(dead_code)] // The tests of zlayer-load use the rest.
#[path = "../../../../rust/zlayer-load/tests/load/cluster.rs"]
mod cluster;
mod etcd;
mod peers;
#[allow(dead_code)] // The tests of zlayer-load use the rest.
#[path = "../../../../rust/zlayer-load/tests/load/pki.rs"]
mod pki;
mod program;
mod puts;
mod watches;
