//! The network: latency and loss of packets.

use super::{ConnectionId, SimEvent, ToServer, ToWorker, World};
use crate::Ms;
use crate::fact::{Fact, Impact};
use crate::worker::Ending;

/// Range of the one-way latency. A round trip plus a timer's error stays below the delay that
/// pacing counts as on time.
const LATENCY_MS: (Ms, Ms) = (1, 8);
/// Range of a late packet's extra delay, as from retransmissions over a bad network. It is shorter
/// than the grace.
const LATE_MS: (Ms, Ms) = (100, 8_000);
/// Time after which a kernel gives up a silent connection: `TCP_USER_TIMEOUT` and keepalive
/// (`zlayer-net`, accept).
const GIVE_UP_MS: (Ms, Ms) = (12_000, 15_000);
/// Longest network cut that a connection survives through retransmission.
pub(super) const BRIDGED_MS: Ms = 12_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Direction {
    ToServer,
    ToWorker,
}

impl World {
    /// Send a message to the server.
    pub(super) fn send_up(&mut self, id: ConnectionId, up: ToServer) {
        match self.arrival(id, Direction::ToServer) {
            Some(at) => self.queue.push(at, SimEvent::AtServer { id, up }),
            None => self.time_out(id),
        }
    }

    /// Send a message to the worker.
    pub(super) fn send_down(&mut self, id: ConnectionId, down: ToWorker) {
        match self.arrival(id, Direction::ToWorker) {
            Some(at) => self.queue.push(at, SimEvent::AtWorker { id, down }),
            None => self.time_out(id),
        }
    }

    /// Return the arrival time of a message sent now, or `None` if it and all later messages are
    /// lost.
    fn arrival(&mut self, id: ConnectionId, direction: Direction) -> Option<Ms> {
        let now = self.now;
        let (lost, late) = match (self.calm, &self.plan) {
            (true, _) => (0, 0),
            (false, plan) => (plan.lost_ppm, plan.late_ppm),
        };
        let rng = &mut self.rng.network;
        let is_lost = rng.per_million(lost);
        let is_late = rng.per_million(late);
        let mut at = now + rng.between(LATENCY_MS.0, LATENCY_MS.1);
        if is_late {
            at += rng.skewed(LATE_MS.0, LATE_MS.1);
        }
        let cut_until = self.host(id.worker).cut_until.max(self.server.suspended_until);
        if cut_until > now {
            // Retransmissions back off, so a long cut delays the message further.
            at = at.max(cut_until) + self.rng.network.below(cut_until - now);
        }
        let connection = self.connection(id)?;
        let channel = match direction {
            Direction::ToServer => &mut connection.up,
            Direction::ToWorker => &mut connection.down,
        };
        if channel.dead {
            return None;
        }
        // A kernel gives up a connection without acknowledgements for this long.
        channel.dead = is_lost || at > now + BRIDGED_MS;
        at = at.max(channel.free_at);
        channel.free_at = at;
        let dead = channel.dead;
        if is_lost || is_late {
            let node = self.host(id.worker).node;
            self.record(Fact::Affected { node, impact: Impact::Light });
        }
        (!dead).then_some(at)
    }

    /// Schedule the timeouts after which both kernels drop a connection that carries no more
    /// packets.
    pub(super) fn time_out(&mut self, id: ConnectionId) {
        let Some(connection) = self.connection(id) else { return };
        if std::mem::replace(&mut connection.dying, true) {
            return;
        }
        let server_delay_ms = self.give_up_ms();
        let worker_delay_ms = self.give_up_ms();
        self.queue.push(self.now + server_delay_ms, SimEvent::GivenUp { id });
        let down = ToWorker::End(Ending::Lost);
        self.queue.push(self.now + worker_delay_ms, SimEvent::AtWorker { id, down });
    }

    fn give_up_ms(&mut self) -> Ms {
        self.rng.network.between(GIVE_UP_MS.0, GIVE_UP_MS.1)
    }

    /// Stop all traffic of this host, as when its network is cut or it is gone.
    pub(super) fn time_out_connections(&mut self, worker: u32) {
        let links: Vec<_> =
            self.host(worker).connections.iter().map(|connection| connection.link).collect();
        for link in links {
            let id = ConnectionId { worker, link };
            if let Some(connection) = self.connection(id) {
                connection.up.dead = true;
                connection.down.dead = true;
            }
            self.time_out(id);
        }
    }

    /// Reset the connection, and notify both ends.
    pub(super) fn reset(&mut self, id: ConnectionId) {
        let node = self.host(id.worker).node;
        self.record(Fact::Affected { node, impact: Impact::Light });
        let server_delay_ms = self.latency_ms();
        let worker_delay_ms = self.latency_ms();
        self.queue.push(self.now + server_delay_ms, SimEvent::GivenUp { id });
        let down = ToWorker::End(Ending::Lost);
        self.queue.push(self.now + worker_delay_ms, SimEvent::AtWorker { id, down });
        if let Some(connection) = self.connection(id) {
            connection.up.dead = true;
            connection.down.dead = true;
            connection.dying = true;
        }
    }

    pub(super) fn latency_ms(&mut self) -> Ms {
        self.rng.network.between(LATENCY_MS.0, LATENCY_MS.1)
    }
}
