//! What only a client is told: the public part of nodes and events.

use std::collections::HashMap;

use serde::Serialize;

/// A node, as much of it as clients are told.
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

/// An event, as much of it as clients are told. What it lacks is empty or 0.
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
    /// The node as it is now; None if it is gone or the event is about none.
    pub(crate) node: Option<NodeDocument>,
}

/// A part of a watch of events.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct EventsNews {
    /// By revision.
    pub(crate) items: Vec<EventDocument>,
    /// Revision up to which all events are known with these.
    pub(crate) revision: u64,
    /// Events in between that are kept no more.
    pub(crate) lost: u64,
}

/// The lanes that no run lists any more, as positions in the request.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct UnlistedLanes {
    pub(crate) unlisted: Vec<u32>,
    /// Those whose job's name now belongs to a service.
    pub(crate) of_services: Vec<u32>,
}
