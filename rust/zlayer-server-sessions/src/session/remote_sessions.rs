//! The sessions that followers serve for the leader, by the leader's own session ids.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::mpsc::UnboundedSender;
use tonic::Status;
use zlayer_core::liveness::SessionId;
use zlayer_core::record::NodeId;
use zlayer_wire::raft::{EndedSession, RelaySessionsResponse};

use crate::refusal::SessionRefusal;

/// The channel for responses to a follower.
pub(crate) type Answers = UnboundedSender<Result<RelaySessionsResponse, Status>>;

/// A session that a follower serves.
pub(crate) struct RemoteSession {
    /// Id of the follower.
    pub(crate) server: NodeId,
    /// Id of the worker.
    pub(crate) node: NodeId,
    /// The session's id at the follower.
    pub(crate) remote_id: u64,
    /// Address of the worker, as the follower sees it.
    pub(crate) address: Option<SocketAddr>,
    /// The channel to the follower.
    pub(crate) answers: Answers,
}

/// The table of sessions that followers serve.
#[derive(Default)]
pub(crate) struct RemoteSessions(Mutex<HashMap<SessionId, RemoteSession>>);

impl RemoteSessions {
    fn sessions(&self) -> MutexGuard<'_, HashMap<SessionId, RemoteSession>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// End a session at its follower, if a follower serves it.
    pub(crate) fn end_session(&self, session: SessionId, refusal: SessionRefusal) {
        let ended_session = self.sessions().remove(&session);
        if let Some(RemoteSession { remote_id, answers, .. }) = ended_session {
            // Fails only if the follower is gone, and the session with it.
            let _ = answers.send(Ok(RelaySessionsResponse {
                acks: Vec::new(),
                ended: vec![ended(remote_id, refusal)],
            }));
        }
    }

    /// Add a session that a follower serves.
    pub(crate) fn insert(&self, session: SessionId, served: RemoteSession) {
        self.sessions().insert(session, served);
    }

    /// Forget a session.
    pub(crate) fn remove(&self, session: SessionId) {
        self.sessions().remove(&session);
    }

    /// Address of a session's worker.
    pub(crate) fn address(&self, session: SessionId) -> Option<SocketAddr> {
        self.sessions().get(&session)?.address
    }

    /// The server and the node of each session.
    pub(crate) fn nodes(&self) -> Vec<(NodeId, NodeId)> {
        self.sessions().values().map(|session| (session.server, session.node)).collect()
    }

    /// Number of sessions.
    pub(crate) fn len(&self) -> usize {
        self.sessions().len()
    }
}

/// Make the message that ends a session at its follower.
pub(crate) fn ended(remote_id: u64, refusal: SessionRefusal) -> EndedSession {
    EndedSession { session: remote_id, reason: refusal.name().into() }
}
