//! A node's view of the other nodes and of the leader, in mode `static`.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;
use zlayer_core::feature_level::{FeatureLevel, MAX, MIN_RUNNING};
use zlayer_core::record::NodeId;
use zlayer_core::servers::peer_view::StaticRules;
use zlayer_core::time::MonoMs;
use zlayer_net::clock::Clock;
use zlayer_peers::PeerTransport;
use zlayer_raft::{Leadership, Peer, PeerHealth, StateView};
use zlayer_requests::answers::members::MemberSight;
use zlayer_requests::options::StaticOptions;

use super::admin_secrets::AdminSecrets;
use super::departures::Departures;
use super::observations::Observations;
use super::peer_lists::PeerLists;

/// Interval for checking whether this node has caught up.
const READY_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A node's view of the other nodes, in mode `static`.
pub struct StaticCluster {
    /// This node's id.
    pub node_id: NodeId,
    /// The configured nodes and probes.
    pub options: StaticOptions,
    /// Random id of this process, by which the other nodes detect a restart.
    pub(super) incarnation: u64,
    pub(super) observations: Observations,
    /// The nodes that have announced their shutdown.
    pub departures: Departures,
    pub(crate) lists: PeerLists,
    /// Hashes of the nodes' admin secrets.
    pub secrets: AdminSecrets,
    other_leaders: Mutex<Vec<NodeId>>,
    /// Connections to the other nodes; set at the start.
    pub(super) transport: OnceLock<Arc<PeerTransport>>,
    /// Who leads, and whether this node acts as the leader.
    leadership: watch::Sender<Leadership>,
    /// Signalled when a request has found no acting leader, to trigger early probes.
    pub(super) hurried: watch::Sender<()>,
}

impl StaticCluster {
    /// Create the cluster's state before the first probe.
    pub fn new(node_id: NodeId, options: StaticOptions) -> Self {
        // The standard library's hash keys are random. The id is never 0, which means "no process".
        let incarnation = RandomState::new().hash_one(node_id) | 1;
        let ids = options.peers.iter().map(|peer| peer.id);
        let lists = PeerLists::new(node_id, ids.clone().collect(), options.peers_hash.clone());
        let rules = StaticRules {
            own: node_id,
            others: ids.filter(|id| *id != node_id).collect(),
            interval_ms: options.interval_ms,
            threshold_ms: options.threshold_ms,
            act_with: options.act_with,
        };
        let secrets = AdminSecrets::default();
        secrets.record(node_id, &options.secret_hash);
        Self {
            node_id,
            secrets,
            options,
            incarnation,
            observations: Observations::new(rules),
            departures: Departures::default(),
            lists,
            other_leaders: Mutex::default(),
            transport: OnceLock::new(),
            leadership: watch::channel(Leadership::default()).0,
            hurried: watch::channel(()).0,
        }
    }

    /// Id of the leader as this node sees it: the lowest id of a live node. This node always counts
    /// as alive.
    pub fn leader(&self, state: &StateView) -> NodeId {
        state.with_state(|state| state.lowest_alive(self.node_id))
    }

    /// Highest feature level that the leader supports.
    pub(crate) fn leader_level(&self, state: &StateView) -> FeatureLevel {
        let leader = self.leader(state);
        if leader == self.node_id {
            MAX
        } else {
            self.probed_feature_level(leader).unwrap_or(MIN_RUNNING)
        }
    }

    /// Feature level of another node; `None` until it has answered a probe.
    pub fn probed_feature_level(&self, id: NodeId) -> Option<FeatureLevel> {
        self.observations.probed_feature_level(id)
    }

    /// Whether this node is the leader, as it sees it.
    pub(crate) fn leads(&self, state: &StateView) -> bool {
        self.leader(state) == self.node_id
    }

    /// Probe the other nodes early, to complete a change of leader that a request is waiting for.
    pub fn hurry(&self) {
        self.hurried.send_replace(());
    }

    /// Whether the last probe of another node found it healthy.
    pub fn is_healthy(&self, id: NodeId) -> bool {
        self.observations.view().leader_reported_by(id).is_some()
    }

    /// Ids of the other nodes that the last probe did not find healthy.
    pub(super) fn misses(&self) -> BTreeSet<NodeId> {
        let view = self.observations.view();
        let ids = self.options.peers.iter().map(|peer| peer.id);
        ids.filter(|id| *id != self.node_id && view.leader_reported_by(*id).is_none()).collect()
    }

    /// Another node's view of the cluster; `None` if it does not respond, or does not report one.
    /// This node follows `own_leader`.
    pub(crate) fn member_view(&self, id: NodeId, own_leader: NodeId) -> Option<MemberSight> {
        if id == self.node_id {
            let misses = self.misses().into_iter().collect();
            return Some(MemberSight { leader: own_leader, misses });
        }
        let leader = self.observations.view().leader_reported_by(id)?;
        let runs = self.observations.misses(id)?;
        let is_missed = |id: &NodeId| runs.iter().any(|(first, last)| (first..=last).contains(&id));
        let misses = self.options.peers.iter().map(|peer| peer.id).filter(is_missed).collect();
        Some(MemberSight { leader, misses })
    }

    /// The lowest healthy node, other than this one, that considers itself the leader.
    pub fn rival(&self) -> Option<NodeId> {
        let view = self.observations.view();
        view.other_leaders(self.node_id)
            .into_iter()
            .find(|id| view.leader_reported_by(*id) == Some(*id))
    }

    /// Watch who leads. [`Leadership::own`] is set while this node acts as the leader.
    pub(crate) fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    /// Find out who leads, and whether this node may act: see
    /// [`PeerView::may_act`](zlayer_core::servers::peer_view::PeerView::may_act).
    pub(super) fn update_leadership(
        &self,
        state: &StateView,
        log: Leadership,
        now: MonoMs,
    ) -> NodeId {
        let leader = self.leader(state);
        let may_act = !self.departures.has_left() && self.observations.view().may_act(leader, now);
        let may_act = may_act && self.lists.is_admitted() && self.lists.are_close();
        let newest =
            Leadership { term: log.term, leader: Some(leader), own: log.own.filter(|_| may_act) };
        self.leadership.send_if_modified(|before| {
            let is_new = *before != newest;
            *before = newest;
            is_new
        });
        leader
    }

    /// Ids of the nodes that healthy peers have considered the leader for a while, although this
    /// node does not.
    pub(crate) fn other_leaders(&self) -> Vec<NodeId> {
        self.other_leaders.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Set the value of [`StaticCluster::other_leaders`]. Returns whether it has changed.
    pub(super) fn set_other_leaders(&self, ids: &[NodeId]) -> bool {
        let mut known = self.other_leaders.lock().unwrap_or_else(PoisonError::into_inner);
        let is_new = *known != ids;
        known.clear();
        known.extend(ids);
        is_new
    }

    /// Whether this node has caught up with the other nodes, and their peer lists admit it.
    pub(crate) fn is_ready(&self, now: MonoMs) -> bool {
        self.lists.is_admitted() && self.observations.view().is_ready(now)
    }

    /// Wait until this node has caught up with the others. Its replicas get no instructions before
    /// that.
    pub async fn caught_up(&self, clock: Clock) {
        while !(self.is_ready(clock.now()) && self.lists.is_listed()) {
            sleep(READY_POLL_INTERVAL).await;
        }
    }

    /// The other nodes, as the last probes found them.
    pub(crate) fn peers(&self, now: MonoMs) -> Vec<PeerHealth> {
        let others = self.options.peers.iter().filter(|peer| peer.id != self.node_id);
        let health = others.map(|peer| {
            let (silent_ms, refused) = self.observations.view().silence(peer.id, now);
            let addresses = Peer {
                raft_addr: peer.api_addr.clone(),
                api_addr: peer.api_addr.clone(),
                store: 0,
            };
            PeerHealth {
                id: peer.id,
                peer: addresses,
                is_voter: false,
                matched: 0,
                lag: 0,
                silent_ms,
                refused,
            }
        });
        health.collect()
    }
}
