//! The trace of a world: a hash of all facts, and a buffer of the most recent facts.

use std::collections::VecDeque;

use zlayer_core::record::NodeId;

use crate::Ms;
use crate::fact::Fact;

/// Number of facts kept for a report: about a quarter of an hour with 10,000 workers.
const FACTS_KEPT: usize = 1 << 17;

/// Rolling hash and recent facts.
pub(crate) struct Trace {
    hash: u64,
    facts: u64,
    recent: VecDeque<(Ms, Fact)>,
}

impl Trace {
    pub(crate) fn new() -> Self {
        Self { hash: 0xcbf2_9ce4_8422_2325, facts: 0, recent: VecDeque::new() }
    }

    pub(crate) fn record(&mut self, at: Ms, fact: Fact) {
        self.facts += 1;
        for word in fact.hash_words().into_iter().chain([at]) {
            self.hash = (self.hash ^ word).wrapping_mul(0x9E37_79B9_7F4A_7C15);
            self.hash ^= self.hash >> 29;
        }
        // Ticks and audits would push out everything else.
        if matches!(fact, Fact::Ticked { decisions: 0 } | Fact::Audit) {
            return;
        }
        if self.recent.len() == FACTS_KEPT {
            self.recent.pop_front();
        }
        self.recent.push_back((at, fact));
    }

    /// Return the hash of all facts and their times.
    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    /// Return the number of facts so far.
    pub(crate) fn facts(&self) -> u64 {
        self.facts
    }

    /// Return the last `limit` facts about a node, or about any node if `node` is `None`; oldest
    /// first.
    pub(crate) fn last(&self, node: Option<NodeId>, limit: usize) -> Vec<(Ms, Fact)> {
        let is_relevant = |fact: &Fact| match (node, fact.node()) {
            (Some(node), Some(other)) => node == other,
            // A fact about the server concerns every node.
            (Some(_), None) => !matches!(fact, Fact::Ticked { .. }),
            (None, _) => true,
        };
        let mut last: Vec<_> = self
            .recent
            .iter()
            .rev()
            .filter(|(_, fact)| is_relevant(fact))
            .take(limit)
            .copied()
            .collect();
        last.reverse();
        last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_depends_on_values_times_and_order() {
        let hash = |facts: &[(Ms, Fact)]| {
            let mut trace = Trace::new();
            for &(at, fact) in facts {
                trace.record(at, fact);
            }
            trace.hash()
        };
        let a = (1, Fact::Enrolled { node: 1_000 });
        let b = (1, Fact::Removed { node: 1_000 });
        assert_eq!(hash(&[a, b]), hash(&[a, b]));
        assert_ne!(hash(&[a, b]), hash(&[b, a]));
        assert_ne!(hash(&[a]), hash(&[(2, a.1)]));
        assert_ne!(hash(&[a]), hash(&[(1, Fact::Enrolled { node: 1_001 })]));
    }

    #[test]
    fn the_last_facts_of_a_node_are_found_among_others() {
        let mut trace = Trace::new();
        for node in 1_000..1_010 {
            trace.record(node, Fact::Enrolled { node });
            trace.record(node, Fact::Ticked { decisions: 3 });
        }
        trace.record(2_000, Fact::Slept { ms: 5 });
        let times = |node, limit| -> Vec<_> {
            trace.last(node, limit).into_iter().map(|(at, _)| at).collect()
        };
        assert_eq!(times(Some(1_004), 9), [1_004, 2_000]);
        assert_eq!(times(None, 2), [1_009, 2_000]);
    }
}
