//! The server's proposals to the log, and the handling of their outcomes.

use zlayer_core::command::{Command, Outcome, Transition};
use zlayer_core::liveness::Event;
use zlayer_core::record::Liveness;

use super::{SimEvent, World};
use crate::Ms;
use crate::fact::Fact;
use crate::journal::Waiter;

/// Usual range of a commit's latency.
const COMMIT_MS: (Ms, Ms) = (1, 8);
/// Maximum number of transitions in one command, as in the ticker of `zlayer-server`.
const BATCH_MAX: usize = 1_000;

impl World {
    /// Propose the waiting transitions, one batch at a time. The next batch accumulates while the
    /// current one is written.
    pub(super) fn propose_waiting(&mut self) {
        while !self.server.in_flight && !self.server.waiting.is_empty() && self.server.is_up() {
            let count = self.server.waiting.len().min(BATCH_MAX);
            let items: Vec<_> = self.server.waiting.drain(..count).collect();
            if self.now < self.server.overloaded_until {
                self.answer(&items, &vec![None; items.len()]);
                continue;
            }
            let answered = !std::mem::take(&mut self.server.loses_answer);
            self.server.in_flight = true;
            let command =
                Command::transition_at(self.journal.state().feature_level(), items.clone());
            self.propose(command, Waiter::Engine { items, answered });
        }
    }

    /// Propose a command, and schedule the time at which it becomes durable.
    pub(super) fn propose(&mut self, command: Command, waiter: Waiter) {
        let mut ms = self.rng.server.between(COMMIT_MS.0, COMMIT_MS.1);
        if self.now < self.server.disk_slow_until {
            ms = self.rng.server.between(100, self.server.commit_ms_max.max(100));
        }
        let at = self.journal.propose(self.now + ms, command, waiter);
        if at > self.now + 2 * COMMIT_MS.1 {
            self.record(Fact::Busy { until: at });
        }
        let boot = self.server.boots;
        self.queue.push(at, SimEvent::Durable { boot });
    }

    /// Apply and answer the oldest proposal, which is durable now.
    pub(super) fn durable(&mut self) {
        let Some((command, waiter, outcome)) = self.journal.commit(self.now) else { return };
        if let (Waiter::Engine { items, answered }, Outcome::Transitioned { epochs }) =
            (waiter, &outcome)
        {
            self.server.in_flight = false;
            self.record_transitions(&items, epochs);
            if answered {
                self.answer(&items, epochs);
            } else {
                self.answer(&items, &vec![None; items.len()]);
            }
        }
        self.follow(&command, &outcome);
        self.propose_waiting();
    }

    /// Record a fact for each transition that was committed.
    pub(super) fn record_transitions(&mut self, items: &[Transition], epochs: &[Option<u64>]) {
        for (item, _) in items.iter().zip(epochs).filter(|(_, epoch)| epoch.is_some()) {
            self.record(Fact::Recorded { node: item.node_id, liveness: item.to });
        }
    }

    /// Pass the outcome of its proposals to the engine.
    fn answer(&mut self, items: &[Transition], epochs: &[Option<u64>]) {
        for (item, &epoch) in items.iter().zip(epochs) {
            let node = item.node_id;
            if item.to == Liveness::Left && epoch.is_some() {
                self.acknowledge_leave(node);
            }
            self.record(Fact::Answered { node, committed: epoch.is_some() });
            self.feed_engine([Event::Committed { node, epoch }]);
        }
    }

    /// Act on the events of the control state, as the server does.
    fn follow(&mut self, command: &Command, outcome: &Outcome) {
        match (command, outcome) {
            (_, &Outcome::Redeemed { node_id: node, .. }) => self.on_enrolled(node),
            (&Command::RemoveNode { node_id: node, .. }, Outcome::Done) => {
                self.record(Fact::Removed { node });
                self.feed_engine([Event::Removed { node }]);
            }
            _ => {}
        }
    }
}
