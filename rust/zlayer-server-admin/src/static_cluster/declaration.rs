//! Keeps the nodes in the control state in sync with the configured peer list, and tracks the
//! leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use zlayer_core::command::{Command, DeclaredNode, Outcome};
use zlayer_core::desired::{DesiredItem, DesiredState, Lineage};
use zlayer_core::record::{LAST_SERVER_ID, Labels, Liveness, NodeId};
use zlayer_core::service::ServiceRecord;
use zlayer_core::state::State;
use zlayer_net::task::boxed;
use zlayer_server_sessions::common::Common;

use super::cluster::StaticCluster;

/// Delay before the declaration is retried. The feature level of a new cluster rises right after
/// its start.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum interval between checks of the leader: a node may become the leader again without an
/// event.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Run until the server stops.
pub(super) async fn run(cluster: Arc<StaticCluster>, common: Common) {
    let stopping = common.stopping.clone();
    let working = async {
        declare(&cluster, &common).await;
        share_earlier_state(&cluster, &common).await;
        tokio::join!(watch_leader(&cluster, &common), drop_unlisted(&cluster, &common));
    };
    tokio::select! {
        () = stopping.cancelled() => {}
        () = working => {}
    }
}

async fn declare(cluster: &StaticCluster, common: &Common) {
    loop {
        let nodes = common.state.with_state(|state| wanted_nodes(cluster, state));
        match common.log.propose(Command::DeclareNodes { nodes }).await {
            Ok(Outcome::Done) => return,
            other => tracing::debug!(?other, "the nodes are not declared yet"),
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// The listed nodes, and unlisted ones that may still run replicas.
///
/// Unlisted nodes are not probed, so they stay for the failure threshold. That gives them time to
/// learn that they are excluded, and to stop.
fn wanted_nodes(cluster: &StaticCluster, state: &State) -> Vec<DeclaredNode> {
    let mut nodes = BTreeMap::new();
    if state.lowest_alive(cluster.node_id) == cluster.node_id {
        // Include unknown nodes with replicas, which a leader with a longer peer list has placed
        // there.
        let has_replicas = |id: &NodeId| {
            state.assignments(*id).is_some_and(|assigned| assigned.items().next().is_some())
        };
        let unknown = state.assigned_nodes().filter(|id| state.node(*id).is_none());
        let unknown = unknown.filter(|id| *id <= LAST_SERVER_ID).filter(has_replicas);
        nodes.extend(unknown.map(|id| (id, Labels::new())));
    }
    let alive = state.nodes().filter(|node| {
        node.id <= LAST_SERVER_ID && matches!(node.liveness, Liveness::Ready | Liveness::Suspect)
    });
    nodes.extend(alive.map(|node| (node.id, node.labels.clone())));
    nodes.extend(cluster.options.peers.iter().map(|peer| (peer.id, peer.labels.clone())));
    nodes.into_iter().map(|(id, labels)| DeclaredNode { id, labels }).collect()
}

/// Declare the nodes again whenever the wanted set changes.
async fn drop_unlisted(cluster: &StaticCluster, common: &Common) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let is_same = common.state.with_state(|state| {
            let wanted = wanted_nodes(cluster, state);
            wanted.iter().map(|node| node.id).eq(state.nodes().map(|node| node.id))
        });
        if !is_same {
            declare(cluster, common).await;
        }
    }
}

/// Give a lineage to state from a single node or a backup, because only state with a lineage is
/// copied to the other nodes.
async fn share_earlier_state(cluster: &StaticCluster, common: &Common) {
    let earlier: Vec<DesiredItem> = common.state.with_state(|state| {
        let names = state.services_after("").map(|service| service.name.as_str());
        let names: std::collections::BTreeSet<&str> =
            names.chain(state.volumes().slots().map(|(name, ..)| name)).collect();
        let services = names.into_iter().map(|name| DesiredItem::Service {
            name: name.to_owned(),
            record: state.service(name).map(|service| Box::new(ServiceRecord::clone(service))),
            volumes: state.volumes().of_service(name),
        });
        let marked = state.nodes().filter(|node| node.cordoned || node.drain.is_some());
        let nodes = marked.map(|node| DesiredItem::Node {
            id: node.id,
            cordoned: node.cordoned,
            drain: node.drain.clone(),
        });
        services.chain(nodes).filter(|item| !state.lineages().contains_key(&item.key())).collect()
    });
    let mut lineage = Lineage::default();
    lineage.advance(cluster.node_id, false);
    for item in earlier {
        let items = vec![DesiredState { item, lineage: lineage.clone(), superseded: None }];
        let shared = common.log.propose(Command::Adopt { items }).await;
        if !matches!(shared, Ok(Outcome::Done)) {
            tracing::warn!(?shared, "existing state could not be copied to the other nodes");
        }
    }
}

/// Log each change of the leader, and when other nodes keep seeing a different leader.
async fn watch_leader(cluster: &StaticCluster, common: &Common) {
    let mut events = common.log.watch();
    let mut leader = 0;
    let mut others = Vec::new();
    let mut since = common.clock.now();
    loop {
        let log = *common.log.leadership().borrow();
        let current_leader = cluster.update_leadership(&common.state, log, common.clock.now());
        if current_leader != leader {
            leader = current_leader;
            tracing::info!(leader, "the live node with the lowest id is now the leader");
        }
        let named = cluster.observations.view().other_leaders(leader);
        if named != others {
            others = named;
            since = common.clock.now();
        }
        // Every node notices a change within three probes, so a longer disagreement means a network
        // partition.
        let lasts = common.clock.now().since(since) > 4 * cluster.options.interval_ms;
        let disagree = if lasts && cluster.lists.is_listed() { others.clone() } else { Vec::new() };
        if cluster.set_other_leaders(&disagree) && !disagree.is_empty() {
            tracing::warn!(
                leader,
                others = ?disagree,
                "the network is partitioned: each side has its own leader"
            );
            let mut leaders = disagree;
            leaders.push(leader);
            leaders.sort_unstable();
            let log = Arc::clone(&common.log);
            // A slow disk must not keep this node from seeing who leads.
            tokio::spawn(boxed(async move {
                let outcome = log.propose(Command::NoteLeaders { leaders }).await;
                tracing::debug!(noted = ?outcome, "the leaders are recorded");
            }));
        }
        tokio::select! {
            // An error means that the log has stopped, and the server with it.
            _ = events.changed() => {}
            () = cluster.observations.changed() => {}
            () = sleep(CHECK_INTERVAL) => {}
        }
    }
}
