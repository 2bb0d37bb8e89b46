//! Checks before a change of voters that a quorum would still respond afterwards.

use std::collections::BTreeSet;

use futures_util::future::join_all;

use crate::replicated::engine::Engine;
use crate::replicated::membership::error::MembershipError;
use crate::replicated::membership_view::majority;

impl Engine {
    /// Sends Hello to the servers concurrently, and returns those that do not respond. This server always counts as
    /// responding.
    pub(crate) async fn silent_among(&self, ids: &BTreeSet<u64>) -> BTreeSet<u64> {
        let membership = self.peer_client.membership.read();
        let others = ids.iter().filter(|id| **id != self.peer_client.id);
        let requests = others.map(|id| {
            let peer = membership.members.peers.get(id).cloned().unwrap_or_default();
            async move { self.hello(*id, &peer).await.err().map(|_| *id) }
        });
        join_all(requests).await.into_iter().flatten().collect()
    }

    /// Checks that a change to these voters could be committed, and that a majority would be left to commit what follows.
    ///
    /// A change needs a majority of both the old and the new voters. Without either, the cluster
    /// could neither finish the change nor revert it.
    pub(crate) async fn check_quorum(&self, after: &BTreeSet<u64>) -> Result<(), MembershipError> {
        let before = self.peer_client.membership.read().members.voters.clone();
        let silent = self.silent_among(&before.union(after).copied().collect()).await;
        for voters in [after, &before] {
            let answering = voters.difference(&silent).count();
            if answering < majority(voters.len()) {
                let silent = voters.intersection(&silent).copied().collect();
                return Err(MembershipError::TooFewAnswer { voters: voters.clone(), silent });
            }
        }
        Ok(())
    }

    /// Returns the error that explains a missing leader, if the cause is that too few voters
    /// respond to this server.
    pub(crate) async fn why_no_quorum(&self) -> Option<MembershipError> {
        let voters = self.peer_client.membership.read().members.voters.clone();
        if voters.len() < 2 || !voters.contains(&self.peer_client.id) {
            return None;
        }
        let silent = self.silent_among(&voters).await;
        // The members reject a removed server, which says nothing about their quorum.
        if self.peer_client.is_retired() {
            return None;
        }
        let answering = voters.len() - silent.len();
        (answering < majority(voters.len())).then_some(MembershipError::NoQuorum { voters, silent })
    }
}
