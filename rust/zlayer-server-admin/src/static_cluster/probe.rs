//! Probes one other node, and passes its responses to the liveness engine as that node's
//! heartbeats.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use zlayer_core::command::Command;
use zlayer_core::feature_level::MIN_RUNNING;
use zlayer_core::liveness::{ConnectionEnd, Event, SessionId};
use zlayer_core::names::labels::is_label_value;
use zlayer_core::record::{Inventory, Labels, Liveness, NodeId};
use zlayer_core::state::State;
use zlayer_core::time::{MonoMs, UnixMs};
use zlayer_peers::PeerTransport;
use zlayer_raft::{Target, TransportError};
use zlayer_requests::options::StaticPeerOptions;
use zlayer_server_sessions::leases::engine::EngineLease;
use zlayer_server_sessions::session::state::Sessions;

use super::cluster::StaticCluster;
use super::copying::OnAdopted;
use super::health::HealthDocument;
use super::peer_lists::Difference;

/// Time between two probes of a node that has not answered yet, right after the start. A cluster
/// whose nodes are started together is then complete within a second.
const FIRST_INTERVAL: Duration = Duration::from_millis(250);

/// Minimum time between two probes of a node while a request waits for a leader. The former
/// leader's last decision is committed by then.
const HURRIED_INTERVAL: Duration = Duration::from_millis(250);

/// The reason that is given for a node that has not caught up yet.
const STARTING: &str = "it is starting or stopping";

/// The probes of one other node.
pub(crate) struct PeerProbe {
    cluster: Arc<StaticCluster>,
    sessions: Arc<Sessions>,
    on_adopted: OnAdopted,
    transport: Arc<PeerTransport>,
    target: Target,
    /// The node's position in the peer list, used to stagger the probes of different nodes.
    position: usize,
    session: Option<PeerSession>,
}

/// The other node's session in this node's engine. It lasts as long as the probes succeed.
struct PeerSession {
    id: SessionId,
    incarnation: u64,
    lease: EngineLease,
}

impl PeerProbe {
    pub(super) fn new(
        cluster: &Arc<StaticCluster>,
        sessions: &Arc<Sessions>,
        on_adopted: OnAdopted,
        transport: Arc<PeerTransport>,
        peer: &StaticPeerOptions,
        position: usize,
    ) -> Self {
        Self {
            cluster: Arc::clone(cluster),
            sessions: Arc::clone(sessions),
            on_adopted,
            transport,
            target: Target { id: peer.id, addr: peer.api_addr.clone() },
            position,
            session: None,
        }
    }

    /// Run until the server stops.
    pub(super) async fn run(self) {
        let stopping = self.sessions.common.stopping.clone();
        tokio::select! {
            () = stopping.cancelled() => {}
            never = self.probe() => match never {},
        }
    }

    async fn probe(mut self) -> Infallible {
        let interval = Duration::from_millis(self.cluster.options.interval_ms);
        let mut departures = self.cluster.departures.watch();
        self.raise_recorded_level().await;
        let started = Instant::now();
        while self.session.is_none() && started.elapsed() < interval {
            self.probe_once(false).await;
            sleep(FIRST_INTERVAL.min(interval)).await;
        }
        let nodes = u32::try_from(self.cluster.options.peers.len()).unwrap_or(u32::MAX);
        let position = u32::try_from(self.position).unwrap_or(0);
        let mut next = Instant::now() + interval * position / nodes.max(1);
        let mut hurried = self.cluster.hurried.subscribe();
        let mut last = Instant::now();
        loop {
            let hurry = async {
                sleep_until(last + HURRIED_INTERVAL).await;
                hurried.changed().await
            };
            tokio::select! {
                Ok(()) = hurry => {
                    self.probe_once(true).await;
                    last = Instant::now();
                }
                () = sleep_until(next) => {
                    self.probe_once(false).await;
                    last = Instant::now();
                    // Missed probes are skipped.
                    next = (next + interval).max(Instant::now());
                }
                // An error means that the server has stopped.
                _ = departures.changed() => {
                    let left = departures.borrow_and_update().get(&self.target.id).copied();
                    self.handle_departure(left);
                }
            }
        }
    }

    async fn probe_once(&mut self, is_hurried: bool) {
        let id = self.target.id;
        let sent = self.sessions.common.clock.now();
        let answer = self.ask().await;
        let received = self.sessions.common.clock.now();
        let checked = answer
            .and_then(|answer| HealthDocument::read(&answer, id, &self.sessions.common.cluster_id));
        let checked = match checked {
            Ok((health, incarnation)) => {
                self.sessions.common.cluster_clock.record_reading(
                    id,
                    UnixMs(health.wall_ms),
                    sent,
                    received,
                );
                self.sessions.common.disks.record(id, health.disk);
                self.sessions.common.backups.record(id, health.backups.clone());
                self.sessions.common.servers_software.record(id, &health.version, &health.commit);
                self.cluster.secrets.record(id, &health.secret_hash);
                let list = self.cluster.lists.compare(&health.peers_hash, &health.peer_ids);
                // A node accepts no requests from a node that it does not list.
                let reconciled =
                    if list.lacks_own { Ok(()) } else { self.reconcile(&health).await };
                // Record the list only after reconciling, so that a node that was excluded catches
                // up before it takes part.
                self.record_list(Some(list));
                if !health.ready {
                    // A node that was ready when its session began, and is not now, is stopping.
                    self.handle_departure(Some(incarnation));
                }
                let is_ready = || health.ready.then_some(()).ok_or_else(|| STARTING.to_owned());
                reconciled.and_then(|()| is_ready()).map(|()| (health, incarnation))
            }
            Err(reason) => {
                self.record_list(None);
                Err(reason)
            }
        };
        match checked {
            Ok((health, incarnation)) => {
                if self.may_count(sent) || is_hurried && self.may_count_early() {
                    self.beat(incarnation);
                    self.record_profile(&health).await;
                }
                self.cluster.observations.record_success(id, received, health.leader);
            }
            Err(reason) => {
                if let Some(session) = self.session.take() {
                    self.sessions.leases.session_ended(
                        id,
                        session.id,
                        ConnectionEnd::NoAnswer,
                        None,
                    );
                }
                if self.cluster.observations.record_failure(id, &reason) {
                    tracing::info!(node = id, why = reason, "a node failed its health probe");
                }
            }
        }
    }

    fn record_list(&self, list: Option<Difference>) {
        if self.cluster.lists.record(self.target.id, list) {
            self.cluster.observations.wake();
        }
    }

    /// End the session of a process that has announced that it is stopping.
    fn handle_departure(&mut self, incarnation: Option<u64>) {
        let id = self.target.id;
        if let Some(left) = self.session.take_if(|known| Some(known.incarnation) == incarnation) {
            self.sessions.leases.engine.handle(Event::Leaving { node: id, session: left.id });
            self.cluster.observations.record_failure(id, STARTING);
            tracing::info!(node = id, "a node is stopping");
        }
    }

    /// Ask for the node's health. If that fails immediately, retry once on a new connection.
    async fn ask(&self) -> Result<bytes::Bytes, String> {
        let limit_ms = self.cluster.observations.view().rules().answer_limit_ms();
        let limit = Duration::from_millis(limit_ms);
        let deadline = Instant::now() + limit;
        let mut result = timeout_at(deadline, self.transport.health(&self.target)).await;
        if !matches!(result, Ok(Ok(_))) {
            self.transport.drop_health_connection(self.target.id);
        }
        if matches!(result, Ok(Err(_))) {
            result = timeout_at(deadline, self.transport.health(&self.target)).await;
        }
        result.unwrap_or(Err(TransportError::TimedOut)).map_err(|error| error.to_string())
    }

    /// Whether a good response to the probe sent at `sent` counts. It counts immediately, unless
    /// the node had failed.
    fn may_count(&self, sent: MonoMs) -> bool {
        self.session.is_some()
            || !self.has_failed()
            || self.cluster.observations.view().record_return(self.target.id, sent)
    }

    fn may_count_early(&self) -> bool {
        let leader = self.cluster.leader(&self.sessions.common.state);
        self.cluster.observations.view().may_count_early(self.target.id, leader)
    }

    fn has_failed(&self) -> bool {
        self.sessions.common.state.with_state(|state| {
            let liveness = state.node(self.target.id).map(|node| node.liveness);
            matches!(liveness, Some(Liveness::Unreachable | Liveness::Left))
        })
    }

    /// Renew the node's lease, or begin one for its process.
    fn beat(&mut self, incarnation: u64) {
        let id = self.target.id;
        let known = self.session.take_if(|session| session.incarnation != incarnation);
        if let Some(ended) = known {
            // The node has restarted, so its previous process has ended.
            self.sessions.leases.session_ended(id, ended.id, ConnectionEnd::NoAnswer, None);
        }
        if let Some(session) = &self.session
            && self.sessions.leases.engine.beat(&session.lease).is_ok()
        {
            return;
        }
        let new = || SessionId(self.sessions.registry.next_id());
        let session = self.session.as_ref().map_or_else(new, |session| session.id);
        match self.sessions.leases.open_session(id, session, incarnation) {
            Ok((lease, _)) => {
                self.session = Some(PeerSession { id: session, incarnation, lease });
            }
            // The declaration of the nodes is not in the control state yet; the next probe comes
            // soon.
            Err(error) => {
                self.session = None;
                tracing::debug!(node = id, ?error, "a node's answer does not count yet");
            }
        }
    }

    /// Adopt the other node's desired state if it differs, when that node sees this one as the
    /// leader or this node is not ready yet.
    async fn reconcile(&self, health: &HealthDocument) -> Result<(), String> {
        let cluster = &self.cluster;
        let sessions = &self.sessions;
        let own_digest = sessions.common.state.with_state(State::desired_digest).to_string();
        let leads = health.leader == cluster.node_id;
        if own_digest != health.desired && (leads || !cluster.is_ready(sessions.common.clock.now()))
        {
            cluster.reconcile(&sessions.common, self.target.id, &self.on_adopted).await?;
        }
        cluster.observations.caught_up(self.target.id, health.ready);
        Ok(())
    }

    /// Record that the node supports [`MIN_RUNNING`], because it is only heard again once it does.
    /// Otherwise a node that has been down since an earlier release would keep that release's rules
    /// in force.
    async fn raise_recorded_level(&self) {
        let node_id = self.target.id;
        let common = &self.sessions.common;
        let inventory = common.state.with_state(|state| state.node(node_id)?.inventory.clone());
        let feature_level = Some(MIN_RUNNING);
        if let Some(old) = inventory.filter(|inventory| inventory.feature_level < feature_level) {
            let inventory = Some(Inventory { feature_level, ..old });
            let outcome = common.log.propose(Command::NoteInventory { node_id, inventory }).await;
            tracing::debug!(node = node_id, noted = ?outcome, "raised a node's recorded level");
        }
    }

    /// Record a node's self-reported details: its name and its inventory.
    async fn record_profile(&self, health: &HealthDocument) {
        let id: NodeId = self.target.id;
        let HealthDocument { name, inventory, feature_level, .. } = health;
        self.cluster.observations.record_level(id, *feature_level);
        self.cluster.observations.record_misses(id, health.misses.clone());
        let inventory = &inventory.clone().map(|mut inventory| {
            inventory.feature_level = Some(*feature_level);
            inventory.address.clone_from(&health.address);
            inventory.containers = health.containers;
            if is_label_value(&health.gpu_model) {
                inventory.gpu_model.clone_from(&health.gpu_model);
            }
            inventory
        });
        let (is_renamed, has_new_inventory) = self.sessions.common.state.with_state(|state| {
            state.node(id).map_or((false, false), |node| {
                let is_renamed = !name.is_empty() && node.name != *name;
                (is_renamed, node.inventory != *inventory)
            })
        });
        let rename = Command::JoinPeer { id, name: name.clone(), labels: Labels::new() };
        let record_inventory = Command::NoteInventory { node_id: id, inventory: inventory.clone() };
        let commands =
            [is_renamed.then_some(rename), has_new_inventory.then_some(record_inventory)];
        for command in commands.into_iter().flatten() {
            let outcome = self.sessions.common.log.propose(command).await;
            tracing::debug!(node = id, noted = ?outcome, "a node has reported its details");
        }
    }
}
