//! How many workers each server has, and which of them should move.

use std::collections::BTreeMap;

use zlayer_core::record::{FIRST_WORKER_ID, NodeId};
use zlayer_core::session_balance::{SessionMoves, session_moves};
use zlayer_raft::VOTER_LAG_MAX;

use crate::server::session::state::Sessions;

/// Silence after which a server gets no workers of others, milliseconds. Chosen: some heartbeats.
const HEARD_MS: u64 = 1_000;

/// Return the servers that can take workers: this one, which leads, and those that answer it and have the log, if workers can
/// reach them.
pub(super) fn able_servers(sessions: &Sessions) -> Vec<NodeId> {
    let heard = |silent_ms: Option<u64>| silent_ms.is_some_and(|silent| silent < HEARD_MS);
    let peers = sessions.common.log.health().peers.into_iter();
    let mut able: Vec<_> = peers
        .filter(|peer| heard(peer.silent_ms) && peer.lag <= VOTER_LAG_MAX)
        .map(|peer| peer.id)
        .collect();
    able.push(sessions.common.node_id);
    sessions.common.state.with_state(|state| {
        let servers = state.servers().filter(|server| !server.removed);
        let reachable = servers.filter(|server| !server.worker_addr.is_empty());
        reachable.map(|server| server.id).filter(|id| able.contains(id)).collect()
    })
}

/// Return what should move among these servers within the next second.
pub(super) fn next_moves(sessions: &Sessions, able: &[NodeId]) -> Option<SessionMoves> {
    let mut counts: BTreeMap<NodeId, u64> = able.iter().map(|id| (*id, 0)).collect();
    if counts.len() < 2 {
        return None;
    }
    let local = sessions.local.nodes().into_iter().map(|node| (sessions.common.node_id, node));
    for (server, _) in
        local.chain(sessions.remote.nodes()).filter(|(_, node)| *node >= FIRST_WORKER_ID)
    {
        if let Some(count) = counts.get_mut(&server) {
            *count += 1;
        }
    }
    session_moves(&counts)
}
