//! The parts of a server that no heartbeat, lock or value passes through: admin requests and views,
//! services and jobs, artifacts, DNS, and mode `static`. A build from source optimises this crate
//! for size.
//!
//! Each module uses only those to its right: `admin` > `streams` > `artifacts` > `dns` >
//! `services` > `static_cluster`.

pub mod admin;
pub mod artifacts;
pub mod control_request;
pub mod dns;
pub mod services;
pub mod static_cluster;
pub mod streams;
