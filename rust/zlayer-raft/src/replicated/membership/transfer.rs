//! Transfer of the leadership to another voter.
//!
//! Once a transfer begins, the leader accepts no proposals, and the successor has one election timeout to get the rest
//! of the log. If that fails, there is no leader until an election. So a transfer begins only when the successor is
//! known to be ready.

use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep};

use crate::peer::Peer;
use crate::replicated::engine::Engine;
use crate::replicated::membership::change::{Changed, POLL_INTERVAL};
use crate::replicated::membership::error::MembershipError;

/// How long to wait for the next leader, in election timeouts: enough for a failed transfer and two elections.
const OUTCOME_TIMEOUTS: u32 = 8;

impl Engine {
    /// Transfers the leadership to a voter. If a different server is elected, the error names it as
    /// the leader.
    pub(crate) async fn transfer(&self, to: u64) -> Changed<()> {
        let _changing = self.changing.lock().await;
        let term = self.confirm_leadership().await?.term;
        self.refresh_members().await?;
        let members = self.peer_client.membership.read().members.clone();
        let Some(peer) = members.peers.get(&to).filter(|_| members.voters.contains(&to)) else {
            return Err(MembershipError::NoVoter { id: to });
        };
        if to == self.peer_client.id {
            return Ok(());
        }
        self.await_answer(to, peer).await?;
        // Entries use a separate connection, which may still be down: a small lag does not prove that replication
        // works.
        let newest = self.raft.metrics().borrow_watched().last_log_index;
        self.await_caught_up(to, newest).await?;
        let triggered = self.raft.trigger().transfer_leader(to).await;
        triggered.map_err(|error| MembershipError::stopped(&error))?;
        match self.leader_after(term).await {
            Some(leader) if leader == to => Ok(()),
            Some(leader) => Err(MembershipError::NotLeader { leader }),
            None => Err(MembershipError::Unknown { why: format!("server {to} does not lead yet") }),
        }
    }

    /// Waits until a server responds. There may be no connection yet to a server that has just
    /// restarted.
    async fn await_answer(&self, id: u64, peer: &Peer) -> Changed<()> {
        let deadline = Instant::now() + self.timers.propose / 2;
        let target = self.peer_client.target(id, peer);
        while let Err(error) = self.hello(id, peer).await {
            if Instant::now() >= deadline || self.peer_client.transport.is_gone(&target).await {
                return Err(error);
            }
            sleep(self.timers.heartbeat).await;
        }
        Ok(())
    }

    /// Waits for the leader of a later term; `None` if none is known in time.
    async fn leader_after(&self, term: u64) -> Option<u64> {
        let deadline = Instant::now() + OUTCOME_TIMEOUTS * self.timers.election_max;
        loop {
            let leader = {
                let metrics = self.raft.metrics();
                let metrics = metrics.borrow_watched();
                metrics.current_leader.filter(|_| metrics.current_term > term)
            };
            if leader.is_some() || Instant::now() >= deadline {
                return leader;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
