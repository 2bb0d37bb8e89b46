//! Nodes, clients and events.

use serde::Serialize;
use zlayer_core::event_record::{EventClass, EventKind, EventRecord};
use zlayer_core::grant::Grant;
use zlayer_core::record::{DrainRecord, Inventory, Labels, NodeId, Profile, Reason, TokenRole};
use zlayer_core::time::UnixMs;

use super::page::{Page, Stale};

/// The state as users see it: a node that is up and drains is `Draining`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) enum NodeState {
    Ready,
    Suspect,
    Unreachable,
    Draining,
    Left,
}

impl NodeState {
    /// Return the name that it has in JSON.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Ready => "Ready",
            Self::Suspect => "Suspect",
            Self::Unreachable => "Unreachable",
            Self::Draining => "Draining",
            Self::Left => "Left",
        }
    }
}

/// What a worker used when it reported last.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ResourceUse"))]
pub(crate) struct ResourcesView {
    pub(crate) cpu_millicores: u32,
    pub(crate) memory_bytes: u64,
    pub(crate) disk_bytes: u64,
}

/// What the leader observes of a node. Another server knows it of its own connections alone.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Observed"))]
pub(crate) struct ObservedView {
    /// Whether it has a session; None if that is unknown because there is no leader.
    pub(crate) connected: Option<bool>,
    /// `host:port` of its connection.
    pub(crate) address: Option<String>,
    pub(crate) ttl_ms: u64,
    pub(crate) next_beat_in_ms: Option<u64>,
    pub(crate) lease_remaining_ms: Option<u64>,
    pub(crate) last_beat_ago_ms: Option<u64>,
    pub(crate) resources: Option<ResourcesView>,
}

/// A member.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Node"))]
pub(crate) struct NodeView {
    pub(crate) id: NodeId,
    pub(crate) name: String,
    pub(crate) role: TokenRole,
    pub(crate) state: NodeState,
    pub(crate) reason: Reason,
    /// More about the reason, for people, such as how its connection ended; may be empty.
    pub(crate) detail: String,
    pub(crate) since_ms: UnixMs,
    pub(crate) enrolled_ms: UnixMs,
    pub(crate) draining: bool,
    /// Who drains it and why; None for a node that does not drain.
    pub(crate) drain: Option<DrainRecord>,
    /// No new replica is placed on it.
    pub(crate) cordoned: bool,
    /// Replicas that are assigned to it; a draining node is drained once there are none.
    pub(crate) replicas: usize,
    /// Services with a replica that is pinned to it: a drain stops that replica, and does not move it. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) pinned_services: Vec<String>,
    pub(crate) labels: Labels,
    pub(crate) profile: Profile,
    /// What it has for replicas of services; None if it runs none.
    pub(crate) inventory: Option<Inventory>,
    /// Its IP address: the advertised one, or else the one that its connection comes from. None if it is not known.
    pub(crate) ip: Option<String>,
    /// What it may ask the cluster for.
    pub(crate) grants: Vec<Grant>,
    pub(crate) token_jti: String,
    /// Decimal digits: it has 64 bits, and many JSON readers keep 53.
    pub(crate) incarnation: String,
    pub(crate) certificate_not_after_ms: Option<UnixMs>,
    #[serde(flatten)]
    pub(crate) observed: ObservedView,
}

/// Nodes by id.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct NodesPage(pub(crate) Page<NodeView>);

/// A client: an identity without a lease.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct ClientView {
    pub(crate) id: NodeId,
    pub(crate) name: String,
    pub(crate) enrolled_ms: UnixMs,
    pub(crate) grants: Vec<Grant>,
    pub(crate) profile: Profile,
    pub(crate) token_jti: String,
    pub(crate) certificate_not_after_ms: Option<UnixMs>,
}

/// Clients by id.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct ClientsPage(pub(crate) Page<ClientView>);

/// An entry of the event log. `node_id` is 0 where it concerns no node.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Event"))]
pub(crate) struct EventView {
    pub(crate) class: EventClass,
    /// Name of the service; "" if it concerns none.
    pub(crate) service: String,
    pub(crate) revision: u64,
    pub(crate) at_ms: UnixMs,
    pub(crate) kind: EventKind,
    pub(crate) node_id: NodeId,
    pub(crate) node_name: String,
    pub(crate) reason: Option<Reason>,
    pub(crate) detail: String,
    /// Name of the API token it was caused with; empty for what the cluster did by itself.
    pub(crate) actor: String,
    /// Changes of the node's liveness since its last event that have none of their own.
    pub(crate) folded: u32,
}

impl From<EventRecord> for EventView {
    fn from(record: EventRecord) -> Self {
        let EventRecord {
            revision,
            at_ms,
            kind,
            node_id,
            node_name,
            service,
            reason,
            detail,
            actor,
            folded,
        } = record;
        let class = kind.class();
        Self {
            class,
            service,
            revision,
            at_ms,
            kind,
            node_id,
            node_name,
            reason,
            detail,
            actor,
            folded,
        }
    }
}

/// Events by revision.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct EventsPage {
    pub(crate) items: Vec<EventView>,
    /// Revision that the page is of.
    pub(crate) revision: u64,
    /// From this revision on every event of the asked classes is kept; of older ones some are.
    pub(crate) first_kept: u64,
    /// Said by a server that does not lead: the page may be behind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) consistency: Option<Stale>,
}
