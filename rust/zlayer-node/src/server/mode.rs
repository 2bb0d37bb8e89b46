//! The trait that hides the difference between servers with a common log and the nodes of a cluster without a vote.

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;
use tokio::sync::watch;
use zlayer_core::command::Command;
use zlayer_core::feature_level::FeatureLevel;
use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_raft::{Leadership, PeerHealth, Role};

use super::common::Common;
use crate::answers::members::{MemberSight, PeerListsView};

/// How a cluster finds its leader and spreads its decisions. The defaults are those of [`CommonLog`].
pub(crate) trait Mode: Send + Sync {
    /// Whether every server learns what one has committed.
    fn has_common_log(&self) -> bool {
        true
    }

    /// A watch of the leader, which decides what runs where.
    fn leadership(&self, common: &Common) -> watch::Receiver<Leadership> {
        common.log.leadership()
    }

    /// False if another node leads, whatever this one's log says.
    fn may_lead(&self, _: &Common) -> bool {
        true
    }

    /// The highest feature level whose fields the leader can read. It rejects a whole request that has a later field.
    fn level_of_leader(&self, common: &Common) -> FeatureLevel {
        common.state.with_state(State::feature_level)
    }

    /// Whether another server leads whose release lacks this level.
    fn is_leader_below(&self, common: &Common, level: FeatureLevel) -> bool {
        let leader = common.log.leadership().borrow().leader.filter(|id| *id != common.node_id);
        common.state.with_state(|state| {
            leader.and_then(|id| state.server(id)).is_some_and(|server| server.levels.max < level)
        })
    }

    /// The servers whose wall clocks decide on the time.
    fn clock_voters(&self, common: &Common) -> BTreeSet<NodeId> {
        let health = common.log.health();
        let others = health.peers.iter().filter(|peer| peer.is_voter).map(|peer| peer.id);
        others.chain((health.role != Role::Learner).then_some(common.node_id)).collect()
    }

    /// Return a decision of the planner as it is logged.
    fn entry_of(&self, _: &Common, command: Command) -> Command {
        command
    }

    /// Replicate a committed decision to the other nodes; return the ids of those that did not get it.
    fn spread<'a>(&'a self, _: &'a Common, _: &'a Command) -> BoxFuture<'a, Vec<NodeId>> {
        Box::pin(async { Vec::new() })
    }

    /// What probes have found; `None` where the log knows the servers.
    fn probed(&self, _: &Common) -> Option<Probed> {
        None
    }

    /// Addresses of the other servers that are not in the log.
    fn other_addresses(&self) -> Vec<String> {
        Vec::new()
    }

    /// Ids of the nodes whose admin secrets are not in the log, and which have this hash if one is given.
    fn secret_holders(&self, _hash: Option<&str>) -> Vec<NodeId> {
        Vec::new()
    }
}

/// One server, or several that vote.
pub(crate) struct CommonLog;

impl Mode for CommonLog {}

/// A cluster without a vote, as one of its nodes sees it.
pub(crate) struct Probed {
    pub(crate) leader: NodeId,
    /// The nodes that others consider the leader, if they disagree with this node.
    pub(crate) other_leaders: Vec<NodeId>,
    /// Every listed node, this one too.
    pub(crate) nodes: Vec<ProbedNode>,
    /// The other nodes, in the same order.
    pub(crate) peers: Vec<PeerHealth>,
    /// How the nodes' lists differ, if they do.
    pub(crate) lists: Option<PeerListsView>,
}

pub(crate) struct ProbedNode {
    pub(crate) id: NodeId,
    pub(crate) api_addr: String,
    /// The last probe found it healthy.
    pub(crate) answers: bool,
    pub(crate) sight: Option<MemberSight>,
}
