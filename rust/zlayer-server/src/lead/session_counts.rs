//! Counts the workers on each server, and plans moves that balance them.

use std::collections::BTreeMap;

use zlayer_core::record::{FIRST_WORKER_ID, NodeId};
use zlayer_core::servers::session_balance::{SessionMoves, session_moves};
use zlayer_raft::VOTER_LAG_MAX;
use zlayer_server_sessions::session::state::Sessions;

/// No workers are moved to a server that has not responded for this many milliseconds: a few
/// heartbeats.
const SILENT_MS_MAX: u64 = 1_000;

/// Tell the engine how many servers share the workers. A server that is down counts too: a worker
/// uses the reconnect spread of its last ack for a whole TTL, and every worker gets an ack just
/// after a leader is lost.
pub(super) fn update_server_count(sessions: &Sessions) {
    let count = sessions.common.state.with_state(|state| {
        state.servers().filter(|server| !server.removed && !server.worker_addr.is_empty()).count()
    });
    sessions.leases.engine.set_servers(count as u64);
}

/// Return the moves for the next second. They are between this server, which leads, and the servers
/// that respond, are caught up, and can be reached by workers.
pub(super) fn next_moves(sessions: &Sessions) -> Option<SessionMoves> {
    let heard = |silent_ms: Option<u64>| silent_ms.is_some_and(|silent| silent < SILENT_MS_MAX);
    let peers = sessions.common.log.health().peers.into_iter();
    let mut eligible: Vec<_> = peers
        .filter(|peer| heard(peer.silent_ms) && peer.lag <= VOTER_LAG_MAX)
        .map(|peer| peer.id)
        .collect();
    eligible.push(sessions.common.node_id);
    let mut counts: BTreeMap<NodeId, u64> = sessions.common.state.with_state(|state| {
        let servers = state.servers().filter(|server| !server.removed);
        let reachable = servers.filter(|server| !server.worker_addr.is_empty());
        reachable
            .map(|server| server.id)
            .filter(|id| eligible.contains(id))
            .map(|id| (id, 0))
            .collect()
    });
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
