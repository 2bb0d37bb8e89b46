//! Records of the control state. Serialised into the log, into snapshots and, as JSON, to Python;
//! fields are only ever added, with a default.

pub mod ca_rotation;
mod lock;
pub mod network_report;
pub mod node_names;
pub mod secret;
mod value;

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::access::grant::Grant;
use crate::level_range::LevelRange;
use crate::node::container_support::ContainerSupport;
use crate::node::machine::{Machine, OtherMachine, Standing};
use crate::node::network_support::NodeNetwork;
use crate::time::UnixMs;

pub use lock::{LockMode, LockRecord, LockWaiter};
pub use value::{Binding, Value, ValueMeta, ValueRecord};

/// Labels of a node, or the bounds of a token. Sorted, so that equal sets are equal bytes.
pub type Labels = BTreeMap<String, String>;

/// A node's id. Allotted by the log, never reused. Servers have 1..=999, workers count from 1000.
pub type NodeId = u64;

/// First id given to a worker.
pub const FIRST_WORKER_ID: NodeId = 1000;

/// Highest id of a server.
pub const LAST_SERVER_ID: NodeId = FIRST_WORKER_ID - 1;

/// Whether a node is alive, according to the leader's last decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub enum Liveness {
    /// Connected, lease held.
    Ready,
    /// No connection, lease still held. Nothing new is placed here.
    Suspect,
    /// The lease expired without a heartbeat.
    Unreachable,
    /// The node reported that it is stopping.
    Left,
}

/// Why a node is in its state. `detail` adds human-readable text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// The node has enrolled, but has never had a session.
    Enrolled,
    /// A session was opened.
    SessionOpened,
    /// The node's connection closed without a `leaving` report.
    ConnectionLost,
    /// The TTL and the grace passed without a heartbeat.
    LeaseExpired,
    /// The node did not reconnect within the reconnect window after a server restart or failover.
    NotReconnected,
    /// The node reported `leaving`.
    Leaving,
    /// An operator removed the node.
    Removed,
}

/// What a machine reports about itself at enrolment; 0 and "" mean unknown.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Profile {
    /// Operating system, such as `linux`.
    pub os: String,
    /// CPU architecture, such as `x86_64`.
    pub arch: String,
    /// Version of zlayer-native. From feature level 5 on, it follows a worker's upgrades.
    pub version: String,
    /// Commit that this version was built from; omitted if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub commit: String,
    /// Number of logical cores; 0 if unknown.
    pub cpu_cores: u32,
    /// Memory in bytes; 0 if unknown.
    pub memory_bytes: u64,
    /// Disk space in bytes; 0 if unknown.
    pub disk_bytes: u64,
}

/// The resources that a worker offers to replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Inventory {
    /// Operating system, such as `linux`.
    pub os: String,
    /// CPU architecture, such as `x86_64`.
    pub arch: String,
    /// Thousandths of a core.
    pub cpu_millicores: u32,
    /// Memory in bytes.
    pub memory_bytes: u64,
    /// Devices, such as GPUs.
    pub devices: Vec<Device>,
    /// Ports that are handed out to replicas.
    pub ports: PortRange,
    /// Services that the worker's own program runs, sorted; the worker accepts no others. If there
    /// are none, the worker runs replicas as processes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attached: Vec<String>,
    /// Highest feature level of the services that the worker can run; 3 if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feature_level: Option<u32>,
    /// IP address at which the worker's replicas are reachable; omitted if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub address: String,
    /// Whether other machines may be unable to reach that address, such as one behind NAT. Set by
    /// the servers, from feature level 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub address_in_doubt: bool,
    /// Which containers the worker can run; omitted for `no_crun`.
    #[serde(default, skip_serializing_if = "ContainerSupport::is_default")]
    pub containers: ContainerSupport,
    /// Model of the worker's GPUs, which is the value of its label `zlayer.io/gpu-model`; omitted
    /// if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub gpu_model: String,
    /// The worker's support for private networks; omitted if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<Box<NodeNetwork>>,
}

/// A device of a machine, such as a GPU.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Device {
    /// Kind, such as `gpu`.
    pub kind: String,
    /// Id that is unique among the devices of this kind on this node, such as a UUID.
    pub id: String,
}

/// An inclusive range of ports; 0 means no ports.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct PortRange {
    /// First port, or 0 for none.
    pub first: u16,
    /// Last port.
    pub last: u16,
}

impl PortRange {
    /// Whether the range contains the port.
    pub fn contains(&self, port: u16) -> bool {
        self.first != 0 && (self.first..=self.last).contains(&port)
    }

    /// Return the number of ports.
    pub fn len(&self) -> usize {
        if self.is_empty() { 0 } else { usize::from(self.last - self.first) + 1 }
    }

    /// Whether the range has no ports.
    pub fn is_empty(&self) -> bool {
        self.first == 0 || self.first > self.last
    }
}

impl std::fmt::Display for PortRange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.first, self.last)
    }
}

/// A certificate that was, or is about to be, issued.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct CertificateRecord {
    /// Serial number, lower-case hex.
    pub serial: String,
    /// SHA-256 of the `SubjectPublicKeyInfo`, lower-case hex.
    pub key_hash: String,
    /// Expiry time.
    pub not_after_ms: UnixMs,
}

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "each is true or not by itself")]
pub struct NodeRecord {
    /// Id of the node.
    pub id: NodeId,
    /// Display name; need not be unique.
    pub name: String,
    /// Liveness according to the leader's last decision.
    pub liveness: Liveness,
    /// Reason of the liveness.
    pub reason: Reason,
    /// Human-readable details of the reason; may be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub detail: String,
    /// The node is suspect because its side closed or reset the connection.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub closed_by_peer: bool,
    /// Time since which the node has this liveness. From feature level 10, it starts again when a
    /// `Ready` node is undrained, cordoned or uncordoned.
    pub since_ms: UnixMs,
    /// When the token was redeemed.
    pub enrolled_ms: UnixMs,
    /// Whether the node is being drained. Nothing new is placed on it.
    pub draining: bool,
    /// Who drains the node and why; none if it is not draining, or if the drain predates feature
    /// level 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain: Option<DrainRecord>,
    /// No new replica is placed on the node; those that run there stay.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cordoned: bool,
    /// Labels, recorded at enrolment within the token's bounds, and changed by operators.
    pub labels: Labels,
    /// The machine's description of itself.
    pub profile: Profile,
    /// Id of the token that the node enrolled with.
    pub token_jti: String,
    /// The newest certificates, each the successor of the one before it; at most
    /// [`CERTIFICATES_KEPT`]. Only the last may be renewed with a new key.
    pub certificates: Vec<CertificateRecord>,
    /// Number of liveness changes. A transition applies only if it names the current value.
    pub epoch: u64,
    /// Random id of the worker process that connected last; 0 before the first session.
    pub incarnation: u64,
    /// Longest TTL granted during the node's current lease, milliseconds. A new leader waits at
    /// least this long plus the grace.
    pub ttl_ms: u64,
    /// Time of the last event about a copy of the node's identity.
    #[serde(default)]
    pub copied_ms: Option<UnixMs>,
    /// Resources that the node offers to replicas; none for a node that runs no services.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inventory: Option<Inventory>,
    /// Permissions of the node beyond its own session.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<Grant>,
    /// The machine that holds this node's identity; none until its worker has reported one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<Machine>,
    /// Another machine that has claimed the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other_machine: Option<Box<OtherMachine>>,
    /// The node was readmitted with a token, so it may have used more than one token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub readmitted: bool,
    /// The highest fence (the rising number that each new replica gets) in the cluster when the
    /// node's worker process first connected. That process has seen the whole life of each of the
    /// node's replicas with a higher fence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fence_at_start: Option<u64>,
}

impl NodeRecord {
    /// Return the second machine that has claimed the node, until an administrator has chosen
    /// between them.
    pub fn dispute(&self) -> Option<&OtherMachine> {
        self.other_machine.as_deref().filter(|other| other.standing == Standing::Disputed)
    }

    /// Return the labels that selectors see: the stored labels, and those derived from the node's
    /// inventory.
    pub fn all_labels(&self) -> Cow<'_, Labels> {
        let mut labels = Cow::Borrowed(&self.labels);
        if let Some(inventory) =
            self.inventory.as_ref().filter(|inventory| !inventory.gpu_model.is_empty())
        {
            labels
                .to_mut()
                .insert(crate::names::labels::GPU_MODEL.to_owned(), inventory.gpu_model.clone());
        }
        labels
    }

    /// Return the IP address of the node's replicas; none for a node that runs no replicas, and
    /// below feature level 4.
    pub fn address(&self) -> Option<&str> {
        let address = self.inventory.as_ref().map(|inventory| inventory.address.as_str());
        address.filter(|address| !address.is_empty())
    }
}

/// Why and how a node is being drained.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Drain"))]
#[serde(deny_unknown_fields)]
pub struct DrainRecord {
    /// Who started the drain: an API token's name, or a program's `host:pid`; empty if unknown.
    pub by: String,
    /// The reason given for the drain; may be empty.
    pub reason: String,
    /// When the drain was requested.
    pub since_ms: UnixMs,
    /// Whether replicas stop immediately, without waiting for their replacements.
    pub force: bool,
    /// Whether the drain waits for replicas that have no other place, instead of stopping them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_serving: bool,
}

/// Certificates remembered for each node.
pub const CERTIFICATES_KEPT: usize = 4;

/// Role of the machines that a token admits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Role"))]
#[serde(rename_all = "snake_case")]
pub enum TokenRole {
    /// A worker.
    #[default]
    Worker,
    /// A server.
    Server,
    /// A client: a program with an identity, without a lease and without replicas.
    Client,
}

/// A server that enrolled with a token, or was already a member. The record is kept after the
/// server's removal, so that no id is reused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServerRecord {
    /// Id of the server, from 1 to 999.
    pub id: NodeId,
    /// Display name.
    pub name: String,
    /// `host:port` for the other servers.
    pub raft_addr: String,
    /// `host:port` of the server's HTTP API.
    pub api_addr: String,
    /// `host:port` that workers dial; empty where it is not known.
    #[serde(default)]
    pub worker_addr: String,
    /// Another `host:port` of the same port, for workers that can't reach `worker_addr`; may be
    /// empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub worker_fallback_addr: String,
    /// Id of the token that the server enrolled with; empty if it used none.
    pub token_jti: String,
    /// Certificate that the server enrolled with; none if it used no token.
    pub certificate: Option<CertificateRecord>,
    /// When the server enrolled or was recorded.
    pub enrolled_ms: UnixMs,
    /// Whether the server was removed.
    pub removed: bool,
    /// Feature levels that the server announced last.
    #[serde(default)]
    pub levels: LevelRange,
    /// SHA-256 of the admin secret of the server's machine, as in
    /// [`crate::access::api_token::ApiSecret`]; empty if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub secret_hash: String,
}

/// A bootstrap token. The token line itself is never stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenRecord {
    /// Token id, 32 lower-case hex digits.
    pub jti: String,
    /// Display name; may be empty.
    pub name: String,
    /// When the token was created.
    pub created_ms: UnixMs,
    /// Expiry time.
    pub expires_ms: UnixMs,
    /// Role of the machines that the token admits.
    #[serde(default)]
    pub role: TokenRole,
    /// Maximum number of distinct keys that the token admits, at least 1.
    pub uses_max: u32,
    /// Labels that every worker of this token gets. A worker is refused if it asks for a different
    /// value, or for a key that is neither here nor in `labels_allowed`.
    pub labels: Labels,
    /// Label keys that the worker may set itself, to any valid value.
    pub labels_allowed: Vec<String>,
    /// Grants of every identity of this token.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<Grant>,
    /// Revoked by an operator.
    pub revoked: bool,
    /// Key hash of each use, with the id of the node or server that it admitted.
    pub uses: BTreeMap<String, NodeId>,
}
