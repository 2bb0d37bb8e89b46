//! Nodes, clients and events.

use serde::Serialize;
use zlayer_core::access::grant::Grant;
use zlayer_core::access::scope::Scope;
use zlayer_core::events::record::{EventClass, EventKind, EventRecord};
use zlayer_core::record::{DrainRecord, Inventory, Labels, NodeId, Profile, Reason, TokenRole};
use zlayer_core::resources::Amounts;
use zlayer_core::time::UnixMs;
use zlayer_scheduler::verdict::Verdict;

use super::page::{Page, Stale};

/// The state that users see: a `Ready` node that is being drained is `Draining`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub enum NodeState {
    Ready,
    Suspect,
    Unreachable,
    Draining,
    Left,
}

impl NodeState {
    /// Return the name that it has in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ready => "Ready",
            Self::Suspect => "Suspect",
            Self::Unreachable => "Unreachable",
            Self::Draining => "Draining",
            Self::Left => "Left",
        }
    }
}

/// A worker's resource usage at its last report.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ResourceUse"))]
pub struct ResourcesView {
    pub cpu_millicores: u32,
    pub memory_bytes: u64,
    pub disk_bytes: u64,
}

/// The leader's observations of a node. A follower has them only for its own connections.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Observed"))]
pub struct ObservedView {
    /// Whether the node has a session; null if unknown because there is no leader.
    pub connected: Option<bool>,
    /// Remote `host:port` of the node's connection.
    pub address: Option<String>,
    pub ttl_ms: u64,
    pub next_beat_in_ms: Option<u64>,
    pub lease_remaining_ms: Option<u64>,
    pub last_beat_ago_ms: Option<u64>,
    /// Measured use of the whole machine; null before the first report, and while the node is `Unreachable` or `Left`.
    pub resources: Option<ResourcesView>,
    /// The node's health.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub verdict: Verdict,
}

/// A node of the cluster.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Node"))]
pub struct NodeView {
    pub id: NodeId,
    pub name: String,
    pub role: TokenRole,
    pub state: NodeState,
    pub reason: Reason,
    /// Human-readable detail on `reason`, such as how the connection ended; may be empty.
    pub detail: String,
    pub since_ms: UnixMs,
    pub enrolled_ms: UnixMs,
    pub draining: bool,
    /// Who started the drain and why; null if the node is not draining.
    pub drain: Option<DrainRecord>,
    /// Whether the node is cordoned: no new replicas are placed on it.
    pub cordoned: bool,
    /// Number of replicas assigned to the node; a drain is complete when this is 0.
    pub replicas: usize,
    /// Services with a replica pinned to the node; a drain stops such a replica instead of moving
    /// it. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pinned_services: Vec<String>,
    /// Named volumes whose replicas hold up a drain unless it is forced, as `SERVICE.SLOT.NAME`.
    /// Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes_in_use: Vec<String>,
    /// The devices that replicas hold, such as GPUs. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub devices_in_use: Vec<DeviceUse>,
    /// The resources that its replicas and tasks reserve. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Amounts::is_empty")]
    pub reserved: Amounts,
    /// The part of `reserved` that services hold, which tasks can't get. Omitted if there is none.
    #[serde(default, skip_serializing_if = "Amounts::is_empty")]
    pub reserved_by_services: Amounts,
    pub labels: Labels,
    pub profile: Profile,
    /// The resources that the node offers to replicas; null if it does not run replicas.
    pub inventory: Option<Inventory>,
    /// IP address of the node's replicas, or else the source address of its connection; null if
    /// unknown.
    pub ip: Option<String>,
    /// The node's permissions.
    pub grants: Vec<Grant>,
    pub token_jti: String,
    /// A decimal string, because the value has 64 bits and many JSON parsers keep only 53.
    pub incarnation: String,
    pub certificate_not_after_ms: Option<UnixMs>,
    #[serde(flatten)]
    pub observed: ObservedView,
}

/// A page of nodes, sorted by id.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodesPage(pub Page<NodeView>);

/// A client: an identity without a lease.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClientView {
    pub id: NodeId,
    pub name: String,
    pub enrolled_ms: UnixMs,
    pub grants: Vec<Grant>,
    pub profile: Profile,
    pub token_jti: String,
    pub certificate_not_after_ms: Option<UnixMs>,
}

/// A page of clients, sorted by id.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClientsPage(pub Page<ClientView>);

/// An entry in the event log. `node_id` is 0 if the event is not about a node.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Event"))]
pub struct EventView {
    pub class: EventClass,
    /// Name of the service; empty if the event is not about a service.
    pub service: String,
    pub revision: u64,
    pub at_ms: UnixMs,
    pub kind: EventKind,
    pub node_id: NodeId,
    pub node_name: String,
    pub reason: Option<Reason>,
    pub detail: String,
    /// `detail` for display, with `vision/web` in place of `vision..web`. Omitted if both are the
    /// same.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Name of the API token that caused the event; empty for the cluster's own actions.
    pub actor: String,
    /// Number of liveness changes since the node's previous event that were not logged as separate
    /// events.
    pub folded: u32,
}

impl EventView {
    pub fn of(record: EventRecord, scope: &Scope) -> Self {
        let named = record.detail_with(|name| scope.name(name).to_owned());
        let text = record.detail_with(|name| scope.show(name));
        let text = text.filter(|text| Some(text) != named.as_ref());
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
            names_secret: _,
        } = record;
        let class = kind.class();
        Self {
            class,
            service: scope.name(&service).to_owned(),
            revision,
            at_ms,
            kind,
            node_id,
            node_name,
            reason,
            detail: named.unwrap_or(detail),
            text,
            actor,
            folded,
        }
    }
}

/// Events by revision.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct EventsPage {
    pub items: Vec<EventView>,
    /// Revision at which the page was read.
    pub revision: u64,
    /// All events of the requested classes are retained from this revision on; only some older ones
    /// are.
    pub first_kept: u64,
    /// Set by a server that is not the leader: the page may be stale.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Stale>,
}

/// A device, or a share of one, that a replica holds.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DeviceUse {
    /// Kind, such as `gpu`.
    pub kind: String,
    /// Id of the device on its node.
    pub id: String,
    /// Thousandths of the device; 1,000 is the whole.
    pub thousandths: u32,
    /// Name of the service or job.
    pub holder: String,
}
