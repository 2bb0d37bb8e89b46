//! Simulation of updates, restarts and drains of one service on a fleet with little or no spare
//! capacity.
//!
//! Every version works, and no machine is lost. Changes are made one at a time, and each has to
//! complete, even though leaders change, ports are in use, nodes fail to start replicas, and
//! replicas are unhealthy.

mod invariants;
mod scenario;
mod worker;
mod world;

pub use world::{TightSummary, TightWorld};
