//! The membership as this server knows it now: the newest in its log, committed or not.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError, RwLock};

use openraft::Raft;
use openraft::errors::Fatal;

use super::state_machine::adapter::StateMachine;
use super::types::{LogId, StoredMembership, Types};
use crate::peer::Peer;

/// The members of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members {
    /// Ids of the servers that vote.
    pub voters: BTreeSet<u64>,
    /// All servers by id. Those that do not vote are learners.
    pub peers: BTreeMap<u64, Peer>,
    /// Whether a change of voters is in progress. The leader finishes it automatically.
    pub is_changing: bool,
}

impl Members {
    /// Returns the ids of the servers that replicate the log but do not vote.
    pub fn learners(&self) -> impl Iterator<Item = u64> {
        self.peers.keys().copied().filter(|id| !self.voters.contains(id))
    }
}

/// Returns the size of a majority among `voters` voters.
pub(crate) fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct KnownMembership {
    /// Position of the membership's entry; `None` before there is a membership.
    pub(crate) at: Option<LogId>,
    pub(crate) members: Members,
    /// Sets of voters: one, or the old and the new one during a joint change.
    pub(crate) configs: Vec<BTreeSet<u64>>,
    pub(crate) is_committed: bool,
}

impl KnownMembership {
    /// Returns whether this view matches `newest`, including whether it is committed.
    pub(crate) fn matches(&self, newest: &StoredMembership, committed: &StoredMembership) -> bool {
        let is_committed = newest.log_id() == committed.log_id();
        self.at == *newest.log_id() && self.is_committed == is_committed
    }
}

/// The newest membership, for any task to read.
#[derive(Debug, Default)]
pub(crate) struct MembershipView(RwLock<Arc<KnownMembership>>);

impl MembershipView {
    pub(crate) fn read(&self) -> Arc<KnownMembership> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Stores openraft's newest membership, and whether it is committed.
    fn store(&self, newest: &StoredMembership, committed: &StoredMembership) {
        let configs = newest.get_joint_config().clone();
        // A change of one voter is a single entry, without a joint membership.
        let is_uncommitted_change =
            committed.log_id().is_some() && configs != *committed.get_joint_config();
        let known = KnownMembership {
            at: *newest.log_id(),
            members: Members {
                voters: newest.voter_ids().collect(),
                peers: newest.nodes().map(|(id, peer)| (*id, peer.clone())).collect(),
                is_changing: configs.len() > 1 || is_uncommitted_change,
            },
            configs,
            is_committed: newest.log_id() == committed.log_id(),
        };
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(known);
    }

    /// Updates the view from openraft's current state. Concurrent updates are applied in the order
    /// of that state.
    pub(crate) async fn refresh(
        self: &Arc<Self>,
        raft: &Raft<Types, StateMachine>,
    ) -> Result<(), Fatal<Types>> {
        let membership = Arc::clone(self);
        raft.with_raft_state(move |state| {
            let members = &state.membership_state;
            membership.store(members.effective(), members.committed());
        })
        .await
    }

    /// Returns whether the server is the only voter.
    pub(crate) fn is_sole_voter(&self, id: u64) -> bool {
        let voters = &self.read().members.voters;
        voters.len() == 1 && voters.contains(&id)
    }

    pub(crate) fn peer(&self, id: u64) -> Option<Peer> {
        self.read().members.peers.get(&id).cloned()
    }
}
