//! Worker sessions: dials, heartbeats, and the effects of losing a server or a machine.

use zlayer_core::liveness::{ConnectionEnd, Event, Granted, Handover};
use zlayer_core::record::NodeId;
use zlayer_core::time::MonoMs;

use super::leader::Leader;
use super::scenario::STEP_MS;
use super::summary::InvariantError;
use super::worker::index;
use super::world::FleetWorld;
use crate::Ms;

/// Maximum number of handshakes per server and step: one per millisecond.
const HANDSHAKES_MAX: u32 = 100;
// The next two constants match `zlayer-server`.
/// Initial and maximum backoff after a failed dial.
const BACKOFF_MS: (Ms, Ms) = (250, 15_000);
/// Time until the probes of a large fleet detect that a host is gone.
const PROBES_MS: Ms = 9_000;
/// The incarnation of every worker, since no worker process restarts.
const INCARNATION: u64 = 1;

impl FleetWorld {
    /// Let every worker whose timer is due dial or send a heartbeat.
    pub(super) fn wake_workers(&mut self) -> Result<(), InvariantError> {
        if let Some(leader) = &self.leader {
            leader
                .beats
                .set_servers(self.servers.iter().filter(|server| server.is_up).count() as u64);
        }
        while let Some((at, node)) = self.timers.pop_until(self.now) {
            let worker = &self.workers[index(node)];
            if worker.wake_at != at || worker.off_at.is_some() {
                continue;
            }
            if worker.server.is_some() || self.dial(node) {
                self.beat(node)?;
            }
        }
        Ok(())
    }

    pub(super) fn wake_at(&mut self, node: NodeId, at: Ms) {
        self.workers[index(node)].wake_at = at;
        self.timers.push(at, node);
    }

    /// Try each server, starting from a random one; return whether any accepted the connection.
    fn dial(&mut self, node: NodeId) -> bool {
        let count = self.servers.len();
        let first = self.rng.below(count as u64) as usize;
        let accepting_server =
            (first..first + count).map(|position| position % count).find(|position| {
                let server = &self.servers[*position];
                let has_room = server.sessions.len() < self.settings.connections_max;
                server.is_up && has_room && server.handshakes < HANDSHAKES_MAX
            });
        let worker = &mut self.workers[index(node)];
        let Some(position) = accepting_server else {
            let backoff_ms = (BACKOFF_MS.0 << worker.failed_dials.min(8)).min(BACKOFF_MS.1);
            worker.failed_dials += 1;
            let retry_at = self.now + self.rng.between(1, backoff_ms);
            self.wake_at(node, retry_at);
            return false;
        };
        let server = &mut self.servers[position];
        server.handshakes += 1;
        server.sessions.insert(node);
        server.unsent.insert(node);
        worker.watch(&server.state, node);
        worker.server = Some(position);
        worker.failed_dials = 0;
        if let Some(leader) = &mut self.leader {
            worker.session = leader.next_session();
        }
        let summary = &mut self.summary;
        summary.sessions_max = summary.sessions_max.max(server.sessions.len() as u64);
        if let Some(lost_at) = worker.lost_at.take() {
            summary.reconnects += 1;
            summary.reconnect_ms_max = summary.reconnect_ms_max.max(self.now - lost_at);
        }
        true
    }

    /// Deliver a worker's report to the leader, and return the ack to the worker. While there is no
    /// leader, the server holds the report.
    fn beat(&mut self, node: NodeId) -> Result<(), InvariantError> {
        let Some(leader) = &mut self.leader else {
            self.wake_at(node, self.now + STEP_MS);
            return Ok(());
        };
        let worker = &mut self.workers[index(node)];
        let now = MonoMs(self.now);
        let renewed = worker.lease.as_ref().and_then(|lease| leader.beats.beat(lease, now).ok());
        let ack = if let Some(ack) = renewed {
            ack
        } else {
            let opened =
                leader.engine.open(now, node, worker.session, INCARNATION, &mut leader.effects);
            let (lease, ack) =
                opened.map_err(|error| ("session", format!("node {node}: {error}")))?;
            worker.lease = Some(lease);
            ack
        };
        worker.lease_ms = ack.ttl_ms + ack.grace_ms;
        worker.heard_at = self.now;
        worker.lease_end = self.now + worker.lease_ms;
        worker.spread_ms = ack.reconnect_spread_ms;
        self.summary.beats += 1;
        self.wake_at(node, self.now + ack.next_beat_in_ms);
        Ok(())
    }

    /// Make a server the leader. All servers announce their sessions to it, and resend all reports.
    pub(super) fn elect(&mut self, position: usize) -> Result<(), InvariantError> {
        let mut leader = Leader::new(position, &self.servers[position].state, self.now);
        for server in &mut self.servers {
            server.unsent.clone_from(&server.sessions);
            for &node in &server.sessions {
                let worker = &mut self.workers[index(node)];
                worker.session = leader.next_session();
                worker.lease = None;
                let now = MonoMs(self.now);
                let next_beat = Some(MonoMs(worker.wake_at));
                let granted = Granted { next_beat, lease_ms: Some(worker.lease_ms) };
                worker.heard_at = self.now;
                let effects = &mut leader.effects;
                let announced = leader.engine.adopt_session(
                    now,
                    node,
                    worker.session,
                    INCARNATION,
                    granted,
                    effects,
                );
                announced.map_err(|error| ("session", format!("node {node}: {error}")))?;
            }
        }
        self.leader = Some(leader);
        self.summary.leaders += 1;
        Ok(())
    }

    /// Kill a server. Its workers redial after a random delay, at the latest when their next
    /// heartbeat is due.
    pub(super) fn kill(&mut self, position: usize) {
        self.summary.servers_killed += 1;
        self.servers[position].is_up = false;
        self.servers[position].unsent.clear();
        let return_ms = self
            .leader
            .as_ref()
            .map_or(0, |leader| leader.beats.reconnect_timeout_ms(Handover::ServerEnded));
        for node in std::mem::take(&mut self.servers[position].sessions) {
            self.end_session(node, ConnectionEnd::ServerLost, return_ms);
            let worker = &mut self.workers[index(node)];
            worker.lost_at = Some(self.now);
            let delay_ms_max = worker.spread_ms.min(worker.wake_at.saturating_sub(self.now));
            let dial_at = self.now + self.rng.between(0, delay_ms_max);
            self.wake_at(node, dial_at);
        }
    }

    /// Power off a worker's machine.
    pub(super) fn power_off(&mut self, node: NodeId) {
        let worker = &mut self.workers[index(node)];
        if worker.off_at.is_some() {
            return;
        }
        worker.off_at = Some(self.now);
        self.summary.powered_off += 1;
        if let Some(position) = worker.server {
            self.servers[position].sessions.remove(&node);
            self.servers[position].unsent.remove(&node);
            self.end_session(node, ConnectionEnd::TimedOut, PROBES_MS);
        }
    }

    /// End a worker's session, and notify the leader's engine after a delay.
    fn end_session(&mut self, node: NodeId, end: ConnectionEnd, delay: Ms) {
        let worker = &mut self.workers[index(node)];
        worker.server = None;
        worker.lease = None;
        if let Some(leader) = &mut self.leader {
            let ended = Event::Disconnected { node, session: worker.session, end };
            if end == ConnectionEnd::ServerLost {
                leader.ends.push(self.now, Event::HandedOver { node, session: worker.session });
            }
            leader.ends.push(self.now + delay, ended);
        }
    }
}
