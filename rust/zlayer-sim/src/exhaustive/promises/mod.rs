//! Invariants: what the documentation promises about a service, checked from a client's point of
//! view.
//!
//! | file | promise |
//! |---|---|
//! | `stops` | no stop causes unrequested downtime, and exclusive replicas never run twice |
//! | `harm` | a slot serves if the replica that the cluster has stopped would serve |
//! | `network` | no stop or endpoint cuts off a client in a private network |
//! | `rest` | a slot serves again if it has a place, no replica stays stale, and every change ends |
//! | `rivals` | no machine is overcommitted, and other workloads are neither stopped nor starved |
//! | `honesty` | the status never counts a replica that does not serve |
//!
//! The checks receive a [`Scene`] of the present and [`Observations`] of the past. Neither contains
//! the planner or the log. A *gap* is the time during which a slot that has served is down.

mod harm;
mod honesty;
mod network;
mod observations;
mod rest;
mod rivals;
mod scene;
mod stops;

pub(super) use honesty::check_status;
pub(super) use network::{check_endpoints, check_successor_is_reached, forbidden_destinations};
pub(super) use observations::{Gap, Observations};
pub(super) use rest::{check_rest, needs_outage};
pub(super) use rivals::check_capacity;
pub(super) use scene::{Requests, Scene};
pub(super) use stops::{
    check_dependant_is_repaired_last, check_dependants_have_followed, check_exclusive,
    check_returning_node_keeps_replicas, check_stop, is_replaced,
};
