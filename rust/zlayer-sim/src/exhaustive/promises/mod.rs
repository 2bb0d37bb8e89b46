//! What the manual promises about a service, checked against what a client would see.
//!
//! | file | promise |
//! |---|---|
//! | `stops` | no stop causes a gap that the operator did not ask for, and exclusive replicas never run twice |
//! | `rest` | a slot that has a place serves again, and the service recovers in full once the faults end |
//! | `rivals` | no machine is overbooked, and the other workloads are neither stopped nor kept from free memory |
//! | `honesty` | the status shows no more than what really serves |
//!
//! The checks get a [`Scene`] of the present and the [`Observations`] of the past. Neither contains the planner or the log.

mod honesty;
mod observations;
mod rest;
mod rivals;
mod scene;
mod stops;

pub(super) use honesty::check_status;
pub(super) use observations::{Gap, Observations};
pub(super) use rest::check_rest;
pub(super) use rivals::check_capacity;
pub(super) use scene::{Requests, Scene};
pub(super) use stops::{check_exclusive, check_stop, check_stops_on_return, is_replaced};
