//! The implementation of `Mode` for mode `static`.

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;
use tokio::sync::watch;
use zlayer_core::command::Command;
use zlayer_core::feature_level::FeatureLevel;
use zlayer_core::record::NodeId;
use zlayer_raft::Leadership;
use zlayer_server_sessions::cluster_clock::FRESH_MS;
use zlayer_server_sessions::common::Common;
use zlayer_server_sessions::mode::{Mode, Probed, ProbedNode};

use super::cluster::StaticCluster;

impl Mode for StaticCluster {
    fn has_common_log(&self) -> bool {
        false
    }

    fn leadership(&self, _: &Common) -> watch::Receiver<Leadership> {
        self.leadership()
    }

    fn may_lead(&self, common: &Common) -> bool {
        self.leads(&common.state)
    }

    fn level_of_leader(&self, common: &Common) -> FeatureLevel {
        self.leader_level(&common.state)
    }

    /// This node, and the nodes that it has heard from recently. A wrong clock would give a node a
    /// certificate that no other node accepts.
    fn clock_voters(&self, common: &Common) -> BTreeSet<NodeId> {
        let now = common.clock.now();
        let within = self.options.threshold_ms.min(FRESH_MS);
        let view = self.observations.view();
        let ids = self.options.peers.iter().map(|peer| peer.id);
        ids.filter(|id| *id == self.node_id || view.has_responded_within(*id, now, within))
            .collect()
    }

    fn to_log_command(&self, common: &Common, command: Command) -> Command {
        self.decided(common, command)
    }

    fn replicate<'a>(
        &'a self,
        common: &'a Common,
        command: &'a Command,
    ) -> BoxFuture<'a, Vec<NodeId>> {
        Box::pin(self.copy_changes(common, command))
    }

    fn probed(&self, common: &Common) -> Option<Probed> {
        let leader = self.leader(&common.state);
        let nodes = self.options.peers.iter().map(|peer| ProbedNode {
            id: peer.id,
            api_addr: peer.api_addr.clone(),
            is_healthy: self.is_healthy(peer.id),
            sight: self.member_view(peer.id, leader),
        });
        Some(Probed {
            leader,
            other_leaders: self.other_leaders(),
            nodes: nodes.collect(),
            peers: self.peers(common.clock.now()),
            lists: self.lists.view(),
        })
    }

    fn other_addresses(&self) -> Vec<String> {
        let others = self.options.peers.iter().filter(|peer| peer.id != self.node_id);
        others.map(|peer| peer.api_addr.clone()).collect()
    }

    fn secret_holders(&self, hash: Option<&str>) -> Vec<NodeId> {
        match hash {
            Some(hash) => self.secrets.holder(hash).into_iter().collect(),
            None => self.secrets.holders(),
        }
    }
}
