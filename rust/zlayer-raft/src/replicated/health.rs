//! Health of a running engine.

use std::sync::atomic::Ordering;

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant, ServerState};

use crate::log_health::{LogHealth, PeerHealth, Role};
use crate::replicated::engine::Engine;

impl Engine {
    /// Returns the health of the engine.
    pub(crate) fn health(&self) -> LogHealth {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let stats = self.wal.stats();
        let stopped = self.failure();
        let refused = self.peer_client.refused();
        let membership = self.peer_client.membership.read();
        let log_index = metrics.last_log_index.unwrap_or(0);
        let others = membership.members.peers.iter().filter(|(id, _)| **id != metrics.id);
        let peers = others.map(|(id, peer)| {
            let matched = metrics.replication.as_ref().and_then(|by_id| by_id.get(id).copied());
            let matched = matched.flatten().map_or(0, |id| id.index);
            let acked = metrics.heartbeat.as_ref().and_then(|by_id| by_id.get(id).copied());
            let silent = acked.flatten().map(|acked| acked.elapsed().as_millis() as u64);
            let is_leader = metrics.state == ServerState::Leader;
            PeerHealth {
                id: *id,
                peer: peer.clone(),
                is_voter: membership.members.voters.contains(id),
                matched,
                lag: if is_leader { log_index.saturating_sub(matched) } else { 0 },
                silent_ms: silent,
                refused: self
                    .peer_client
                    .acknowledged
                    .lost(*id)
                    .map(|refusal| refusal.to_string())
                    .or_else(|| refused.get(id).cloned()),
            }
        });
        let leadership = *self.leadership.borrow();
        let commit = self.pending.latency();
        LogHealth {
            role: match metrics.state {
                _ if stopped.is_some() => Role::Stopped,
                ServerState::Learner => Role::Learner,
                ServerState::Candidate => Role::Candidate,
                ServerState::Leader if leadership.own.is_some() && self.in_touch.is_now() => {
                    Role::Leader
                }
                // A leader that no quorum confirms can decide nothing, so report it as a follower.
                ServerState::Follower | ServerState::Leader => Role::Follower,
                ServerState::Shutdown => Role::Stopped,
            },
            stopped,
            term: metrics.current_term,
            leader: leadership.leader,
            is_retired: self.peer_client.is_retired() || self.state_machine.is_retired(metrics.id),
            last_index: self.state_machine.last_index.load(Ordering::Acquire),
            log_index,
            commit_index: metrics.cluster_committed.map_or(0, |id| id.index),
            elections: self.elections.load(Ordering::Relaxed),
            peers: peers.collect(),
            appended: stats.appended,
            entries_kept: self.store.entries_kept() as u64,
            bytes_kept: self.store.bytes_kept(),
            is_full: self.log_limit.exceeded().is_some(),
            log_bytes: stats.log_bytes,
            purges_failed: stats.purges_failed,
            fsync: stats.fsync,
            fsync_p50_us: stats.fsync_p50_us,
            fsync_p99_us: stats.fsync_p99_us,
            commit: commit.histogram(),
            commit_p50_us: commit.quantile_us(50),
            commit_p99_us: commit.quantile_us(99),
            commit_stages: self.store.trace().stages(),
            proposals_waiting: self.pending.waiting(),
            records_waiting: stats.waiting,
            is_saving: self.state_machine.is_saving(),
            snapshots: self.state_machine.snapshot_store.saved.load(Ordering::Relaxed),
            snapshots_failed: self.state_machine.snapshot_store.failed.load(Ordering::Relaxed),
        }
    }
}
