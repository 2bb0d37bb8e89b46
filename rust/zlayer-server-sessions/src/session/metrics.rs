//! Counters of the worker port. They only grow; the reader computes rates.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use zlayer_net::port_metrics::{ByReason, PortMetrics};

/// A monotonic counter.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Add `n` to the count.
    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    /// The current count.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The counters of the worker port.
#[derive(Debug, Default)]
pub struct Metrics {
    /// Reports that renewed a lease.
    pub beats: Counter,
    /// Reports that were answered.
    pub acks: Counter,
    /// Accepted sockets.
    pub accepted: Counter,
    /// Finished handshakes of workers.
    pub connections_opened: Counter,
    /// Worker connections that chose the compact transport.
    pub compact_connections: Counter,
    /// Ended worker connections.
    pub connections_closed: Counter,
    /// Sessions that got their first ack.
    pub sessions_opened: Counter,
    /// Sessions that ended.
    pub sessions_closed: Counter,
    /// Connections that went to the Enrollment service.
    pub join_connections: Counter,
    /// Rejections by the worker port.
    pub port: PortMetrics,
    /// Rejections by the raft port; stays empty on a single server.
    pub raft_port: Arc<PortMetrics>,
    /// Rejections by the DNS port: connections, and queries above the rate limits.
    pub dns_port: PortMetrics,
    /// DNS queries that were answered, by response code.
    pub dns_answers: ByReason,
    /// Join connections, by how they ended.
    pub joins_ended: ByReason,
    /// Requests and sessions refused, by [`zlayer_net::refusal::SessionRefusal::name`].
    pub sessions_refused: ByReason,
    /// Sessions closed because another process uses the same identity.
    pub duplicate_sessions: Counter,
    /// Transitions that were committed.
    pub transitions: Counter,
    /// Batches of transitions that could not be committed.
    pub transitions_failed: Counter,
    /// Ticks of the engine: several a second while the core works.
    pub ticks: Counter,
}

impl Metrics {
    /// Every counter by its metric name; those by reason carry it as a suffix.
    pub fn read(&self) -> BTreeMap<String, u64> {
        let mut all: BTreeMap<String, u64> = [
            ("beats_total", &self.beats),
            ("acks_total", &self.acks),
            ("accepted_connections_total", &self.accepted),
            ("connections_opened_total", &self.connections_opened),
            ("compact_connections_total", &self.compact_connections),
            ("connections_closed_total", &self.connections_closed),
            ("sessions_opened_total", &self.sessions_opened),
            ("sessions_closed_total", &self.sessions_closed),
            ("join_connections_total", &self.join_connections),
            ("duplicate_sessions_total", &self.duplicate_sessions),
            ("transitions_total", &self.transitions),
            ("transitions_failed_total", &self.transitions_failed),
            ("ticks_total", &self.ticks),
        ]
        .into_iter()
        .map(|(name, counter)| (name.to_owned(), counter.get()))
        .collect();
        for (name, counters) in [
            ("joins_ended_total", &self.joins_ended),
            ("sessions_refused_total", &self.sessions_refused),
        ] {
            counters.read_into(name, &mut all);
        }
        self.port.read_into("", &mut all);
        self.raft_port.read_into("raft_", &mut all);
        self.dns_port.refused_connections.read_into("dns_refused_total", &mut all);
        self.dns_answers.read_into("dns_answers_total", &mut all);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_summed_and_named() {
        let metrics = Metrics::default();
        metrics.port.handshakes_failed.add("timeout");
        metrics.port.handshakes_failed.add("timeout");
        metrics.port.handshakes_failed.add("server_name");
        metrics.beats.add(3);
        let all = metrics.read();
        assert_eq!(all["handshakes_failed_total"], 3);
        assert_eq!(all["handshakes_failed_total_timeout"], 2);
        assert_eq!(all["beats_total"], 3);
    }
}
