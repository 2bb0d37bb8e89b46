//! Model of the servers. Each applies the shared log to its own control state, and holds the
//! sessions of some workers.

use std::collections::BTreeSet;

use zlayer_core::command::{Command, Entry, Outcome};
use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_core::time::UnixMs;

use crate::Ms;

/// A server.
pub(super) struct Server {
    pub(super) state: State,
    pub(super) is_up: bool,
    /// Workers with a session on this server.
    pub(super) sessions: BTreeSet<NodeId>,
    /// Connected workers whose newest report has not been forwarded to the leader.
    pub(super) unsent: BTreeSet<NodeId>,
    /// Number of handshakes in the current step.
    pub(super) handshakes: u32,
    /// Number of log entries that this server has applied.
    applied: usize,
}

/// The entries that were committed since the workers enrolled.
pub(super) struct Log {
    /// Index and timestamp of the last entry before `entries`.
    base: (u64, UnixMs),
    entries: Vec<Entry>,
}

impl Log {
    /// Create an empty log that continues from a state.
    pub(super) fn after(state: &State) -> Self {
        Self { base: (state.entry_index(), state.stamp()), entries: Vec::new() }
    }

    pub(super) fn entries(&self) -> usize {
        self.entries.len()
    }

    /// Commit a command and apply it on the leader. The followers apply it in the next step.
    pub(super) fn commit(&mut self, now: Ms, leader: &mut Server, command: Command) -> Outcome {
        let entry = Entry { stamp_ms: UnixMs(self.base.1.0 + now), command };
        let outcome = leader.apply(self.base.0, &entry);
        self.entries.push(entry);
        outcome
    }
}

impl Server {
    pub(super) fn new(state: State) -> Self {
        Self {
            state,
            is_up: true,
            sessions: BTreeSet::new(),
            unsent: BTreeSet::new(),
            handshakes: 0,
            applied: 0,
        }
    }

    /// Apply the entries that this server is missing.
    pub(super) fn catch_up(&mut self, log: &Log) {
        for entry in &log.entries[self.applied..] {
            self.apply(log.base.0, entry);
        }
    }

    fn apply(&mut self, base: u64, entry: &Entry) -> Outcome {
        self.applied += 1;
        self.state.apply(base + self.applied as u64, entry)
    }

    /// Return the connected workers whose assignments have changed after this index.
    pub(super) fn assigned_after(&self, index: u64) -> Vec<NodeId> {
        match self.state.assigned_after(index) {
            Some(nodes) => nodes.into_iter().filter(|node| self.sessions.contains(node)).collect(),
            None => self.sessions.iter().copied().collect(),
        }
    }
}
