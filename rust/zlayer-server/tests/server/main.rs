//! Tests of a real server's worker port over loopback: correct workers, and peers that break the rules.
//!
//! A test whose name begins with a row's number shows that row of the bad-input matrix (S1-S29).

#![allow(clippy::unwrap_used, clippy::expect_used)] // A test fails by panicking.

#[path = "../session/pki.rs"]
mod pki;
#[path = "../session/ports.rs"]
mod ports;

mod assignments;
mod back_pressure;
mod batches;
mod cluster;
mod coordination;
mod floods;
mod frame_limits;
mod framed;
mod hello;
mod identity;
mod joins;
mod keepalive;
mod limits;
mod links;
mod operations;
mod paused_time;
mod raw;
mod reports;
mod routes;
mod sessions;
mod tls;
mod transports;
mod wire;
mod worker;
