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
    pub(crate) fn record(&self, id: u64, vote: &Vote, upto: u64) {
        let mut servers = self.all();
        let server = servers.entry(id).or_default();
        let before = if server.vote == Some(*vote) { server.upto } else { 0 };
        server.vote = Some(*vote);
        server.upto = before.max(upto);
    }

    /// Records the newest committed index of this server's leadership with this vote.
    pub(crate) fn record_committed(&self, vote: &Vote, index: u64) {
        for server in self.all().values_mut().filter(|server| server.vote == Some(*vote)) {
            server.committed = server.committed.max(server.upto.min(index));
        }
    }

    /// Merges the acknowledgements that the leader has reported for other servers.
    pub(crate) fn learn(&self, committed: &[CommittedUpTo]) {
        let mut servers = self.all();
        for (id, index) in committed {
            let server = servers.entry(*id).or_default();
            server.committed = server.committed.max(*index);
        }
    }

    /// Returns the committed entries that the other servers have acknowledged, by node id.
    pub(crate) fn committed(&self) -> Vec<CommittedUpTo> {
        let servers = self.all();
        let acknowledged = servers.iter().map(|(id, server)| (*id, server.committed));
        acknowledged.filter(|(_, index)| *index > 0).collect()
    }

    /// Records that a server is missing the entry at this index. Returns the refusal if the server
    /// had acknowledged that entry.
    pub(crate) fn record_missing(&self, id: u64, vote: &Vote, index: u64) -> Option<PeerRefusal> {
        let mut servers = self.all();
        let server = servers.get_mut(&id)?;
        let in_this_term = if server.vote == Some(*vote) { server.upto } else { 0 };
        let acknowledged = in_this_term.max(server.committed);
        if index > acknowledged {
            return None;
        }
        server.upto = acknowledged;
        server.lost = Some(server.lost.map_or(index, |lost| lost.min(index)));
        drop(servers);
        self.lost(id)
    }

    /// Returns the refusal of a server that has lost entries which it acknowledged.
    pub(crate) fn lost(&self, id: u64) -> Option<PeerRefusal> {
        let servers = self.all();
        let server = servers.get(&id)?;
        let before = server.lost?;
        let acknowledged = server.upto.max(server.committed);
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
    fn an_acknowledgement_binds_only_within_its_leadership() {
        let [before, now] = votes();
        let acknowledged = AcknowledgedEntries::default();
        acknowledged.record(2, &before, 10);
        assert_eq!(acknowledged.record_missing(2, &before, 11), None);
        // A later leader may have replaced uncommitted entries.
        assert_eq!(acknowledged.record_missing(2, &now, 10), None);
        assert_eq!(acknowledged.lost(2), None);
        assert!(acknowledged.record_missing(2, &before, 10).is_some());
        assert!(acknowledged.lost(2).is_some());
    }

    #[test]
    fn a_committed_acknowledgement_binds_in_every_leadership() {
        let [before, now] = votes();
        let acknowledged = AcknowledgedEntries::default();
        acknowledged.record(2, &before, 10);
        acknowledged.record_committed(&before, 8);
        // This commit is from another leadership, which may have different entries at the same
        // index.
        acknowledged.record_committed(&now, 10);
        acknowledged.record(2, &now, 1);
        assert_eq!(acknowledged.committed(), [(2, 8)]);
        assert_eq!(acknowledged.record_missing(2, &now, 9), None);
        let expected = PeerRefusal::LostEntries { id: 2, before: 8, acknowledged: 8 };
        assert_eq!(acknowledged.record_missing(2, &now, 8), Some(expected.clone()));
        assert_eq!(acknowledged.lost(2), Some(expected));
    }

    #[test]
    fn a_follower_learns_the_acknowledgements_from_its_leader() {
        let [before, now] = votes();
        let leader = AcknowledgedEntries::default();
        let follower = AcknowledgedEntries::default();
        leader.record(3, &before, 10);
        leader.record_committed(&before, 10);
        follower.learn(&leader.committed());
        assert!(follower.record_missing(3, &now, 7).is_some());
    }
}
