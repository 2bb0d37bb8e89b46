//! Counters of a port's rejections, by reason.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use crate::handshakes::HandshakeError;

/// Monotonic counters by reason, for rare events. Heartbeats never take their lock.
#[derive(Debug, Default)]
pub struct ByReason(Mutex<BTreeMap<&'static str, u64>>);

impl ByReason {
    /// Count one occurrence of `reason`.
    pub fn add(&self, reason: &'static str) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(reason).or_default() += 1;
    }

    /// Return the counts by reason.
    pub(crate) fn read(&self) -> BTreeMap<&'static str, u64> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Add the sum under `name`, and each count with its reason as a suffix.
    pub fn read_into(&self, name: &str, counters: &mut BTreeMap<String, u64>) {
        let by_reason = self.read();
        counters.insert(name.to_owned(), by_reason.values().sum());
        counters.extend(by_reason.into_iter().map(|(reason, n)| (format!("{name}_{reason}"), n)));
    }
}

/// The rejections of one port.
#[derive(Debug, Default)]
pub struct PortMetrics {
    /// Connections closed because of a limit, by limit.
    pub refused_connections: ByReason,
    /// Handshakes that failed or took too long, by cause.
    pub handshakes_failed: ByReason,
}

impl PortMetrics {
    /// Count a handshake that was not finished.
    pub fn record_failure(&self, error: HandshakeError) {
        match error {
            HandshakeError::Limit(reason) => self.refused_connections.add(reason),
            HandshakeError::Late(reason) | HandshakeError::Failed(reason) => {
                self.handshakes_failed.add(reason);
            }
        }
    }

    /// Add every counter under its metric name, which begins with `prefix`.
    pub fn read_into(&self, prefix: &str, counters: &mut BTreeMap<String, u64>) {
        self.refused_connections.read_into(&format!("{prefix}refused_connections_total"), counters);
        self.handshakes_failed.read_into(&format!("{prefix}handshakes_failed_total"), counters);
    }
}

/// A port's rejections because of a limit, counted between two log lines.
#[derive(Debug, Default)]
pub struct RejectionLog {
    logged: BTreeMap<&'static str, u64>,
}

impl RejectionLog {
    /// Return the counts by reason since the last call, as text; `None` if no connection was
    /// rejected.
    pub fn summarize_new_rejections(&mut self, metrics: &PortMetrics) -> Option<String> {
        let counts = metrics.refused_connections.read();
        let before = |reason| self.logged.get(reason).copied().unwrap_or(0);
        let since: Vec<_> = counts
            .iter()
            .map(|(reason, count)| (reason, count - before(reason)))
            .filter(|(_, count)| *count > 0)
            .map(|(reason, count)| format!("{reason} {count}"))
            .collect();
        self.logged = counts;
        (!since.is_empty()).then(|| since.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rejection_is_logged_once() {
        let metrics = PortMetrics::default();
        let mut turned_away = RejectionLog::default();
        assert_eq!(turned_away.summarize_new_rejections(&metrics), None);
        metrics.record_failure(HandshakeError::Limit("source_limit"));
        metrics.record_failure(HandshakeError::Limit("source_limit"));
        metrics.record_failure(HandshakeError::Limit("port_limit"));
        metrics.record_failure(HandshakeError::Failed("closed"));
        let summary = turned_away.summarize_new_rejections(&metrics);
        assert_eq!(summary.as_deref(), Some("port_limit 1, source_limit 2"));
        assert_eq!(turned_away.summarize_new_rejections(&metrics), None);
        metrics.record_failure(HandshakeError::Limit("source_limit"));
        assert_eq!(
            turned_away.summarize_new_rejections(&metrics).as_deref(),
            Some("source_limit 1")
        );
    }
}
