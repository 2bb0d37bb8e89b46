//! Tracks whether this server leads, and loads the liveness engine when it becomes the leader.

use std::pin::Pin;

use zlayer_core::liveness::Event;
use zlayer_core::record::{FIRST_WORKER_ID, NodeId};
use zlayer_raft::{LeaderId, ProposeError};
use zlayer_server_sessions::leases::open_error::SessionOpenError;
use zlayer_server_sessions::session::local_sessions::SessionInfo;
use zlayer_server_sessions::session::state::Sessions;

/// Resolves once a quorum confirms this leader and everything acknowledged before is applied.
type Confirmation = Pin<Box<dyn Future<Output = Result<(), ProposeError>> + Send>>;

/// Whether this server leads.
pub(crate) enum LeadershipState {
    /// Another server leads, or none.
    Follower,
    /// This server was elected; its leadership is not confirmed yet.
    Confirming(LeaderId, Confirmation),
    /// This server leads.
    Leader(LeaderId),
}

impl LeadershipState {
    /// Id of the confirmed leadership, under which every decision is proposed.
    pub(crate) fn leader_id(&self) -> Option<LeaderId> {
        match self {
            Self::Leader(id) => Some(*id),
            Self::Follower | Self::Confirming(..) => None,
        }
    }

    /// Wait for the confirmation. Never returns if no confirmation is pending.
    pub(crate) async fn confirmed(&mut self) -> Result<(), ProposeError> {
        match self {
            Self::Confirming(_, confirming) => confirming.await,
            Self::Follower | Self::Leader(_) => std::future::pending().await,
        }
    }
}

/// Return the events that load every node of the control state into a new engine.
pub(crate) fn load_events(sessions: &Sessions) -> Vec<Event> {
    sessions.common.state.with_state(|state| {
        state
            .nodes()
            .map(|record| Event::Loaded {
                node: record.id,
                liveness: record.liveness,
                epoch: record.epoch,
                incarnation: record.incarnation,
                ttl_ms: record.ttl_ms,
            })
            .collect()
    })
}

/// Ids of the other servers that are nodes themselves.
pub(crate) fn server_nodes(sessions: &Sessions) -> Vec<NodeId> {
    let is_server = |id: &NodeId| *id < FIRST_WORKER_ID && *id != sessions.common.node_id;
    sessions
        .common
        .state
        .with_state(|state| state.nodes().map(|node| node.id).filter(is_server).collect())
}

/// Take over a session on one of this server's connections, whose reports the previous leader
/// acknowledged.
pub(crate) fn adopt_session(sessions: &Sessions, info: SessionInfo) {
    let SessionInfo { session, node, incarnation, flags, granted } = info;
    let result = if flags.acked && flags.awaited == 0 {
        sessions.leases.announce_session(node, session, incarnation, granted)
    } else {
        // The session's stream gets a lease of its own with its next report.
        sessions.leases.open_session(node, session, incarnation).map(|(_, ack)| {
            // All waiting reports arrived before this grant, so it answers them all.
            for _ in 0..flags.awaited {
                sessions.local.deliver_ack(session, ack);
            }
        })
    };
    match result {
        // Look this up again: the worker may have begun to leave since `info` was read.
        Ok(()) if sessions.local.is_leaving(session) => {
            sessions.leases.engine.handle(Event::Leaving { node, session });
        }
        Ok(()) | Err(SessionOpenError::NotLeading) => {}
        Err(SessionOpenError::Refused(refusal)) => {
            sessions.registry.end_session(node, session, refusal);
        }
    }
}

#[cfg(test)]
mod tests;
