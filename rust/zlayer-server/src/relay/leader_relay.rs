//! A follower's end of the stream to the leader. It relays its workers' reports in batches, and the
//! acknowledgements back. Without a leader, reports are not acknowledged, because only a leader may
//! grant a lease.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::Status;
use zlayer_core::liveness::{Ack, SessionId};
use zlayer_net::refusal::SessionRefusal;
use zlayer_peers::PeerTransport;
use zlayer_raft::{Replicated, Target};
use zlayer_server_sessions::session::state::Sessions;
use zlayer_wire::raft::{RelaySessionsRequest, RelaySessionsResponse};

/// Time for which updates are collected into a batch: too short for a worker to notice, and long
/// enough for many heartbeats to share a message.
const BATCH_DELAY: Duration = Duration::from_millis(50);

/// Interval between attempts to reach the leader: well below a worker's time limit for a response.
const RETRY_INTERVAL: Duration = Duration::from_millis(30);

/// Time limit for the leader's first message.
const ACCEPT_LIMIT: Duration = Duration::from_secs(3);

/// Time without a leader after which the workers are asked to try other servers. It allows for
/// several elections.
const OUTAGE_MAX: Duration = Duration::from_secs(4);

/// Interval between checks while there is no leader.
const OUTAGE_CHECK: Duration = Duration::from_millis(100);

/// Interval between checks while there is a leader. It is small compared with [`OUTAGE_MAX`].
const SERVED_CHECK: Duration = Duration::from_millis(500);

/// The task that relays this server's sessions to the leader.
pub(crate) struct LeaderRelay {
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) replicated: Arc<Replicated>,
    pub(crate) transport: Arc<PeerTransport>,
}

impl LeaderRelay {
    /// Run until the server stops.
    pub(crate) async fn run(self) {
        let stopping = self.sessions.common.stopping.clone();
        tokio::select! {
            () = stopping.cancelled() => {}
            () = self.follow_leaders() => {}
            () = watch_outage(&self.sessions) => {}
        }
        self.sessions.local.end_relay();
    }

    async fn follow_leaders(&self) {
        let mut leadership = self.sessions.common.leadership();
        loop {
            let leader = leadership.borrow_and_update().leader;
            if leader == Some(self.sessions.common.node_id) && leadership.changed().await.is_ok() {
                continue;
            }
            let other = leader.filter(|leader| *leader != self.sessions.common.node_id);
            let Some(target) = other.and_then(|id| self.target(id)) else {
                // Poll, because the leader's address may arrive with a membership change, which
                // does not wake this watch.
                let _ = timeout(OUTAGE_CHECK, leadership.changed()).await;
                continue;
            };
            let leader_changed = async {
                // Resolves only when the leader changes.
                while leadership.changed().await.is_ok() {
                    if leadership.borrow_and_update().leader != leader {
                        return;
                    }
                }
            };
            tokio::select! {
                ended = self.relay_to(&target) => {
                    if let Err(status) = ended {
                        tracing::debug!(%target, %status, "the sessions' stream to the leader");
                    }
                }
                () = leader_changed => {}
            }
            self.sessions.local.end_relay();
            sleep(RETRY_INTERVAL).await;
        }
    }

    fn target(&self, id: u64) -> Option<Target> {
        let members = self.replicated.members();
        members.peers.get(&id).map(|peer| Target { id, addr: peer.raft_addr.clone() })
    }

    /// Announce all sessions to the leader, then relay updates and responses until either end
    /// closes the stream.
    async fn relay_to(&self, target: &Target) -> Result<(), Status> {
        let unreachable =
            |error: zlayer_raft::TransportError| Status::unavailable(error.to_string());
        let mut client = self.transport.sessions(target).await.map_err(unreachable)?;
        // The channel is bounded in effect: each session has a limited number of reports in flight.
        let (sender, receiver) = mpsc::unbounded_channel::<RelaySessionsRequest>();
        let updates =
            stream::unfold(receiver, async |mut receiver| Some((receiver.recv().await?, receiver)));
        let accepting = async {
            let mut responses = client.relay_sessions(updates).await?.into_inner();
            // An empty first message confirms that the server leads.
            responses.message().await.map(|first| first.map(|_| responses))
        };
        let Ok(accepted) = timeout(ACCEPT_LIMIT, accepting).await else {
            return Err(Status::deadline_exceeded("the leader is not accepting relayed sessions"));
        };
        let Some(mut responses) = accepted? else { return Ok(()) };
        let local = &self.sessions.local;
        for updates in local.begin_relay(self.sessions.common.clock.now()) {
            // A closed stream is noticed below.
            let _ = sender.send(updates);
        }
        let send = async {
            loop {
                local.updated().await;
                let _ = timeout(BATCH_DELAY, local.hurried()).await;
                if let Some(updates) = local.take_updates()
                    && sender.send(updates).is_err()
                {
                    return;
                }
            }
        };
        let receive = async {
            while let Some(responses) = responses.message().await? {
                self.apply_responses(responses);
            }
            Ok(())
        };
        tokio::select! {
            () = send => Ok(()),
            result = receive => result,
        }
    }

    fn apply_responses(&self, responses: RelaySessionsResponse) {
        for ack in responses.acks {
            let session = SessionId(ack.session);
            if ack.move_to != 0
                && let Some(connection) = self.sessions.local.connection(session)
            {
                connection.ask_to_move(ack.move_to);
            }
            self.sessions.local.deliver_ack(
                session,
                Ack {
                    ttl_ms: ack.ttl_ms,
                    grace_ms: ack.grace_ms,
                    next_beat_in_ms: ack.next_beat_in_ms,
                    reconnect_spread_ms: ack.reconnect_spread_ms,
                },
            );
        }
        for ended in responses.ended {
            let reason = SessionRefusal::named(&ended.reason).unwrap_or(SessionRefusal::Stopping);
            if let Some(connection) = self.sessions.local.connection(SessionId(ended.session)) {
                connection.end(reason);
            }
        }
    }
}

/// After a long time without a leader, ask the workers to try other servers, which may know one.
async fn watch_outage(sessions: &Sessions) {
    let is_served = || sessions.leases.engine.is_leader() || sessions.local.is_relaying();
    loop {
        let since = Instant::now();
        while !is_served() {
            if since.elapsed() > OUTAGE_MAX && sessions.set_outage(true) {
                tracing::warn!("no leader for a long time; asking workers to try other servers");
                sessions.registry.end_all(SessionRefusal::NoLeader);
            }
            sleep(OUTAGE_CHECK).await;
        }
        sessions.set_outage(false);
        sleep_until(sessions.common.checks.next(SERVED_CHECK)).await;
    }
}
