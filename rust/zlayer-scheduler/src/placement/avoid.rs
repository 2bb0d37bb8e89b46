//! Tracks the nodes on which replicas failed recently, so that placement can avoid them.

use std::collections::{BTreeMap, VecDeque};

use zlayer_core::record::NodeId;
use zlayer_core::time::MonoMs;

/// Time for which a failure counts. The value is swarmkit's.
pub const FAILURE_WINDOW_MS: u64 = 300_000;

/// Failures within the window after which a node is excluded for a while. The value is swarmkit's.
pub const FAILURES_BEFORE_EXCLUSION: u32 = 5;

/// Number of port collisions on a node that count as one failure, so that retries on a fully used
/// range do not fill the log.
const COLLISIONS_PER_FAILURE: usize = 10;

/// Duration of the first exclusion, in milliseconds; it doubles with each further one.
const EXCLUSION_MS: u64 = 60_000;

/// Longest exclusion.
const EXCLUSION_MS_MAX: u64 = 960_000;

/// Failures of one version of one service, by node. They are kept only in the leader's memory, so
/// a new leader starts with none.
#[derive(Debug, Clone, Default)]
pub struct Failures {
    nodes: BTreeMap<NodeId, History>,
}

#[derive(Debug, Clone, Default)]
struct History {
    recent: VecDeque<MonoMs>,
    collisions: VecDeque<MonoMs>,
    exclusions: u32,
    excluded_until: Option<MonoMs>,
}

/// How a node is avoided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Avoid {
    /// Number of failures within the window.
    pub failures: u32,
    /// Time until the node is tried again; 0 means that it is not excluded, but ranked last.
    pub retry_in_ms: u64,
}

impl Avoid {
    /// A node that gets no more tasks of a run.
    pub const FOR_THE_RUN: Self = Self { failures: 0, retry_in_ms: u64::MAX };
    /// A node that is chosen only if no other node has room.
    pub const RANKED_LAST: Self = Self { failures: 0, retry_in_ms: 0 };
}

impl Failures {
    /// Record a failure of a replica on a node.
    pub fn record(&mut self, node: NodeId, now: MonoMs) {
        let history = self.nodes.entry(node).or_default();
        history.forget(now);
        history.recent.push_back(now);
        if history.recent.len() >= FAILURES_BEFORE_EXCLUSION as usize {
            let doublings = history.exclusions.min(EXCLUSION_MS_MAX.ilog2());
            let length = EXCLUSION_MS.saturating_mul(1 << doublings).min(EXCLUSION_MS_MAX);
            history.excluded_until = Some(now.plus(length));
            history.exclusions += 1;
            // Drop only the oldest failure, so that one more failure excludes the node again.
            history.recent.pop_front();
        }
    }

    /// Record that a port in a node's range was in use. This counts against the node only if it
    /// keeps happening.
    pub fn record_collision(&mut self, node: NodeId, now: MonoMs) {
        let collisions = &mut self.nodes.entry(node).or_default().collisions;
        collisions.push_back(now);
        if collisions.len() >= COLLISIONS_PER_FAILURE {
            collisions.clear();
            self.record(node, now);
        }
    }

    /// Rank a node last, without bringing it closer to exclusion.
    pub fn put_last(&mut self, node: NodeId, now: MonoMs) {
        let recent = &mut self.nodes.entry(node).or_default().recent;
        recent.pop_back();
        recent.push_back(now);
    }

    /// Whether a failure on a node is remembered.
    pub fn has_failed(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|history| !history.recent.is_empty())
    }

    /// Drop the failures and exclusions that have expired.
    pub fn forget(&mut self, now: MonoMs) {
        self.nodes.values_mut().for_each(|history| history.forget(now));
        self.nodes.retain(|_, history| {
            !history.recent.is_empty() || !history.collisions.is_empty() || history.is_excluded(now)
        });
    }

    /// Which nodes are avoided at this time, and how.
    pub fn avoided(&self, now: MonoMs) -> BTreeMap<NodeId, Avoid> {
        let avoided = self.nodes.iter().filter_map(|(node, history)| {
            let counts = |at: &&MonoMs| now.since(**at) <= FAILURE_WINDOW_MS;
            let failures = history.recent.iter().filter(counts).count() as u32;
            let retry_in_ms = history.excluded_until.map_or(0, |until| until.since(now));
            let is_avoided = failures > 0 || retry_in_ms > 0;
            is_avoided.then_some((*node, Avoid { failures, retry_in_ms }))
        });
        avoided.collect()
    }
}

impl History {
    fn forget(&mut self, now: MonoMs) {
        for times in [&mut self.recent, &mut self.collisions] {
            times.retain(|at| now.since(*at) <= FAILURE_WINDOW_MS);
        }
    }

    fn is_excluded(&self, now: MonoMs) -> bool {
        self.excluded_until.is_some_and(|until| until.since(now) > 0)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A failed unwrap is a failed test.

    use super::{Avoid, EXCLUSION_MS, EXCLUSION_MS_MAX, FAILURE_WINDOW_MS, Failures};
    use zlayer_core::time::MonoMs;

    #[test]
    fn a_failure_puts_a_node_last_and_is_forgotten_after_the_window() {
        let mut failures = Failures::default();
        failures.record(7, MonoMs(1_000));
        let avoided = failures.avoided(MonoMs(1_000 + FAILURE_WINDOW_MS));
        assert_eq!(avoided[&7], Avoid { failures: 1, retry_in_ms: 0 });
        assert!(failures.avoided(MonoMs(1_001 + FAILURE_WINDOW_MS)).is_empty());
    }

    #[test]
    fn port_collisions_count_in_batches_and_put_last_never_excludes() {
        let mut failures = Failures::default();
        let now = MonoMs(1_000);
        (0..9).for_each(|_| failures.record_collision(7, now));
        failures.forget(now);
        assert!(failures.avoided(now).is_empty());
        failures.record_collision(7, now);
        (0..9).for_each(|_| failures.put_last(7, now));
        assert_eq!(failures.avoided(now)[&7], Avoid { failures: 1, retry_in_ms: 0 });
    }

    #[test]
    fn five_failures_exclude_a_node_for_longer_each_time() {
        let mut failures = Failures::default();
        let mut now = MonoMs(0);
        let mut lengths = Vec::new();
        for failed in 0..10 {
            failures.record(7, now);
            let left = failures.avoided(now)[&7].retry_in_ms;
            assert_eq!(left > 0, failed >= 4);
            if left > 0 {
                lengths.push(left);
                let later = failures.clone();
                assert_eq!(later.avoided(now.plus(left - 1))[&7].retry_in_ms, 1);
            }
            now = now.plus(1_000);
        }
        assert_eq!(lengths[..3], [EXCLUSION_MS, 2 * EXCLUSION_MS, 4 * EXCLUSION_MS]);
        assert_eq!(*lengths.last().unwrap(), EXCLUSION_MS_MAX);
    }
}
