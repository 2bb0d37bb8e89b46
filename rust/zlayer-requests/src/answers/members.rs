//! Responses about the servers of a cluster.

use std::collections::BTreeMap;

use serde::Serialize;
use zlayer_core::record::NodeId;
use zlayer_core::servers::reach::ReachReport;
use zlayer_core::time::UnixMs;
use zlayer_scheduler::verdict::{BackupReport, Disk, Verdict};

/// A member's role, as the other servers see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum MemberRole {
    Leader,
    Voter,
    Learner,
    Node,
}

/// A server. `matched`, `lag`, `silent_ms` and `refused` are set only in the leader's response, and
/// are null for the leader itself.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Member {
    pub id: NodeId,
    /// Empty until the cluster has recorded the server.
    pub name: String,
    pub raft_addr: String,
    pub api_addr: String,
    /// `host:port` that workers connect to; empty if the cluster has no workers or the address is
    /// unknown.
    pub worker_addr: String,
    pub voter: bool,
    /// `node` in mode `static`, which has no voters.
    pub role: MemberRole,
    /// Index of the last log entry that the server has.
    pub matched: Option<u64>,
    /// Number of log entries by which the server is behind.
    pub lag: Option<u64>,
    /// Milliseconds since the server last responded to the leader.
    pub silent_ms: Option<u64>,
    /// Why the server refuses the leader's connection.
    pub refused: Option<String>,
    /// Ids of the servers that can't reach its Raft port, although the responding server can;
    /// omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreached_by: Vec<NodeId>,
    /// Version of zlayer-native that the server runs; omitted if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub version: String,
    /// Commit that this version was built from; omitted if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub commit: String,
    /// In mode `static`, the node's view of the others. Omitted if it does not respond or its
    /// version is too old.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub view: Option<MemberSight>,
    /// Health of the server.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub verdict: Verdict,
    /// Whether the leadership can be transferred to it.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub can_lead: bool,
}

/// A node's view of the other nodes, in mode `static`.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MemberSight {
    /// Id of the node that it considers the leader.
    pub leader: NodeId,
    /// Ids of the nodes that did not respond to its last probe.
    pub misses: Vec<NodeId>,
}

/// A server that has enrolled but is not yet a member.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JoiningServer {
    pub id: NodeId,
    pub raft_addr: String,
}

/// The servers of the cluster, sorted by id.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MembersView {
    pub items: Vec<Member>,
    /// Enrolled servers that are not yet members; only in the leader's response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub joining: Option<Vec<JoiningServer>>,
    /// Ids that no server can have again: those of removed servers, and those that a restore has
    /// skipped.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub retired: Vec<NodeId>,
    /// Whether a membership change is in progress.
    pub is_changing: bool,
    /// Present in mode `static` while the nodes' peer lists differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer_lists: Option<PeerListsView>,
    pub leader: Option<NodeId>,
    pub term: u64,
}

/// The nodes whose `cluster.peers` differs from that of the responding node.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PeerListsView {
    /// All nodes whose lists differ.
    pub different: Vec<NodeId>,
    /// Nodes whose lists differ by more than one node, or whose version is too old to report a
    /// list. While there are any, the responding node does not act as the leader.
    pub too_different: Vec<NodeId>,
    /// Nodes whose lists lack only the responding node. While there are any, the responding node
    /// does not lead and runs no replicas.
    pub excluded_by: Vec<NodeId>,
}

/// The new leader.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Transferred {
    pub leader: NodeId,
}

/// A server's wall clock in Unix milliseconds, and its software.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct WallClock {
    pub wall_ms: UnixMs,
    /// The disk of its data folder; null if it can't be read.
    #[cfg_attr(feature = "schema", schemars(extend("x-optional" = true)))]
    pub disk: Option<Disk>,
    pub version: String,
    pub commit: String,
    /// Only for other servers.
    #[cfg_attr(feature = "schema", schemars(skip))]
    pub reach: ReachReport,
    /// Only for other servers.
    #[cfg_attr(feature = "schema", schemars(skip))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backups: Option<BackupReport>,
}

/// The servers and the CAs of the cluster that a backup was saved from.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BackupTrust {
    /// By server id in decimal, the server's `host:port` for other servers and for workers.
    pub servers: BTreeMap<String, Vec<String>>,
    /// Certificates of its CAs, PEM: two during a rotation; an empty text before the first one.
    pub cas: Vec<String>,
}
