//! The server's end of the connections: handshakes, reports and closing.

use zlayer_core::liveness::{Ack, ConnectionEnd, Event, LivenessError, SessionId};

use super::server::ProcessState;
use super::{ConnectionId, SimEvent, ToServer, ToWorker, World};
use crate::Ms;
use crate::connection::{Phase, ServerEnd};
use crate::fact::{Fact, Impact};
use crate::planted_bug::PlantedBug;
use crate::worker::{Answer, Ending, Report};

/// CPU time of a handshake (`LivenessLimits::reconnects_per_second`).
const HANDSHAKE_MS: Ms = 1;
/// Round trips of a handshake.
const ROUND_TRIPS: u64 = 2;
// The next three constants match `ServerLimits` of `zlayer-requests`.
/// Maximum number of concurrent handshakes.
const HANDSHAKES_MAX: u32 = 64;
/// Maximum number of connections per node.
const CONNECTIONS_PER_NODE_MAX: usize = 4;
/// Age at which a connection is replaced.
const AGE_MS: Ms = 3_600_000;
/// Time that a worker has to reconnect when it was asked to.
const HANDOVER_MS: Ms = 3_000;

impl World {
    /// Handle an event at the server.
    pub(super) fn at_server(&mut self, event: SimEvent) {
        match (self.server.state, event) {
            (ProcessState::Paused { .. }, _) => self.server.inbox.push(event),
            (ProcessState::Down { host }, SimEvent::AtServer { id, up: ToServer::Dial }) => {
                if host {
                    self.refuse_dial(id);
                } else {
                    self.time_out(id);
                }
            }
            (ProcessState::Up, SimEvent::Tick { boot }) if boot == self.server.boots => self.tick(),
            (ProcessState::Up, SimEvent::Durable { boot }) if boot == self.server.boots => {
                self.durable();
            }
            (ProcessState::Up, SimEvent::AtServer { id, up }) => self.receive(id, up),
            (ProcessState::Up, SimEvent::Accepted { id }) => self.accepted(id),
            (ProcessState::Up, SimEvent::GivenUp { id }) => self.end_at_server(id, false),
            (ProcessState::Up, SimEvent::Old { id, session }) => self.end_aged_session(id, session),
            // The event belongs to a process that is gone.
            _ => {}
        }
        self.propose_waiting();
    }

    fn receive(&mut self, id: ConnectionId, up: ToServer) {
        let now = self.now;
        let Some(connection) = self.connection(id) else { return };
        if connection.read_at > now {
            // The server is still reading the messages that arrived while it slept.
            let at = connection.read_at;
            self.queue.push(at, SimEvent::AtServer { id, up });
            return;
        }
        match up {
            ToServer::Dial => self.shake_hands(id),
            ToServer::Report(report) => self.report(id, report),
            ToServer::Fin => self.end_at_server(id, false),
        }
    }

    fn refuse_dial(&mut self, id: ConnectionId) {
        self.send_down(id, ToWorker::End(Ending::Lost));
    }

    fn shake_hands(&mut self, id: ConnectionId) {
        if self.server.handshakes >= HANDSHAKES_MAX {
            let node = self.host(id.worker).node;
            self.record(Fact::Affected { node, impact: Impact::Light });
            return self.refuse_dial(id);
        }
        let Some(connection) = self.connection(id) else { return };
        connection.handshaking = true;
        self.server.handshakes += 1;
        self.server.busy_until = self.server.busy_until.max(self.now) + HANDSHAKE_MS;
        let mut at = self.server.busy_until;
        for _ in 0..ROUND_TRIPS {
            at += self.latency_ms() + self.latency_ms();
        }
        self.queue.push(at, SimEvent::Accepted { id });
    }

    fn accepted(&mut self, id: ConnectionId) {
        // If no handshake is in progress, it belonged to a server process that has died.
        let Some(connection) = self.connection(id).filter(|connection| connection.handshaking)
        else {
            return;
        };
        connection.handshaking = false;
        self.server.handshakes -= 1;
        let Some(connection) = self.connection(id) else { return };
        // A handshake needs both ends, and a network between them.
        if !connection.worker_open || connection.dying {
            return self.sweep(id.worker);
        }
        // Usually a stream is opened together with its first report.
        let early = self.rng.server.once_in(8).then(|| self.server.next_session());
        if let Some(connection) = self.connection(id) {
            connection.served = Some(ServerEnd { session: early, phase: Phase::Fresh, slot: None });
        }
        self.end_excess_connection(id);
        self.send_down(id, ToWorker::Opened);
    }

    /// End the oldest connection of a node that has too many.
    fn end_excess_connection(&mut self, newest: ConnectionId) {
        let node = self.host(newest.worker).node;
        let mut served = Vec::new();
        for &worker in self.hosts_by_node(node) {
            let connections = self.hosts[worker as usize].connections.iter();
            served.extend(
                connections
                    .filter(|connection| connection.served.is_some())
                    .map(|connection| (worker, connection.link)),
            );
        }
        if served.len() > CONNECTIONS_PER_NODE_MAX {
            let (worker, link) = served[0];
            self.end_by_server(ConnectionId { worker, link }, Ending::Refused);
        }
    }

    fn report(&mut self, id: ConnectionId, report: Report) {
        let Some(served) = self.connection(id).and_then(|connection| connection.served.as_mut())
        else {
            return;
        };
        let session = served.session;
        let answer = match &served.phase {
            Phase::Fresh => {
                let session = session.unwrap_or_else(|| self.server.next_session());
                let incarnation = self.host(id.worker).session.incarnation;
                self.open(id, session, incarnation)
            }
            Phase::Open { .. } => self.beat(id),
            Phase::Leaving { .. } => return,
        };
        let ack = match answer {
            Ok(ack) => ack,
            Err(reason) => return self.end_by_server(id, reason),
        };
        let awake = self.invariants.server_time().awake();
        let answer = Answer {
            seq: report.seq,
            ttl_ms: ack.ttl_ms,
            grace_ms: ack.grace_ms,
            next_beat_in_ms: ack.next_beat_in_ms,
            reconnect_spread_ms: ack.reconnect_spread_ms,
            lease_end: awake + ack.ttl_ms + ack.grace_ms,
        };
        if report.leaving {
            return self.leave(id, answer);
        }
        self.send_down(id, ToWorker::Answer(answer));
    }

    /// Handle the first report of a session, or the first one after its lease has ended.
    fn open(
        &mut self,
        id: ConnectionId,
        session: SessionId,
        incarnation: u64,
    ) -> Result<Ack, Ending> {
        let node = self.host(id.worker).node;
        let clock = self.server.clock(self.now);
        let mut out = Vec::new();
        let Some(engine) = self.server.engine_mut() else { return Err(Ending::Lost) };
        let opened = engine.open(clock, node, session, incarnation, &mut out);
        let (lease, ack) = opened.map_err(|error| match error {
            LivenessError::Lease(_) => Ending::Lost,
            LivenessError::UnknownNode { .. }
            | LivenessError::Superseded { .. }
            | LivenessError::SessionEnded { .. } => Ending::Refused,
        })?;
        let now = self.now;
        if let Some(served) = self.connection(id).and_then(|connection| connection.served.as_mut())
        {
            let is_new = matches!(served.phase, Phase::Fresh);
            *served = ServerEnd {
                session: Some(session),
                phase: Phase::Open { lease, incarnation },
                slot: Some(now + ack.next_beat_in_ms),
            };
            if is_new {
                let age_ms = self.rng.server.between(AGE_MS / 10 * 9, AGE_MS / 10 * 11);
                self.queue.push(now + age_ms, SimEvent::Old { id, session });
            }
        }
        self.summary.sessions += 1;
        self.record(Fact::Opened { node, session: session.0, ack });
        self.perform(out);
        Ok(ack)
    }

    fn beat(&mut self, id: ConnectionId) -> Result<Ack, Ending> {
        let now = self.now;
        let clock = self.server.clock(now);
        let node = self.host(id.worker).node;
        let Some(beats) = self.server.beats() else { return Err(Ending::Lost) };
        let Some(served) = self.connection(id).and_then(|connection| connection.served.as_mut())
        else {
            return Err(Ending::Lost);
        };
        let Phase::Open { lease, incarnation } = &served.phase else { return Err(Ending::Lost) };
        let session = lease.session();
        let incarnation = *incarnation;
        let Ok(ack) = beats.beat(lease, clock) else {
            // The lease has ended: handle it as a first report.
            return self.open(id, session, incarnation);
        };
        let slot = served.slot.replace(now + ack.next_beat_in_ms);
        self.summary.beats += 1;
        self.record(Fact::Beat { node, session: session.0, slot, ack });
        Ok(ack)
    }

    fn leave(&mut self, id: ConnectionId, answer: Answer) {
        let node = self.host(id.worker).node;
        let Some(served) = self.connection(id).and_then(|connection| connection.served.as_mut())
        else {
            return;
        };
        let Some(session) = served.session else { return };
        served.phase = Phase::Leaving { answer };
        self.record(Fact::Leaving { node, session: session.0 });
        self.feed_engine([Event::Leaving { node, session }]);
    }

    /// Answer a leaving report that is durable now, and end the connection.
    pub(super) fn acknowledge_leave(&mut self, node: u64) {
        for worker in self.hosts_by_node(node).to_vec() {
            let links: Vec<_> =
                self.host(worker).connections.iter().map(|connection| connection.link).collect();
            for link in links {
                let id = ConnectionId { worker, link };
                let served = self.connection(id).and_then(|connection| connection.served.as_ref());
                if let Some(ServerEnd { phase: Phase::Leaving { answer }, .. }) = served {
                    let answer = *answer;
                    self.send_down(id, ToWorker::Answer(answer));
                    self.end_at_server(id, false);
                }
            }
        }
    }

    /// End a session and send the reason.
    pub(super) fn end_by_server(&mut self, id: ConnectionId, reason: Ending) {
        self.send_down(id, ToWorker::End(reason));
        self.end_at_server(id, reason == Ending::Aged);
    }

    fn end_aged_session(&mut self, id: ConnectionId, session: SessionId) {
        let served = self.connection(id).and_then(|connection| connection.served.as_ref());
        if served.is_some_and(|served| {
            served.session == Some(session) && matches!(served.phase, Phase::Open { .. })
        }) {
            self.end_by_server(id, Ending::Aged);
        }
    }

    /// Close the server's end. The session ends immediately or, with `hand_over`, after the time
    /// allowed for reconnecting.
    pub(super) fn end_at_server(&mut self, id: ConnectionId, hand_over: bool) {
        let node = self.host(id.worker).node;
        let Some(served) = self.connection(id).and_then(|connection| connection.served.take())
        else {
            return;
        };
        self.sweep(id.worker);
        let (Some(session), Phase::Open { .. } | Phase::Leaving { .. }) =
            (served.session, served.phase)
        else {
            return;
        };
        if hand_over {
            self.server.handovers.push_back((self.now + HANDOVER_MS, node, session));
            self.feed_engine([Event::HandedOver { node, session }]);
        } else {
            self.closed(node, session);
        }
    }

    /// Report to the engine that a session is gone.
    pub(super) fn closed(&mut self, node: u64, session: SessionId) {
        let unreported =
            self.settings.bug == Some(PlantedBug::CloseNotReported) && self.rng.server.once_in(5);
        let clock = self.server.clock(self.now);
        let mut out = Vec::new();
        if let Some(engine) = self.server.engine_mut().filter(|_| !unreported) {
            let before = engine.view(node).and_then(|view| view.session);
            let ended = Event::Disconnected { node, session, end: ConnectionEnd::Closed };
            engine.handle(clock, ended, &mut out);
            let current = engine.view(node).and_then(|view| view.session);
            if let Some(resumed) = current.filter(|_| current != before) {
                self.record(Fact::Resumed { node, session: resumed.0 });
            }
        }
        self.record(Fact::Closed { node, session: session.0 });
        self.perform(out);
    }
}
