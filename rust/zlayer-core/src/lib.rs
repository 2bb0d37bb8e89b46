//! Decision logic without I/O: TTL, leases, pacing, liveness, the control state.
//!
//! Everything here is a function of its arguments: time is the argument `now`, randomness is a seed, and actions are
//! returned as effects. No clock, no I/O, no async runtime, no Python, no `unsafe`.

pub mod advice;
pub mod api_token;
pub mod application;
pub mod assignment;
pub mod batch;
pub mod ca_rotation;
pub mod command;
pub mod container_support;
pub mod desired;
pub mod event_record;
pub mod feature_level;
pub mod grant;
pub mod incident;
pub mod job;
pub mod labels;
pub mod lease;
mod level_range;
pub mod liveness;
pub mod machine;
pub mod needs;
pub mod network_map;
pub mod network_support;
pub mod node_address;
pub mod node_names;
pub mod pacing;
pub mod peer_view;
pub mod placement;
pub mod project;
pub mod qualified_name;
pub mod reconcile;
pub mod record;
pub mod released_texts;
pub mod retention;
pub mod rollout;
pub mod running_time;
pub mod schedule;
pub mod scheduling;
#[cfg(feature = "schema")]
mod schema;
pub mod scope;
pub mod secret;
pub mod selector;
pub mod server_reach;
pub mod service;
pub mod session_balance;
mod shared_map;
pub mod sharing;
pub mod state;
mod stop_cause;
pub mod time;
pub mod ttl;
pub mod verdict;
