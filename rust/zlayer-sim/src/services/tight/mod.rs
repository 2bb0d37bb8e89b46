//! Updates, restarts and drains of one service on a fleet with little or no room to spare.
//!
//! Every version works, and no machine is lost. One change is made at a time and has to come to its end, while leaders change,
//! ports are taken, nodes fail to start replicas, and replicas are unhealthy.

mod invariants;
mod scenario;
mod worker;
mod world;

pub use world::{TightSummary, TightWorld};
