//! The trait that hides the difference between servers with a common log and nodes in mode
//! `static`.

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;
use tokio::sync::watch;
use zlayer_core::command::Command;
use zlayer_core::feature_level::FeatureLevel;
use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_raft::{Leadership, PeerHealth, Role};
use zlayer_requests::answers::members::{MemberSight, PeerListsView};

use super::common::Common;

/// How a cluster finds its leader and replicates its decisions. The default methods implement
/// [`CommonLog`].
pub trait Mode: Send + Sync {
    /// Whether all servers share one log, so that each of them learns of every commit.
    fn has_common_log(&self) -> bool {
        true
    }

    /// Subscribe to changes of the leader, which decides what runs where.
    fn leadership(&self, common: &Common) -> watch::Receiver<Leadership> {
        common.leadership()
    }

    /// Whether this server may lead. False if another node leads, regardless of this server's own
    /// log.
    fn may_lead(&self, _: &Common) -> bool {
        true
    }

    /// The highest feature level whose fields the leader can read. It rejects a whole request that
    /// has a later field.
    fn level_of_leader(&self, common: &Common) -> FeatureLevel {
        common.state.with_state(State::feature_level)
    }

    /// The servers whose wall clocks determine the cluster time.
    fn clock_voters(&self, common: &Common) -> BTreeSet<NodeId> {
        let health = common.log.health();
        let others = health.peers.iter().filter(|peer| peer.is_voter).map(|peer| peer.id);
        others.chain((health.role != Role::Learner).then_some(common.node_id)).collect()
    }

    /// Convert a decision of the planner to the command that is written to the log.
    fn to_log_command(&self, _: &Common, command: Command) -> Command {
        command
    }

    /// Replicate a committed decision to the other nodes; return the ids of those that did not get
    /// it.
    fn replicate<'a>(&'a self, _: &'a Common, _: &'a Command) -> BoxFuture<'a, Vec<NodeId>> {
        Box::pin(async { Vec::new() })
    }

    /// The results of the health probes in mode `static`; `None` in the other modes.
    fn probed(&self, _: &Common) -> Option<Probed> {
        None
    }

    /// Addresses of the other servers that are not in the log.
    fn other_addresses(&self) -> Vec<String> {
        Vec::new()
    }

    /// Ids of the nodes whose admin secrets are not in the log. With a hash, only the node whose
    /// secret has that hash.
    fn secret_holders(&self, _hash: Option<&str>) -> Vec<NodeId> {
        Vec::new()
    }
}

/// The mode of a single server, and of several servers that use Raft.
pub struct CommonLog;

impl Mode for CommonLog {}

/// A cluster in mode `static`, as one of its nodes sees it.
pub struct Probed {
    /// The node that this node considers the leader.
    pub leader: NodeId,
    /// The nodes that others consider the leader, if they disagree with this node.
    pub other_leaders: Vec<NodeId>,
    /// Every configured node, including this node.
    pub nodes: Vec<ProbedNode>,
    /// The other nodes, in the same order.
    pub peers: Vec<PeerHealth>,
    /// How the nodes' peer lists differ, if they do.
    pub lists: Option<PeerListsView>,
}

/// One configured node in mode `static`.
pub struct ProbedNode {
    /// The node's id.
    pub id: NodeId,
    /// The address at which the node is probed.
    pub api_addr: String,
    /// Whether the node passed its last probe.
    pub is_healthy: bool,
    /// The node's own view of the cluster, if it is known.
    pub sight: Option<MemberSight>,
}
