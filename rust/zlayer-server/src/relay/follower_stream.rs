//! The leader's end of the stream on which a follower relays its workers' sessions.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream;
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::{MissedTickBehavior, interval, sleep};
use tonic::{Status, Streaming};
use zlayer_core::liveness::{Ack, ConnectionEnd, Event, Granted, Handover, SessionId};
use zlayer_core::record::NodeId;
use zlayer_core::time::MonoMs;
use zlayer_net::task::boxed;
use zlayer_peers::ResponseStream;
use zlayer_server_sessions::leases::engine::EngineLease;
use zlayer_server_sessions::leases::open_error::SessionOpenError;
use zlayer_server_sessions::leases::silence::{self, Silence};
use zlayer_server_sessions::session::remote_sessions::{Answers, RemoteSession, ended};
use zlayer_server_sessions::session::state::Sessions;
use zlayer_wire::raft::{OpenSession, RelaySessionsRequest, RelaySessionsResponse, SessionAck};
use zlayer_wire::v1::Resources;

/// Interval between checks whether a quorum has confirmed the leader again. The log checks at the
/// same interval.
const CONFIRMATION_CHECK: Duration = Duration::from_millis(20);

/// Maximum time for which an unresponsive follower's leases are extended, in milliseconds. It
/// covers a machine that swaps or is migrated; the workers of a dead follower become Unreachable
/// this much later.
const STALL_MAX_MS: u64 = 60_000;

/// Interval between extensions, in milliseconds: well below the shortest TTL.
const EXTEND_MS: u64 = 500;

/// A session that the follower serves.
struct FollowerSession {
    node: NodeId,
    session: SessionId,
    incarnation: u64,
    /// `None` before the first report under this leader.
    lease: Option<EngineLease>,
}

/// One follower's stream, and its sessions by their ids at the follower.
struct FollowerStream {
    sessions: Arc<Sessions>,
    /// The follower's id. The follower may also be a node, with its own session.
    from: NodeId,
    answers: Answers,
    served: HashMap<u64, FollowerSession>,
    stall: Option<Stall>,
}

/// A follower that is still connected but does not respond.
struct Stall {
    began: MonoMs,
    /// When the leases of its sessions were last extended.
    extended: MonoMs,
}

fn not_leading() -> Status {
    Status::failed_precondition("this server does not lead")
}

/// Serve a follower's stream on a new task, and return the stream of responses.
///
/// # Errors
/// `FAILED_PRECONDITION` if this server is not the leader.
pub(crate) fn serve_follower(
    sessions: Arc<Sessions>,
    from: NodeId,
    mut updates: Streaming<RelaySessionsRequest>,
) -> Result<ResponseStream<RelaySessionsResponse>, Status> {
    let mut generations = sessions.leases.engine.generations();
    if generations.borrow_and_update().is_none() {
        return Err(not_leading());
    }
    // The channel is bounded in effect: each session has a limited number of reports in flight.
    let (answers, responses) = unbounded_channel();
    let stopping = sessions.common.stopping.clone();
    // An empty first message confirms that this server leads. Sending can't fail, because the
    // receiver is still in scope.
    let _ = answers.send(Ok(RelaySessionsResponse::default()));
    let mut follower =
        FollowerStream { sessions, from, answers, served: HashMap::new(), stall: None };
    let mut checks = interval(silence::CHECK_INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut silence = Silence::default();
    tokio::spawn(boxed(async move {
        loop {
            tokio::select! {
                biased;
                _ = generations.changed() => break,
                () = stopping.cancelled() => break,
                // A host that loses power does not close its connection.
                _ = checks.tick(), if !follower.served.is_empty() => {
                    let is_silent = silence.check_silent(&follower.sessions.common.log.health().peers, from);
                    if is_silent && follower.serves_itself() {
                        break;
                    }
                    follower.extend_while_silent(is_silent);
                }
                received = updates.message() => match received {
                    Ok(Some(updates)) => {
                        follower.wait_until_granting().await;
                        if follower.handle(updates).is_err() {
                            break;
                        }
                    }
                    Ok(None) | Err(_) => return,
                },
            }
        }
        let _ = follower.answers.send(Err(not_leading()));
    }));
    let responses =
        stream::unfold(responses, async |mut responses| Some((responses.recv().await?, responses)));
    Ok(Box::pin(responses))
}

impl FollowerStream {
    /// Wait until a quorum has confirmed this leader, or until the leadership is lost.
    async fn wait_until_granting(&self) {
        while self.sessions.leases.engine.is_leader() && !self.sessions.leases.engine.is_granting()
        {
            sleep(CONFIRMATION_CHECK).await;
        }
    }

    /// Extend the leases of the follower's sessions while it is unresponsive, for at most
    /// [`STALL_MAX_MS`]. Its workers may well be alive, and those that know other servers will move
    /// there.
    fn extend_while_silent(&mut self, is_silent: bool) {
        if !is_silent {
            if self.stall.take().is_some() {
                tracing::info!(server = self.from, "a follower with workers is responding again");
            }
            return;
        }
        let now = self.sessions.common.clock.now();
        let server = self.from;
        let sessions = self.served.len();
        let stall = self.stall.get_or_insert_with(|| {
            tracing::warn!(
                server,
                sessions,
                "a follower is not responding; extending its workers' leases"
            );
            Stall { began: now, extended: now }
        });
        let by_ms = now.since(stall.extended);
        if by_ms < EXTEND_MS || now.since(stall.began) > STALL_MAX_MS {
            return;
        }
        stall.extended = now;
        let held = self.served.values().map(|served| (served.node, served.session));
        self.sessions.leases.engine.extend(held, by_ms);
    }

    /// Handle a batch of updates.
    ///
    /// # Errors
    /// This server no longer leads.
    fn handle(&mut self, updates: RelaySessionsRequest) -> Result<(), ()> {
        let mut response = RelaySessionsResponse::default();
        for opened in updates.opened {
            self.open(&opened, &mut response)?;
        }
        self.sessions.leases.record_closed(&updates.closed);
        for remote_id in updates.beats {
            self.beat(remote_id, &mut response)?;
        }
        for remote_id in updates.leaving {
            if let Some(FollowerSession { node, session, .. }) = self.served.get(&remote_id) {
                self.sessions
                    .leases
                    .engine
                    .handle(Event::Leaving { node: *node, session: *session });
            }
        }
        for gone in updates.gone {
            if let Some(served) = self.served.remove(&gone.session) {
                self.end(
                    &served,
                    ConnectionEnd::numbered(gone.end),
                    gone.returns.then_some(Handover::Asked),
                );
            }
        }
        for reported in updates.resources {
            if let Some(FollowerSession { node, .. }) = self.served.get(&reported.session) {
                let resources = Resources {
                    cpu_millicores: reported.cpu_millicores,
                    memory_bytes: reported.memory_bytes,
                    disk_bytes: reported.disk_bytes,
                    disk_free_bytes: reported.disk_free_bytes,
                };
                self.sessions.registry.record_resources(*node, &resources);
            }
        }
        if response != RelaySessionsResponse::default() {
            // If the follower is gone, reading its next message fails.
            let _ = self.answers.send(Ok(response));
        }
        Ok(())
    }

    /// Open a session, or take it over from an earlier leader.
    fn open(
        &mut self,
        opened: &OpenSession,
        response: &mut RelaySessionsResponse,
    ) -> Result<(), ()> {
        let OpenSession { session: remote_id, node_id: node, incarnation, goes_on, .. } = *opened;
        let session = SessionId(self.sessions.registry.next_id());
        let mut served = FollowerSession { node, session, incarnation, lease: None };
        if goes_on {
            let now = self.sessions.common.clock.now();
            let next_beat = opened.next_beat_in_ms.map(|ms| now.plus(ms));
            let granted = Granted { next_beat, lease_ms: opened.lease_ms };
            match self.sessions.leases.announce_session(node, session, incarnation, granted) {
                Ok(()) => {}
                Err(SessionOpenError::NotLeading) => return Err(()),
                Err(SessionOpenError::Refused(reason)) => {
                    response.ended.push(ended(remote_id, reason));
                    return Ok(());
                }
            }
        } else if !self.renew(remote_id, &mut served, response)? {
            return Ok(());
        } else {
            self.sessions.metrics.sessions_opened.add(1);
        }
        let address = opened.address.parse().ok();
        let answers = self.answers.clone();
        let served_session = RemoteSession { server: self.from, node, remote_id, address, answers };
        self.sessions.remote.insert(session, served_session);
        if let Some(replaced) = self.served.insert(remote_id, served) {
            self.end(&replaced, ConnectionEnd::Unknown, Some(Handover::Asked));
        }
        Ok(())
    }

    /// Acknowledge a heartbeat.
    fn beat(&mut self, remote_id: u64, response: &mut RelaySessionsResponse) -> Result<(), ()> {
        let Some(mut served) = self.served.remove(&remote_id) else { return Ok(()) };
        let renewed = served.lease.as_ref().map(|lease| self.sessions.leases.engine.beat(lease));
        let is_renewed = match renewed {
            Some(Ok(ack)) => {
                response.acks.push(acked(remote_id, ack));
                Ok(true)
            }
            _ => self.renew(remote_id, &mut served, response),
        };
        if is_renewed == Ok(false) {
            self.sessions.remote.remove(served.session);
            return Ok(());
        }
        // This includes the first heartbeat under this leader, because in a large fleet the next
        // may be ten minutes away.
        if let (Ok(true), Some(ack)) = (is_renewed, response.acks.last_mut()) {
            ack.move_to =
                self.sessions.leases.session_mover.take(self.from, served.node).unwrap_or(0);
        }
        // The session is put back even if the leadership is lost, so that it ends with the stream.
        self.served.insert(remote_id, served);
        is_renewed.map(|_| self.sessions.metrics.beats.add(1))
    }

    /// Grant a session its first lease, or a new one after an expiry. Returns false if the session
    /// is refused.
    fn renew(
        &self,
        remote_id: u64,
        served: &mut FollowerSession,
        response: &mut RelaySessionsResponse,
    ) -> Result<bool, ()> {
        let FollowerSession { node, session, incarnation, .. } = *served;
        match self.sessions.leases.open_session(node, session, incarnation) {
            Ok((lease, ack)) => {
                served.lease = Some(lease);
                response.acks.push(acked(remote_id, ack));
                Ok(true)
            }
            Err(SessionOpenError::NotLeading) => Err(()),
            Err(SessionOpenError::Refused(reason)) => {
                response.ended.push(ended(remote_id, reason));
                Ok(false)
            }
        }
    }

    /// Whether the follower is also a node, and relays its own session.
    fn serves_itself(&self) -> bool {
        self.served.values().any(|served| served.node == self.from)
    }

    /// End a session.
    fn end(&self, served: &FollowerSession, end: ConnectionEnd, handover: Option<Handover>) {
        self.sessions.remote.remove(served.session);
        self.sessions.leases.session_ended(served.node, served.session, end, handover);
    }
}

impl Drop for FollowerStream {
    /// End every session, because the follower or its stream is gone. Workers get time to
    /// reconnect. The follower's own session is lost immediately, since no other server can serve
    /// it.
    fn drop(&mut self) {
        let handover =
            if self.stall.is_some() { Handover::ServerSilent } else { Handover::ServerEnded };
        for served in self.served.values() {
            self.end(
                served,
                ConnectionEnd::ServerLost,
                (served.node != self.from).then_some(handover),
            );
        }
    }
}

/// Build the acknowledgement of a heartbeat.
fn acked(remote_id: u64, ack: Ack) -> SessionAck {
    SessionAck {
        session: remote_id,
        ttl_ms: ack.ttl_ms,
        grace_ms: ack.grace_ms,
        next_beat_in_ms: ack.next_beat_in_ms,
        reconnect_spread_ms: ack.reconnect_spread_ms,
        move_to: 0,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use zlayer_core::record::Liveness;
    use zlayer_core::servers::session_balance::SessionMoves;

    use super::*;
    use crate::tests::Fixture;

    /// The stream of server 2, with its own session and that of worker 1000.
    fn follower(fixture: &Fixture) -> FollowerStream {
        let (answers, _responses) = unbounded_channel();
        let mut follower = FollowerStream {
            sessions: Arc::clone(&fixture.shared.sessions),
            from: 2,
            answers,
            served: HashMap::new(),
            stall: None,
        };
        for node in [2, 1_000] {
            let liveness = Liveness::Suspect;
            let epoch = 0;
            fixture.shared.sessions.leases.engine.handle(Event::Enrolled { node, liveness, epoch });
            let opened = OpenSession {
                session: node,
                node_id: node,
                incarnation: 7,
                ..OpenSession::default()
            };
            follower.open(&opened, &mut RelaySessionsResponse::default()).unwrap();
        }
        follower
    }

    #[tokio::test]
    async fn a_heartbeat_after_the_leadership_ends_leaks_no_session() {
        let (fixture, _effects) = Fixture::new();
        let mut follower = follower(&fixture);
        fixture.shared.sessions.leases.engine.end_leadership();
        assert!(follower.beat(1_000, &mut RelaySessionsResponse::default()).is_err());
        drop(follower);
        assert_eq!(fixture.shared.sessions.remote.count(), 0);
    }

    #[tokio::test]
    async fn a_worker_is_asked_to_move_at_its_first_beat_under_a_leader() {
        let (fixture, _effects) = Fixture::new();
        let mut follower = follower(&fixture);
        follower.served.get_mut(&1_000).unwrap().lease = None;
        let moves = SessionMoves { from: vec![2], to: 3, count: 1 };
        fixture.shared.sessions.leases.session_mover.plan(Some(moves));
        let mut response = RelaySessionsResponse::default();
        follower.beat(1_000, &mut response).unwrap();
        assert_eq!(response.acks[0].move_to, 3);
    }

    #[tokio::test(start_paused = true)]
    async fn the_reconnect_window_after_losing_a_follower_fits_the_fleet() {
        for (is_silent, seconds) in [(false, 9), (true, 24)] {
            let (fixture, _effects) = Fixture::new();
            let leases = &fixture.shared.sessions.leases;
            let mut follower = follower(&fixture);
            for node in 2_000..4_000 {
                leases.engine.handle(Event::Enrolled {
                    node,
                    liveness: Liveness::Suspect,
                    epoch: 0,
                });
                leases.open_session(node, SessionId(node), 7).unwrap();
            }
            follower.extend_while_silent(is_silent);
            drop(follower);
            sleep(Duration::from_secs(seconds - 1)).await;
            assert!(leases.take_handovers().is_empty());
            sleep(Duration::from_secs(2)).await;
            assert_eq!(leases.take_handovers().len(), 1);
        }
    }

    #[tokio::test]
    async fn a_lost_follower_is_disconnected_but_its_workers_get_time_to_reconnect() {
        let (fixture, _effects) = Fixture::new();
        let follower = follower(&fixture);
        assert!(follower.serves_itself());
        let is_connected =
            |node| fixture.shared.sessions.leases.engine.view(node).unwrap().connected;
        assert!(is_connected(2) && is_connected(1_000));
        drop(follower);
        assert!(!is_connected(2), "nobody else can serve it");
        assert!(is_connected(1_000), "it has the time that a new connection takes");
    }
}
