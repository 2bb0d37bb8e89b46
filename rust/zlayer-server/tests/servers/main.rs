//! Tests of clusters of real servers on loopback, with real certificates and workers' sessions.

#![allow(clippy::unwrap_used, clippy::expect_used)] // A test fails by panicking.

#[path = "../server/paused_time.rs"]
mod paused_time;
#[path = "../session/pki.rs"]
mod pki;
#[path = "../session/ports.rs"]
mod ports;

mod failover;
mod fleet;
mod floods;
mod forwarding;
mod identity;
mod levels;
mod locks;
mod members;
mod moves;
mod partitions;
mod proxy;
mod raw_session;
mod relayed;
mod runner;
mod server_addresses;
mod services;
mod static_cluster;
mod static_nodes;
mod upgrades;
