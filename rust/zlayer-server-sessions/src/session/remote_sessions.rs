//! The sessions that followers serve for the leader, by the leader's own session ids.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::mpsc::UnboundedSender;
use tonic::Status;
use zlayer_core::liveness::SessionId;
use zlayer_core::record::NodeId;
use zlayer_net::refusal::SessionRefusal;
use zlayer_wire::raft::{EndedSession, RelaySessionsResponse};

/// The channel for responses to a follower.
pub type Answers = UnboundedSender<Result<RelaySessionsResponse, Status>>;

/// A session that a follower serves.
pub struct RemoteSession {
    /// Id of the follower.
    pub server: NodeId,
    /// Id of the worker.
    pub node: NodeId,
    /// The session's id at the follower.
    pub remote_id: u64,
    /// Address of the worker, as the follower sees it.
    pub address: Option<SocketAddr>,
    /// The channel to the follower.
    pub answers: Answers,
}

/// The table of sessions that followers serve.
#[derive(Default)]
pub struct RemoteSessions(Mutex<HashMap<SessionId, RemoteSession>>);

impl RemoteSessions {
    fn sessions(&self) -> MutexGuard<'_, HashMap<SessionId, RemoteSession>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// End a session at its follower, if a follower serves it.
    pub fn end_session(&self, session: SessionId, refusal: SessionRefusal) {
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
    pub fn insert(&self, session: SessionId, served: RemoteSession) {
        self.sessions().insert(session, served);
    }

    /// Forget a session.
    pub fn remove(&self, session: SessionId) {
        self.sessions().remove(&session);
    }

    /// Address of a session's worker.
    pub fn address(&self, session: SessionId) -> Option<SocketAddr> {
        self.sessions().get(&session)?.address
    }

    /// The server and the node of each session.
    pub fn nodes(&self) -> Vec<(NodeId, NodeId)> {
        self.sessions().values().map(|session| (session.server, session.node)).collect()
    }

    /// Number of sessions.
    pub fn count(&self) -> usize {
        self.sessions().len()
    }
}

/// Make the message that ends a session at its follower.
pub fn ended(remote_id: u64, refusal: SessionRefusal) -> EndedSession {
    EndedSession { session: remote_id, reason: refusal.name().into() }
}
