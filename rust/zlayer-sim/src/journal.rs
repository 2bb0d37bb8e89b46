//! Model of a single voter's control log. Entries become durable in order, each after its latency,
//! and are then applied to the real [`State`]. A new process replays them, and must reach the same
//! state.

use std::collections::VecDeque;

use zlayer_core::command::{Command, Entry, Outcome, Transition};
use zlayer_core::record::{CertificateRecord, Labels, Liveness, NodeId, Profile, Reason};
use zlayer_core::state::State;
use zlayer_core::time::UnixMs;

use crate::Ms;

/// Start of the wall clock, Unix milliseconds: 2025-01-01.
pub(crate) const EPOCH_MS: u64 = 1_735_689_600_000;
/// Number of entries after which a new snapshot is taken.
const TAIL_MAX: usize = 2_000;

/// Receiver of a proposal's outcome.
#[derive(Debug, Clone)]
pub(crate) enum Waiter {
    /// The engine waits for these transitions. `answered` is false if the response is lost.
    Engine { items: Vec<Transition>, answered: bool },
    /// Nobody waits.
    Nobody,
}

/// A proposal that is not durable yet.
pub(crate) struct Proposal {
    pub(crate) durable_at: Ms,
    pub(crate) command: Command,
    pub(crate) waiter: Waiter,
}

/// The log and the state that results from it.
pub(crate) struct Journal {
    state: State,
    index: u64,
    /// Snapshot that a new process starts from.
    saved: State,
    /// Entries after `saved`.
    tail: Vec<(u64, Entry)>,
    pending: VecDeque<Proposal>,
    /// Number of tokens created so far, used for their ids.
    tokens: u64,
    /// Offset of the server's wall clock. No lease depends on it.
    pub(crate) clock_off_ms: i64,
    /// Planted bug: one acknowledged entry in fifty is lost.
    pub(crate) loses_entries: bool,
    has_lost_entries: bool,
}

impl Journal {
    pub(crate) fn new() -> Self {
        let state = State::new("zl-sim".into());
        Self {
            saved: state.clone(),
            state,
            index: 0,
            tail: Vec::new(),
            pending: VecDeque::new(),
            tokens: 0,
            clock_off_ms: 0,
            loses_entries: false,
            has_lost_entries: false,
        }
    }

    pub(crate) fn state(&self) -> &State {
        &self.state
    }

    /// Return the number of entries so far.
    pub(crate) fn entries(&self) -> u64 {
        self.index
    }

    /// Queue a command. Returns the time at which it becomes durable: `durable_at`, but never
    /// before the previous proposal.
    pub(crate) fn propose(&mut self, durable_at: Ms, command: Command, waiter: Waiter) -> Ms {
        let previous_at = self.pending.back().map_or(0, |proposal| proposal.durable_at);
        let durable_at = durable_at.max(previous_at);
        self.pending.push_back(Proposal { durable_at, command, waiter });
        durable_at
    }

    /// Make the oldest proposal durable and apply it.
    pub(crate) fn commit(&mut self, now: Ms) -> Option<(Command, Waiter, Outcome)> {
        let Proposal { command, waiter, .. } = self.pending.pop_front()?;
        let outcome = self.apply(now, command.clone());
        Some((command, waiter, outcome))
    }

    /// Apply a command immediately.
    pub(crate) fn apply(&mut self, now: Ms, command: Command) -> Outcome {
        let stamp_ms = UnixMs((EPOCH_MS + now).saturating_add_signed(self.clock_off_ms));
        let entry = Entry { stamp_ms, command };
        self.index += 1;
        let outcome = self.state.apply(self.index, &entry);
        if self.loses_entries && self.index.is_multiple_of(50) {
            self.has_lost_entries = true;
        } else {
            self.tail.push((self.index, entry));
        }
        if self.tail.len() > TAIL_MAX && !self.has_lost_entries {
            self.save();
        }
        outcome
    }

    /// Set the liveness of a node; return whether that changed it.
    pub(crate) fn set_liveness(&mut self, now: Ms, node_id: NodeId, to: Liveness) -> bool {
        transition(&self.state, node_id, to).map(|command| self.apply(now, command)).is_some()
    }

    fn save(&mut self) {
        self.saved = self.state.clone();
        self.tail.clear();
    }

    /// Kill the process. The first `survives` pending proposals become durable, and the rest are
    /// lost.
    pub(crate) fn crash(&mut self, now: Ms, survives: usize) {
        for _ in 0..survives.min(self.pending.len()) {
            self.commit(now);
        }
        self.pending.clear();
    }

    /// Return the number of proposals that are not durable yet.
    pub(crate) fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Planted bug: lose the last entries, which were acknowledged.
    pub(crate) fn lose(&mut self, entries: usize) {
        self.tail.truncate(self.tail.len().saturating_sub(entries));
        self.state = self.saved.clone();
        for (index, entry) in &self.tail {
            self.state.apply(*index, entry);
        }
        self.index = self.tail.last().map_or(self.index, |(index, _)| *index);
    }

    /// Replay the log, as a new process does.
    ///
    /// # Errors
    /// Returns an error if the replayed state differs from that of the old process.
    pub(crate) fn recover(&mut self) -> Result<(), String> {
        let mut replayed = self.saved.clone();
        for (index, entry) in &self.tail {
            replayed.apply(*index, entry);
        }
        if replayed.hash() != self.state.hash() || replayed.revision() != self.state.revision() {
            let old = self.state.revision();
            let new = replayed.revision();
            return Err(format!(
                "reading the log again gives another state (events: {new}, were {old})"
            ));
        }
        replayed.check_invariants();
        self.state = replayed;
        self.save();
        Ok(())
    }

    /// Start a new log from this state, as a restore does.
    pub(crate) fn begin_with(&mut self, state: State) {
        state.check_invariants();
        self.index = state.applied_index();
        self.state = state;
        self.save();
    }

    /// Return the id of a new token that admits `uses` workers, and the command that creates it.
    pub(crate) fn token(&mut self, uses: u32) -> (String, Command) {
        self.tokens += 1;
        let jti = format!("{:032x}", self.tokens);
        let command = Command::CreateToken {
            jti: jti.clone(),
            name: String::new(),
            expires_ms: UnixMs(self.state.stamp().0.max(EPOCH_MS) + 20 * 3_600_000),
            role: zlayer_core::record::TokenRole::Worker,
            uses_max: uses.max(1),
            labels: Labels::new(),
            labels_allowed: Vec::new(),
            grants: Vec::new(),
        };
        (jti, command)
    }

    pub(crate) fn redeem(jti: &str, key: u64) -> Command {
        Command::Redeem {
            jti: jti.into(),
            name: String::new(),
            labels: Labels::new(),
            profile: Profile::default(),
            certificate: CertificateRecord {
                serial: format!("{key:x}"),
                key_hash: format!("{key:064x}"),
                not_after_ms: UnixMs(EPOCH_MS + 30 * 24 * 3_600_000),
            },
        }
    }

    /// Enrol one worker immediately. Returns its id.
    pub(crate) fn enrol(&mut self, now: Ms, jti: &str, key: u64) -> Option<NodeId> {
        match self.apply(now, Self::redeem(jti, key)) {
            Outcome::Redeemed { node_id, .. } => Some(node_id),
            _ => None,
        }
    }
}

/// Return the command that sets the liveness of a node; none if that would change nothing.
pub(crate) fn transition(state: &State, node_id: NodeId, to: Liveness) -> Option<Command> {
    let node = state.node(node_id).filter(|node| node.liveness != to)?;
    let reason = match to {
        Liveness::Ready => Reason::SessionOpened,
        Liveness::Suspect => Reason::ConnectionLost,
        Liveness::Left => Reason::Leaving,
        Liveness::Unreachable => Reason::LeaseExpired,
    };
    let item = Transition {
        node_id,
        epoch: node.epoch,
        to,
        reason,
        incarnation: 0,
        ttl_ms: 0,
        detail: String::new(),
        folded: 0,
        closed_by_peer: false,
    };
    Some(Command::Transition { items: vec![item] })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;

    fn journal() -> (Journal, String) {
        let mut journal = Journal::new();
        let (jti, command) = journal.token(9);
        assert_eq!(journal.apply(5, command), Outcome::Done);
        (journal, jti)
    }

    #[test]
    fn replay_restores_the_applied_state() {
        let (mut journal, jti) = journal();
        assert_eq!(journal.enrol(10, &jti, 77), Some(1_000));
        let hash = journal.state().hash();
        journal.recover().unwrap();
        assert_eq!(journal.state().hash(), hash);
        assert_eq!(journal.enrol(11, &jti, 78), Some(1_001));
    }

    #[test]
    fn replay_reports_a_lost_entry() {
        let (mut journal, jti) = journal();
        journal.loses_entries = true;
        for key in 0..60 {
            journal.enrol(10 + key, &jti, key);
        }
        assert!(journal.recover().unwrap_err().contains("another state"));
    }

    #[test]
    fn a_crash_keeps_the_first_proposals_and_their_order() {
        let (mut journal, jti) = journal();
        for key in 0..3 {
            journal.propose(100 - key, Journal::redeem(&jti, key), Waiter::Nobody);
        }
        assert_eq!(journal.pending(), 3);
        journal.crash(50, 2);
        assert_eq!((journal.pending(), journal.state().node_count()), (0, 2));
    }
}
