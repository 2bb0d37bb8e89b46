//! Locks, values and watches for workers and clients, over the connections of the worker port.
//!
//! ```text
//! call ── caller: the identity's grants ──┬── read here, once this server has caught up
//!                                         ├── forwarder: the leader commits
//!                                         └── watch: a cursor in this server's retained changes
//! ```

mod caller;
mod event_watch;
pub(super) mod frequent_calls;
pub(super) mod handlers;
pub(super) mod lock_calls;
mod material;
mod message_budget;
mod network_map;
mod nodes;
pub(super) mod service;
mod service_watch;
mod thread_wakeups;
mod unlisted_lanes;
mod value_watch;
mod values;
mod watching;
