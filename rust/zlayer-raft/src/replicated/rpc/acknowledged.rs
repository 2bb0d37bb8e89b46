//! Tracks the entries that the other servers have acknowledged, to detect a server that loses them.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::replicated::rpc::refusal::PeerRefusal;
use crate::replicated::types::Vote;

/// Committed entries that a server has acknowledged: its id, and the index of the newest one. Leaders send these to
/// their followers, since any of them may lead next.
pub(crate) type CommittedUpTo = (u64, u64);

/// The acknowledgements of one server.
#[derive(Debug, Default)]
struct Acknowledged {
    /// This server's vote in the leadership in which `upto` was acknowledged.
    vote: Option<Vote>,
    /// Index of the newest entry that was durable on the server in that leadership.
    upto: u64,
    /// Index of the newest of the acknowledged entries that is committed: the server must have it in every leadership.
    committed: u64,
    /// An entry that the server acknowledged but no longer has.
    lost: Option<u64>,
}

/// The acknowledgements of the other servers, by node id. A server must keep the entries it acknowledged throughout
/// that leadership, and the committed ones for ever.
#[derive(Debug, Default)]
pub(crate) struct AcknowledgedEntries(Mutex<BTreeMap<u64, Acknowledged>>);

impl AcknowledgedEntries {
    fn all(&self) -> MutexGuard<'_, BTreeMap<u64, Acknowledged>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a server has all entries up to `upto`, in this server's leadership with this vote.
    pub(crate) fn note(&self, id: u64, vote: &Vote, upto: u64) {
        let mut all = self.all();
        let noted = all.entry(id).or_default();
        let before = if noted.vote == Some(*vote) { noted.upto } else { 0 };
        noted.vote = Some(*vote);
        noted.upto = before.max(upto);
    }

    /// Records the newest committed index of this server's leadership with this vote.
    pub(crate) fn note_committed(&self, vote: &Vote, index: u64) {
        for noted in self.all().values_mut().filter(|noted| noted.vote == Some(*vote)) {
            noted.committed = noted.committed.max(noted.upto.min(index));
        }
    }

    /// Merges the acknowledgements that the leader has reported for other servers.
    pub(crate) fn learn(&self, committed: &[CommittedUpTo]) {
        let mut all = self.all();
        for (id, index) in committed {
            let noted = all.entry(*id).or_default();
            noted.committed = noted.committed.max(*index);
        }
    }

    /// Returns the committed entries that the other servers have acknowledged, by node id.
    pub(crate) fn committed(&self) -> Vec<CommittedUpTo> {
        let all = self.all();
        let known = all.iter().map(|(id, noted)| (*id, noted.committed));
        known.filter(|(_, index)| *index > 0).collect()
    }

    /// Records that a server is missing the entry at this index. Returns the refusal if the server
    /// had acknowledged that entry.
    pub(crate) fn note_missing(&self, id: u64, vote: &Vote, index: u64) -> Option<PeerRefusal> {
        let mut all = self.all();
        let noted = all.get_mut(&id)?;
        let here = if noted.vote == Some(*vote) { noted.upto } else { 0 };
        let acknowledged = here.max(noted.committed);
        if index > acknowledged {
            return None;
        }
        noted.upto = acknowledged;
        noted.lost = Some(noted.lost.map_or(index, |lost| lost.min(index)));
        drop(all);
        self.lost(id)
    }

    /// Returns the refusal of a server that has lost entries which it acknowledged.
    pub(crate) fn lost(&self, id: u64) -> Option<PeerRefusal> {
        let all = self.all();
        let noted = all.get(&id)?;
        let (before, acknowledged) = (noted.lost?, noted.upto.max(noted.committed));
        Some(PeerRefusal::LostEntries { id, before, acknowledged })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn votes() -> [Vote; 2] {
        [Vote::new_committed(1, 1), Vote::new_committed(2, 1)]
    }

    #[test]
    fn what_was_acknowledged_counts_within_the_leadership() {
        let [before, now] = votes();
        let known = AcknowledgedEntries::default();
        known.note(2, &before, 10);
        assert_eq!(known.note_missing(2, &before, 11), None);
        // A later leader may have replaced uncommitted entries.
        assert_eq!(known.note_missing(2, &now, 10), None);
        assert_eq!(known.lost(2), None);
        assert!(known.note_missing(2, &before, 10).is_some());
        assert!(known.lost(2).is_some());
    }

    #[test]
    fn what_is_committed_of_it_counts_in_every_leadership() {
        let [before, now] = votes();
        let known = AcknowledgedEntries::default();
        known.note(2, &before, 10);
        known.note_committed(&before, 8);
        // This commit is from another leadership, which may have different entries at the same
        // index.
        known.note_committed(&now, 10);
        known.note(2, &now, 1);
        assert_eq!(known.committed(), [(2, 8)]);
        assert_eq!(known.note_missing(2, &now, 9), None);
        let expected = PeerRefusal::LostEntries { id: 2, before: 8, acknowledged: 8 };
        assert_eq!(known.note_missing(2, &now, 8), Some(expected.clone()));
        assert_eq!(known.lost(2), Some(expected));
    }

    #[test]
    fn a_follower_knows_what_its_leader_knew() {
        let [before, now] = votes();
        let (leader, follower) = (AcknowledgedEntries::default(), AcknowledgedEntries::default());
        leader.note(3, &before, 10);
        leader.note_committed(&before, 10);
        follower.learn(&leader.committed());
        assert!(follower.note_missing(3, &now, 7).is_some());
    }
}
