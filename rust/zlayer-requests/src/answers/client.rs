//! The views of nodes and events that clients get, which omit internal fields.

use std::collections::HashMap;

use serde::Serialize;

/// The part of a node that clients can see.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodeDocument {
    pub id: u64,
    pub name: String,
    pub state: String,
    pub reason: String,
    pub since_ms: u64,
    pub labels: HashMap<String, String>,
    /// A decimal string, because the value has 64 bits and many JSON parsers keep only 53.
    pub incarnation: String,
    pub cordoned: bool,
    pub replicas: u32,
    /// IP address of its replicas; None for a node that runs none.
    pub ip: Option<String>,
}

/// The state of a lock.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LockLookup {
    /// False if the server is too old for this request.
    pub is_supported: bool,
    /// None if the lock is free.
    pub holder: Option<LockHolderDocument>,
}

/// The holder of a lock.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LockHolderDocument {
    pub owner: String,
    pub fence: u64,
    pub since_ms: u64,
    pub waiters: u64,
    pub holders: u64,
}

/// A page of nodes, sorted by id.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodeDocuments {
    pub items: Vec<NodeDocument>,
    /// Revision to watch events after.
    pub revision: u64,
}

/// The part of an event that clients can see. Fields that do not apply are empty or 0.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct EventDocument {
    pub revision: u64,
    pub at_ms: u64,
    pub kind: String,
    pub node_id: u64,
    pub node_name: String,
    pub service: String,
    pub reason: String,
    pub detail: String,
    pub actor: String,
    /// The node's current state; None if it was removed, or if the event is not about a node.
    pub node: Option<NodeDocument>,
}

/// A part of a watch of events.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct EventsNews {
    /// By revision.
    pub items: Vec<EventDocument>,
    /// Revision up to which the watch is complete with these events.
    pub revision: u64,
    /// Number of skipped events that are no longer retained.
    pub lost: u64,
}

/// The lanes that no run lists any more, as positions in the request.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UnlistedLanes {
    pub unlisted: Vec<u32>,
    /// The lanes whose job's name now belongs to a service.
    pub of_services: Vec<u32>,
}
