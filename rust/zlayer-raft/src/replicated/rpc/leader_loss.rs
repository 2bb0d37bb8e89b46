//! Triggers an election immediately when the leader's process has died.
//!
//! A killed process leaves a trace: the kernel ends its connections, and refuses new ones. A
//! follower that sees both needs no timeout. It drops the leader's lease, which would keep it from
//! voting for another server, and starts a pre-vote. Every other server runs the same check before
//! it responds, so a single server with a wrong view changes nothing.
//!
//! A follower checks when the leader's stream of entries or heartbeats ends. An idle leader of 0.5.0 may have no such
//! stream, so it also checks when a heartbeat is overdue.

use std::sync::Arc;
use std::time::Duration;

use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::peer_client::PeerClient;
use crate::replicated::state_machine::adapter::StateMachine;
use crate::replicated::types::{Types, Vote};

/// Pauses between checks whether the process is gone: its connections may end a moment before it stops listening.
const CHECKS_MS: [u64; 3] = [2, 10, 40];

/// Time between the first pre-votes of two followers, so that they do not compete as candidates. An election takes
/// less, unless a disk is slow.
const TURN: Duration = Duration::from_millis(40);

/// Pre-votes of one follower after one check.
const ROUNDS: usize = 4;

/// Checks whether the process of the leader is gone.
#[derive(Clone)]
pub(crate) struct LeaderWatch {
    pub(crate) raft: Raft<Types, StateMachine>,
    pub(crate) peer_client: Arc<PeerClient>,
    /// Held by the running check, so that only one runs at a time.
    pub(crate) checking: Arc<Mutex<()>>,
}

/// Triggers a check of the leader's process when its stream of entries ends.
pub(crate) struct EntriesWatch {
    pub(crate) leader_watch: LeaderWatch,
    /// The engine's own runtime: the stream may end on another one.
    pub(crate) runtime: Handle,
    /// Id of the server that sends the entries.
    pub(crate) from: u64,
}

impl Drop for EntriesWatch {
    fn drop(&mut self) {
        if self.leader_watch.leader().is_some_and(|vote| leader_of(&vote) == self.from) {
            self.leader_watch.check(&self.runtime);
        }
    }
}

fn leader_of(vote: &Vote) -> u64 {
    vote.leader_id.node_id
}

impl LeaderWatch {
    /// Start to check the leader's process, and to replace it if it is gone, unless a check is already running.
    pub(crate) fn check(&self, runtime: &Handle) {
        let Some(vote) = self.leader() else { return };
        let Ok(checking) = Arc::clone(&self.checking).try_lock_owned() else { return };
        let watch = self.clone();
        runtime.spawn(async move {
            watch.replace_if_gone(vote).await;
            drop(checking);
        });
    }

    /// Return the vote of the current leader, if that is another server.
    fn leader(&self) -> Option<Vote> {
        let vote = self.raft.server_metrics().borrow_watched().vote;
        (vote.committed && leader_of(&vote) != self.peer_client.id).then_some(vote)
    }

    /// Drop the leader's lease if its process is gone; return whether it is gone.
    async fn drop_lease_if_gone(&self, vote: Vote) -> bool {
        let leader = leader_of(&vote);
        let membership = self.peer_client.membership.read();
        let Some(peer) = membership.members.peers.get(&leader) else { return false };
        let target = self.peer_client.target(leader, peer);
        if !self.peer_client.transport.is_gone(&target).await {
            return false;
        }
        // A transfer from the leader to itself drops the lease, and has no other effect.
        let request = TransferLeaderRequest::new(vote, leader, None);
        self.raft.handle_transfer_leader(request).await.is_ok()
    }

    /// Check the leader's process before answering a pre-vote, so that a dead leader's lease does not reject it.
    pub(crate) async fn check_for(&self, candidate: u64) {
        if let Some(vote) = self.leader().filter(|vote| leader_of(vote) != candidate) {
            self.drop_lease_if_gone(vote).await;
        }
    }

    /// Start an election if the process of the leader with this vote is gone.
    async fn replace_if_gone(self, vote: Vote) {
        let membership = self.peer_client.membership.read();
        let mut others = membership.members.voters.iter().filter(|id| **id != leader_of(&vote));
        let Some(turn) = others.position(|id| *id == self.peer_client.id) else { return };
        let mut pauses = CHECKS_MS.into_iter();
        while !self.drop_lease_if_gone(vote).await {
            let Some(pause) = pauses.next() else { return };
            sleep(Duration::from_millis(pause)).await;
        }
        tracing::info!(leader = leader_of(&vote), "the leader's process is gone");
        sleep(TURN * u32::try_from(turn).unwrap_or(u32::MAX)).await;
        for _ in 0..ROUNDS {
            // Stop if another server was elected, or is a candidate.
            if self.leader() != Some(vote) || self.raft.trigger().elect(true).await.is_err() {
                return;
            }
            sleep(TURN).await;
        }
    }
}
