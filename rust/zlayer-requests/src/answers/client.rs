//! The views of nodes and events that clients get, which omit internal fields.

use std::collections::HashMap;

use serde::Serialize;

/// The part of a node that clients can see.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct NodeDocument {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) state: String,
    pub(crate) reason: String,
    pub(crate) since_ms: u64,
    pub(crate) labels: HashMap<String, String>,
    /// A decimal string, because the value has 64 bits and many JSON parsers keep only 53.
    pub(crate) incarnation: String,
    pub(crate) cordoned: bool,
    pub(crate) replicas: u32,
    /// IP address of its replicas; None for a node that runs none.
    pub(crate) ip: Option<String>,
}

/// The state of a lock.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct LockLookup {
    /// False if the server is too old for this request.
    pub(crate) is_supported: bool,
    /// None if the lock is free.
    pub(crate) holder: Option<LockHolderDocument>,
}

/// The holder of a lock.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct LockHolderDocument {
    pub(crate) owner: String,
    pub(crate) fence: u64,
    pub(crate) since_ms: u64,
    pub(crate) waiters: u64,
}

/// A page of nodes, sorted by id.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct NodeDocuments {
    pub(crate) items: Vec<NodeDocument>,
    /// Revision to watch events after.
    pub(crate) revision: u64,
}

/// The part of an event that clients can see. Fields that do not apply are empty or 0.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct EventDocument {
    pub(crate) revision: u64,
    pub(crate) at_ms: u64,
    pub(crate) kind: String,
    pub(crate) node_id: u64,
    pub(crate) node_name: String,
    pub(crate) service: String,
    pub(crate) reason: String,
    pub(crate) detail: String,
    pub(crate) actor: String,
    /// The node's current state; None if it was removed, or if the event is not about a node.
    pub(crate) node: Option<NodeDocument>,
}

/// A part of a watch of events.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct EventsNews {
    /// By revision.
    pub(crate) items: Vec<EventDocument>,
    /// Revision up to which the watch is complete with these events.
    pub(crate) revision: u64,
    /// Number of skipped events that are no longer retained.
    pub(crate) lost: u64,
}

/// The lanes that no run lists any more, as positions in the request.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct UnlistedLanes {
    pub(crate) unlisted: Vec<u32>,
    /// The lanes whose job's name now belongs to a service.
    pub(crate) of_services: Vec<u32>,
}
