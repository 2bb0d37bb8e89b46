//! Linearizable reads, on the leader and on any other server.

use std::sync::atomic::Ordering;
use std::sync::{MutexGuard, PoisonError};

use openraft::ReadPolicy;
use openraft::errors::RaftError;

use crate::error::ProposeError;
use crate::replicated::engine::Engine;
use crate::replicated::leader_hint::leader_of;
use crate::replicated::rpc::messages;
use crate::replicated::rpc::transport::RequestKind;

impl Engine {
    /// Confirms that this server leads, and waits until all committed entries are applied.
    pub(crate) async fn confirm(&self) -> Result<(), ProposeError> {
        let result = self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await;
        let linearizer = result.map_err(|error| match error {
            RaftError::APIError(error) => ProposeError::not_leader(leader_of(&error)),
            RaftError::Fatal(error) => ProposeError::stopped(&error),
        })?;
        let limit = Some(self.timers.propose);
        match linearizer.try_await_ready(&self.raft, limit).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(ProposeError::NoLeader),
            Err(error) => Err(ProposeError::stopped(&error)),
        }
    }

    /// Whether this server leads as the only voter, so that a read needs no barrier. It applies each write before it
    /// acknowledges it, and no other server can lead until this one has appended another membership.
    pub(crate) fn leads_alone(&self) -> bool {
        *self.alone_at() == Some(self.store.membership_changes())
            && !self.is_closing.load(Ordering::Acquire)
            && self.failure().is_none()
    }

    fn alone_at(&self) -> MutexGuard<'_, Option<u64>> {
        self.alone_at.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// As [`Engine::confirm`], and finds out whether [`Engine::leads_alone`] holds from now on.
    async fn confirm_and_check_alone(&self) -> Result<(), ProposeError> {
        let id = self.peer_client.id;
        let changes = self.store.membership_changes();
        self.confirm().await?;
        // The view of the members may lag, so only openraft's state can decide.
        if self.peer_client.membership.is_sole_voter(id) && !self.leads_alone() {
            let is_alone = self.raft.with_raft_state(move |state| {
                let newest = state.membership_state.effective();
                let is_committed = newest.log_id() == state.membership_state.committed().log_id();
                is_committed && newest.voter_ids().eq([id])
            });
            if matches!(is_alone.await, Ok(true)) {
                *self.alone_at() = Some(changes);
            }
        }
        Ok(())
    }

    /// Waits until this server has applied every write that was acknowledged before the call,
    /// whichever server leads.
    pub(crate) async fn read_barrier(&self) -> Result<(), ProposeError> {
        let leader = match self.confirm_and_check_alone().await {
            Err(ProposeError::NotLeader { leader }) => leader,
            confirmed => return confirmed,
        };
        let Some(peer) = self.peer_client.membership.peer(leader) else {
            return Err(ProposeError::NoLeader);
        };
        let empty_body = |_: &mut _| Ok(());
        let deadline = self.timers.propose;
        let to = (leader, &peer);
        let response = self
            .peer_client
            .request(to, RequestKind::ReadIndex, empty_body, messages::get_read_index, deadline)
            .await;
        let index = match response {
            Ok(Ok(log_id)) => log_id.index,
            Ok(Err(leader)) => return Err(ProposeError::not_leader(leader)),
            Err(error) => {
                tracing::debug!(%error, leader, "the leader did not say how far to read");
                return Err(ProposeError::NoLeader);
            }
        };
        let waited = self.raft.wait(Some(deadline));
        match waited.applied_index_at_least(Some(index), "a read").await {
            Ok(_) => Ok(()),
            Err(_) => Err(ProposeError::NoLeader),
        }
    }
}
